//! Reads the sources, and finds items and paths in their text.

use crate::layout::ROOT_CRATE;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

#[derive(Clone)]
pub struct Source {
    pub path: PathBuf,
    pub text: String,
}

impl Source {
    /// The crate the file belongs to: `src/log/src/segment.rs` to `log`.
    pub fn krate(&self) -> &str {
        self.split_path().0
    }

    /// The top-level module in its crate: `src/server/src/api/table.rs` to `api`.
    pub fn module(&self) -> &str {
        self.split_path().1.split(['/', '.']).next().unwrap_or_default()
    }

    /// The crate, and the path inside its sources.
    fn split_path(&self) -> (&str, &str) {
        let below = self.path.to_str().and_then(|path| path.strip_prefix("src/")).expect("a path below src/");
        below.split_once("/src/").unwrap_or((ROOT_CRATE, below))
    }

    /// The text without comments, strings, and what is compiled for tests only.
    pub fn code(&self) -> String {
        without_tests(&self.code_with_tests())
    }

    /// The text without comments and strings. Support for other crates' tests is marked like tests.
    fn code_with_tests(&self) -> String {
        without_comments_and_strings(&self.text.replace("cfg(any(test, feature = \"test-support\"))", "cfg(test)"))
    }
}

/// All files under `src/`, but those that only tests compile.
pub fn sources() -> Vec<Source> {
    static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_sources);
    SOURCES.clone()
}

fn read_sources() -> Vec<Source> {
    sources_in("src")
}

/// The same for another directory of the repository.
pub fn sources_in(directory: &str) -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = Vec::new();
    collect(&root.join(directory), &mut found);
    let mut sources: Vec<Source> = found
        .into_iter()
        .map(|path| Source {
            text: fs::read_to_string(&path).expect("a readable source file"),
            path: path.strip_prefix(root).expect("below the root").to_owned(),
        })
        .collect();
    let for_tests: Vec<PathBuf> = sources.iter().flat_map(test_modules).collect();
    // The code generator runs inside build.rs and is no part of the broker.
    sources.retain(|source| !source.path.starts_with("src/protocol/codegen") && !source.path.ends_with("build.rs"));
    sources.retain(|source| !for_tests.iter().any(|path| source.path.starts_with(path)));
    assert!(sources.len() > 10, "{directory} was not found");
    sources
}

pub fn collect(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("a readable directory") {
        let path = entry.expect("a readable entry").path();
        if path.is_dir() {
            collect(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// Files and directories of modules declared `#[cfg(test)] mod name;`.
fn test_modules(source: &Source) -> Vec<PathBuf> {
    let code = source.code_with_tests();
    let stem = source.path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let parent = source.path.parent().expect("a file has a parent");
    let below = if matches!(stem.as_str(), "mod" | "lib" | "main") { parent.to_owned() } else { parent.join(stem) };
    code.split("#[cfg(test)]")
        .skip(1)
        .filter_map(|rest| {
            let (head, _) = rest.split_once(';')?;
            let name = head.trim().trim_start_matches("pub(crate) ").trim_start_matches("pub ").strip_prefix("mod ")?;
            (!name.contains('{')).then(|| below.join(name.trim()))
        })
        .flat_map(|module| [module.with_extension("rs"), module])
        .collect()
}

/// Comments and the contents of string and character literals become spaces; line breaks stay.
fn without_comments_and_strings(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut code = String::with_capacity(text.len());
    let mut at = 0;
    while at < bytes.len() {
        let rest = &text[at..];
        let skipped = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |end| end + 2)
        } else if let Some(length) = raw_string(rest) {
            length
        } else if rest.starts_with('"') {
            quoted(rest, b'"')
        } else if rest.starts_with('\'') && (rest[1..].starts_with('\\') || rest.chars().nth(2) == Some('\'')) {
            quoted(rest, b'\'')
        } else {
            let next = rest.chars().next().expect("not at the end");
            code.push(next);
            at += next.len_utf8();
            continue;
        };
        code.extend(rest[..skipped].chars().map(|c| if c == '\n' { '\n' } else { ' ' }));
        at += skipped;
    }
    code
}

/// The length of a raw string that begins here.
fn raw_string(rest: &str) -> Option<usize> {
    let after = rest.strip_prefix("br").or_else(|| rest.strip_prefix('r'))?;
    let hashes = after.len() - after.trim_start_matches('#').len();
    after[hashes..].strip_prefix('"')?;
    let open = rest.len() - after.len() + hashes + 1;
    let close = format!("\"{}", "#".repeat(hashes));
    Some(rest[open..].find(&close).map_or(rest.len(), |end| open + end + close.len()))
}

/// The length of a literal that begins here and ends with an unescaped `quote`.
fn quoted(rest: &str, quote: u8) -> usize {
    let bytes = rest.as_bytes();
    let mut at = 1;
    while at < bytes.len() && bytes[at] != quote {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    (at + 1).min(bytes.len())
}

/// Blanks the item after each `#[cfg(test)]`.
fn without_tests(code: &str) -> String {
    let mut kept = String::new();
    let mut rest = code;
    while let Some((before, after)) = rest.split_once("#[cfg(test)]") {
        kept.push_str(before);
        let end = item_length(after);
        kept.extend(after[..end].chars().filter(|&c| c == '\n'));
        rest = &after[end..];
    }
    kept + rest
}

/// The length of the item that begins here: to its closing brace, or to a semicolon before any brace.
pub fn item_length(code: &str) -> usize {
    let mut depth = 0;
    for (at, c) in code.char_indices() {
        match c {
            ';' if depth == 0 => return at + 1,
            '{' => depth += 1,
            '}' => {
                depth -= 1;
                if depth == 0 {
                    return at + 1;
                }
            }
            _ => {}
        }
    }
    code.len()
}

/// The first names of the paths that begin with `crate::`, also those of `crate::{a::x, b}`.
pub fn imports(code: &str) -> Vec<&str> {
    names_after(code, "crate::")
}

pub fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let mut found = Vec::new();
    for (at, _) in code.match_indices(prefix) {
        let rest = &code[at + prefix.len()..];
        match rest.strip_prefix('{') {
            None => found.extend(first_name(rest)),
            Some(group) => {
                let mut depth = 0;
                let mut begin = 0;
                for (position, c) in group.char_indices() {
                    match c {
                        '{' => depth += 1,
                        '}' if depth == 0 => {
                            found.extend(first_name(group[begin..position].trim_start()));
                            break;
                        }
                        '}' => depth -= 1,
                        ',' if depth == 0 => {
                            found.extend(first_name(group[begin..position].trim_start()));
                            begin = position + 1;
                        }
                        _ => {}
                    }
                }
            }
        }
    }
    found
}

pub fn first_name(path: &str) -> Option<&str> {
    let end = path.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(path.len());
    (end > 0).then_some(&path[..end])
}

/// Whether `word` stands in the code as a whole word.
pub fn has_word(line: &str, word: &str) -> bool {
    let part_of_name = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| {
        !line[..at].ends_with(part_of_name)
            && !(word.ends_with(part_of_name) && line[at + word.len()..].starts_with(part_of_name))
    })
}

/// `server/api` to `src/server/src/api`.
pub fn directory_of(module: &str) -> String {
    let (krate, module) = module.split_once('/').unwrap_or((module, ""));
    format!("src/{krate}/src/{module}")
}

pub fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path)
}

/// The crates in `src/` and their manifests.
pub fn crates() -> BTreeMap<String, String> {
    let names: BTreeSet<_> = sources().iter().map(|source| source.krate().to_owned()).collect();
    let names = names.into_iter().filter(|name| name != ROOT_CRATE);
    names.map(|name| (name.clone(), read(&format!("src/{name}/Cargo.toml")))).collect()
}
