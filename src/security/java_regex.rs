//! Patterns and replacements of principal mapping rules, as `java.util.regex` treats them.

use fancy_regex::{Regex, RegexBuilder};

/// Steps after which a pattern with look-around or back references gives up on one name.
const BACKTRACK_STEPS_MAX: usize = 100_000;

/// A compiled pattern.
#[derive(Clone, Debug)]
pub struct JavaRegex {
    anywhere: Regex,
    whole: Regex,
}

impl JavaRegex {
    /// Compiles `pattern`.
    pub fn new(pattern: &str) -> Result<Self, String> {
        let translated = with_ascii_classes(pattern);
        let build = |text: &str| {
            let built = RegexBuilder::new(text).backtrack_limit(BACKTRACK_STEPS_MAX).build();
            built.map_err(|e| format!("{pattern} is not a valid regular expression: {e}"))
        };
        Ok(Self { anywhere: build(&translated)?, whole: build(&format!(r"\A(?:{translated})\z"))? })
    }

    /// `Matcher.matches`: the whole text matches.
    pub fn matches(&self, text: &str) -> Result<bool, String> {
        self.whole.is_match(text).map_err(|e| e.to_string())
    }

    /// Replaces the first `limit` matches. In `replacement`, `$1` and `${name}` are groups and `\` escapes a character.
    pub fn replace(&self, text: &str, replacement: &str, limit: usize) -> Result<String, String> {
        let (mut out, mut copied, mut from) = (String::new(), 0, 0);
        for _ in 0..limit {
            // Unlike Rust's iterators, Java also finds an empty match right after another match.
            let Some(groups) = self.anywhere.captures_from_pos(text, from).map_err(|e| e.to_string())? else { break };
            let Some(found) = groups.get(0) else { break };
            out.push_str(&text[copied..found.start()]);
            let groups: Vec<&str> = groups.iter().map(|group| group.map_or("", |group| group.as_str())).collect();
            self.expand(replacement, &groups, &mut out);
            (copied, from) = (found.end(), found.end());
            if found.start() == found.end() {
                let Some(next) = text[from..].chars().next() else { break };
                from += next.len_utf8();
            }
        }
        Ok(out + &text[copied..])
    }

    fn expand(&self, replacement: &str, groups: &[&str], out: &mut String) {
        let mut chars = replacement.chars();
        while let Some(c) = chars.next() {
            if c == '\\' {
                out.extend(chars.next());
            } else if c == '$'
                && let Some((group, rest)) = self.reference(chars.as_str(), groups.len())
            {
                out.push_str(groups[group]);
                chars = rest.chars();
            } else {
                out.push(c);
            }
        }
    }

    /// The group that `text` begins with, by name or by as many digits as still name one; and the text after it.
    fn reference<'t>(&self, text: &'t str, groups: usize) -> Option<(usize, &'t str)> {
        if let Some((name, rest)) = text.strip_prefix('{').and_then(|text| text.split_once('}')) {
            return Some((self.anywhere.capture_names().position(|other| other == Some(name))?, rest));
        }
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        (1..=digits).rev().find_map(|len| Some((text[..len].parse().ok().filter(|n| *n < groups)?, &text[len..])))
    }
}

/// In Java `\w`, `\d` and `\s` are ASCII only. A rule must not match more names here than there.
fn with_ascii_classes(pattern: &str) -> String {
    let (mut out, mut chars) = (String::new(), pattern.chars());
    while let Some(c) = chars.next() {
        match (c == '\\').then(|| chars.next()).flatten() {
            Some('w') => out.push_str("[0-9A-Za-z_]"),
            Some('W') => out.push_str("[^0-9A-Za-z_]"),
            Some('d') => out.push_str("[0-9]"),
            Some('D') => out.push_str("[^0-9]"),
            Some('s') => out.push_str("[ \t-\r]"),
            Some('S') => out.push_str("[^ \t-\r]"),
            Some(literal @ ('<' | '>')) => out.push(literal),
            Some(escaped) => out.extend([c, escaped]),
            None => out.push(c),
        }
    }
    out
}
