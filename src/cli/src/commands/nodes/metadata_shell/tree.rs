//! Directories and files in memory, and paths with wildcards.

use corelog_protocol::json::Json;
use regex::Regex;
use std::collections::BTreeMap;

/// A file if it has content, else a directory.
#[derive(Default)]
pub struct Node {
    pub children: BTreeMap<String, Node>,
    /// As text and as JSON.
    pub content: Option<(String, Json)>,
}

impl Node {
    /// The node at a path below this one, created if missing.
    pub fn at(&mut self, path: &[&str]) -> &mut Self {
        path.iter().fold(self, |node, name| node.children.entry((*name).to_owned()).or_default())
    }

    /// The nodes that `pattern` names, with their absolute paths.
    pub fn resolve<'a>(&'a self, working_dir: &[&'a str], pattern: &str) -> Vec<(Vec<&'a str>, &'a Self)> {
        let start = if pattern.starts_with('/') { &[] } else { working_dir };
        let mut components: Vec<(&str, Option<Regex>)> = start.iter().map(|name| (*name, None)).collect();
        for component in pattern.split('/') {
            match component {
                "" | "." => {}
                ".." => drop(components.pop()),
                name => components.push((name, glob(name))),
            }
        }
        let mut found = vec![(Vec::new(), self)];
        for (literal, glob) in components {
            for (path, node) in std::mem::take(&mut found) {
                let matches = |name: &str| name == literal || glob.as_ref().is_some_and(|glob| glob.is_match(name));
                let children = node.children.iter().filter(|(name, _)| matches(name));
                found.extend(children.map(|(name, child)| ([&path[..], &[name.as_str()]].concat(), child)));
            }
        }
        found
    }

    /// This node and all below it, each with its path.
    pub fn walk(&self, path: String) -> Vec<(String, &Self)> {
        let mut all = vec![(path.clone(), self)];
        for (name, child) in &self.children {
            all.extend(child.walk(format!("{}/{name}", path.trim_end_matches('/'))));
        }
        all
    }
}

/// `*`, `?`, `{a,b}` and `\`; `None` if the braces do not match.
fn glob(pattern: &str) -> Option<Regex> {
    let (mut expression, mut in_group, mut letters) = (String::new(), false, pattern.chars());
    while let Some(letter) = letters.next() {
        expression += &match (letter, in_group) {
            ('*', _) => ".*".into(),
            ('?', _) => ".".into(),
            ('{', _) => "(?:".into(),
            (',', true) => "|".into(),
            ('}', true) => ")".into(),
            ('\\', _) => regex::escape(&letters.next().unwrap_or(letter).to_string()),
            _ => regex::escape(&letter.to_string()),
        };
        in_group = letter == '{' || (in_group && letter != '}');
    }
    Regex::new(&format!("(?s)^{expression}$")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn any_name_is_found_as_written_and_only_it_when_escaped() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        let letters: Vec<char> = "ab*?{},\\()[.|$é ".chars().collect();
        let mut name = || (0..4).map(|_| letters[random.random_range(0..letters.len())]).collect::<String>();
        let names: Vec<String> = (0..50).map(|_| name()).collect();
        let mut root = Node::default();
        for name in &names {
            root.at(&["dir", name]);
        }
        for name in &names {
            assert!(root.resolve(&["dir"], name).iter().any(|(path, _)| path[1] == name), "seed {seed}: {name}");
            let escaped: String = name.chars().flat_map(|letter| ['\\', letter]).collect();
            assert_eq!(root.resolve(&["dir"], &format!("../../d?r/./{escaped}")).len(), 1, "seed {seed}: {name}");
        }
    }
}
