//! The structure that docs/ARCHITECTURE.md draws is kept. Cargo proves the direction of imports between crates. These
//! tests check the rest: the order inside a crate, `unsafe` and system calls only in `ring`, and the size of crates and files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

const LINES_MAX: usize = 800;
const CRATE_PERCENT_MAX: usize = 30;
/// The package at the top of the repository: `src/main.rs`, `src/lib.rs` and `src/broker`.
const ROOT_CRATE: &str = "corelog";

/// What only `ring` may name, outside of tests: system calls, clocks, threads and the runtime.
const ONLY_IN_RING: &[&str] = &[
    "std::fs",
    "libc::",
    "nix::",
    "io_uring::",
    "glommio::",
    "core_affinity::",
    "Instant::now",
    "SystemTime::now",
    "UNIX_EPOCH",
    "thread::spawn",
    "thread::sleep",
    "process::Command",
    "TcpStream",
    "TcpListener",
    "UdpSocket",
    "ToSocketAddrs",
    "OpenOptions",
];

/// The modules of a crate, from the bottom up. `*` stands for all that are not named.
const MODULES: &[(&str, &[&str])] = &[
    ("base", &["*", "pattern"]),
    ("security", &["*", "quota", "audit", "transport"]),
    ("cluster", &["peer", "raft", "replication", "controller", "health"]),
    ("coordinator", &["share_partition", "*"]),
    ("server", &["partition", "telemetry", "shard", "router", "api", "network", "monitor", "local", "node"]),
    ("http", &["http_server", "admin"]),
    (
        "cli",
        &[
            "arguments",
            "doctor",
            "client",
            "storage",
            "cluster_setup",
            "takeover",
            "tools",
            "backup",
            "container",
            "config_file",
            "control",
            "service",
            "commands",
        ],
    ),
];

/// The folders of a crate or module, from the bottom up.
const FOLDERS: &[(&str, &[&str])] = &[
    (
        "server/api",
        &[
            "controller",
            "topics",
            "configs",
            "cluster",
            "security",
            "transactions",
            "data",
            "share",
            "groups",
            "quorum",
            "authorization",
            "audit",
        ],
    ),
    ("cluster/controller", &["security", "configs", "topics", "partitions", "brokers", "recovery"]),
    ("coordinator", &["share_partition", "share", "transaction", "group"]),
    ("coordinator/group", &["classic", "offsets", "consumer", "share", "streams"]),
    ("metadata", &["image", "store"]),
    (
        "server/shard",
        &[
            "fetch_session",
            "security",
            "cluster",
            "maintenance",
            "log_dirs",
            "placement",
            "replication",
            "coordination",
            "share",
            "repair",
        ],
    ),
];

/// The files of `src/server/src/shard` that may give `Shard` methods, and how many methods it may have in all.
const SHARD_FILES: &[&str] =
    &["calls.rs", "failure.rs", "image.rs", "mod.rs", "partitions.rs", "settings.rs", "stop.rs"];
const SHARD_METHODS_MAX: usize = 49;

/// Crates and modules that take time and randomness as arguments, and do no I/O.
const PURE: &[&str] = &[
    "record",
    "protocol",
    "base/pattern",
    "security/quota",
    "cluster/replication",
    "cluster/controller",
    "cluster/health",
    "coordinator/share_partition",
    "server/telemetry",
];

#[derive(Clone)]
struct Source {
    path: PathBuf,
    text: String,
}

impl Source {
    /// The crate the file belongs to: `src/log/src/segment.rs` to `log`.
    fn krate(&self) -> &str {
        self.split_path().0
    }

    /// The top-level module in its crate: `src/server/src/api/table.rs` to `api`.
    fn module(&self) -> &str {
        self.split_path().1.split(['/', '.']).next().unwrap_or_default()
    }

    /// The crate, and the path inside its sources.
    fn split_path(&self) -> (&str, &str) {
        let below = self.path.to_str().and_then(|path| path.strip_prefix("src/")).expect("a path below src/");
        below.split_once("/src/").unwrap_or((ROOT_CRATE, below))
    }

    /// The text without comments, strings, and what is compiled for tests only.
    fn code(&self) -> String {
        without_tests(&self.code_with_tests())
    }

    /// The text without comments and strings. Support for other crates' tests is marked like tests.
    fn code_with_tests(&self) -> String {
        without_comments_and_strings(&self.text.replace("cfg(any(test, feature = \"test-support\"))", "cfg(test)"))
    }
}

/// All files under `src/`, but those that only tests compile.
fn sources() -> Vec<Source> {
    static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_sources);
    SOURCES.clone()
}

fn read_sources() -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = Vec::new();
    collect(&root.join("src"), &mut found);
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
    assert!(sources.len() > 10, "src/ was not found");
    sources
}

fn collect(directory: &Path, found: &mut Vec<PathBuf>) {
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
fn item_length(code: &str) -> usize {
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
fn imports(code: &str) -> Vec<&str> {
    names_after(code, "crate::")
}

fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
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

fn first_name(path: &str) -> Option<&str> {
    let end = path.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(path.len());
    (end > 0).then_some(&path[..end])
}

/// Whether `word` stands in the code as a whole word.
fn has_word(line: &str, word: &str) -> bool {
    let part_of_name = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| {
        !line[..at].ends_with(part_of_name)
            && !(word.ends_with(part_of_name) && line[at + word.len()..].starts_with(part_of_name))
    })
}

/// `server/api` to `src/server/src/api`.
fn directory_of(module: &str) -> String {
    let (krate, module) = module.split_once('/').unwrap_or((module, ""));
    format!("src/{krate}/src/{module}")
}

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path)
}

/// The crates in `src/` and their manifests.
fn crates() -> BTreeMap<String, String> {
    let names: BTreeSet<_> = sources().iter().map(|source| source.krate().to_owned()).collect();
    let names = names.into_iter().filter(|name| name != ROOT_CRATE);
    names.map(|name| (name.clone(), read(&format!("src/{name}/Cargo.toml")))).collect()
}

/// `path: what` for each import of a later module of `krate`, and for each module that `order` lacks.
fn imports_that_point_up(sources: &[Source], krate: &str, order: &[&str]) -> Vec<String> {
    let position = |module: &str| order.iter().position(|name| *name == module);
    let layer = |module: &str| position(module).or_else(|| position("*"));
    let mut wrong = Vec::new();
    for source in sources.iter().filter(|source| source.krate() == krate && source.module() != "lib") {
        let Some(own) = layer(source.module()) else {
            wrong.push(format!("{}: its module is not listed", source.path.display()));
            continue;
        };
        for name in imports(&source.code()) {
            if layer(name).is_some_and(|used| used > own) {
                wrong.push(format!("{}: crate::{name}", source.path.display()));
            }
        }
    }
    wrong
}

/// `path: what` for each import of a later folder of `parent`, and for each folder that `order` lacks.
fn folder_imports_that_point_up(sources: &[Source], parent: &str, order: &[&str]) -> Vec<String> {
    let mut wrong = Vec::new();
    let absolute: String = parent.split('/').skip(1).map(|name| format!("{name}::")).collect();
    for source in sources {
        let below = source.path.strip_prefix(directory_of(parent)).ok();
        let Some(folder) = below.and_then(|path| path.parent()?.iter().next()) else { continue };
        let Some(own) = order.iter().position(|name| *name == folder) else {
            wrong.push(format!("{}: its folder is not listed", source.path.display()));
            continue;
        };
        let depth = below.map_or(0, |path| path.iter().count() - usize::from(path.ends_with("mod.rs")));
        let code = source.code();
        for prefix in [format!("crate::{absolute}"), "super::".repeat(depth)] {
            let upward = names_after(&code, &prefix).into_iter().filter(|name| order[own + 1..].contains(name));
            wrong.extend(upward.map(|name| format!("{}: {name}", source.path.display())));
        }
    }
    wrong
}

/// `path:line: what` for each use of something that only `ring` may name.
fn uses_outside_ring(sources: &[Source], words: &[&str]) -> Vec<String> {
    let mut wrong = Vec::new();
    for source in sources.iter().filter(|source| source.krate() != "ring") {
        for (number, line) in source.code().lines().enumerate() {
            for word in words.iter().filter(|word| has_word(line, word)) {
                wrong.push(format!("{}:{}: {word}", source.path.display(), number + 1));
            }
        }
    }
    wrong
}

/// How many methods the `impl` blocks for `Shard` have, those of traits included. `None` without such a block.
fn shard_methods(code: &str) -> Option<usize> {
    let blocks = code.match_indices("impl").filter_map(|(at, _)| {
        let starts_item = code[..at].rsplit('\n').next()?.trim().is_empty();
        let (head, _) = code[at..].split_once('{')?;
        let is_for_shard = head.trim_end().rsplit([' ', ':', '\n']).next() == Some("Shard");
        (starts_item && is_for_shard).then(|| code[at..][..item_length(&code[at..])].matches(" fn ").count())
    });
    blocks.reduce(|sum, methods| sum + methods)
}

#[test]
fn shard_has_few_methods_and_only_in_the_files_of_its_runtime() {
    let (directory, mut total) = (PathBuf::from(directory_of("server/shard")), 0);
    for source in sources() {
        let Some(methods) = shard_methods(&source.code()) else { continue };
        let is_allowed = SHARD_FILES.iter().any(|name| source.path == directory.join(name));
        assert!(is_allowed, "{}: use a type of its own or a function, not `impl Shard`", source.path.display());
        total += methods;
    }
    assert!((1..=SHARD_METHODS_MAX).contains(&total), "Shard has {total} methods");
}

#[test]
fn methods_of_shard_are_counted_and_those_of_other_types_are_not() {
    assert_eq!(shard_methods("impl Shard {\n pub fn a() {}\n fn b() {}\n}\npub fn c() {}"), Some(2));
    assert_eq!(shard_methods("impl Extension for crate::shard::Shard {\n fn a() {}\n}"), Some(1));
    assert_eq!(shard_methods("impl ShardStats {\n fn a(job: impl Fn() -> Shard) {}\n}"), None);
}

/// `path:line: name` for each `pub fn` with a `Result` whose error is text: `String` or `&str`, also in a tuple or a `Vec`.
fn text_errors(source: &Source) -> Vec<String> {
    let code = source.code();
    let mut wrong = Vec::new();
    for start in ["pub fn ", "pub async fn ", "pub const fn "] {
        for (at, _) in code.match_indices(start) {
            // The arrows would count as closing brackets.
            let signature = code[at + start.len()..].split('{').next().unwrap_or_default().replace("->", "");
            let is_text = |error: &str| has_word(error, "String") || has_word(error, "str");
            if signature.match_indices("Result<").any(|(at, name)| is_text(error_type(&signature[at + name.len()..]))) {
                let (line, name) = (code[..at].matches('\n').count() + 1, first_name(&signature).unwrap_or_default());
                wrong.push(format!("{}:{line}: {name}", source.path.display()));
            }
        }
    }
    wrong
}

/// The second of the type arguments that begin here; empty for an alias such as `io::Result<T>`.
fn error_type(arguments: &str) -> &str {
    let (mut depth, mut begin) = (0, None);
    for (at, c) in arguments.char_indices() {
        match c {
            '>' if depth == 0 => return begin.map_or("", |begin| &arguments[begin..at]),
            ',' if depth == 0 => begin = begin.or(Some(at)),
            '<' | '(' | '[' => depth += 1,
            '>' | ')' | ']' => depth -= 1,
            _ => {}
        }
    }
    ""
}

#[test]
fn the_map_names_every_crate_after_its_dependencies() {
    let page = read("docs/ARCHITECTURE.md");
    let row = |name: &str| page.find(&format!("\n| `{name}` |")).unwrap_or_else(|| panic!("{name} is not in the map"));
    for (name, manifest) in crates() {
        for used in manifest.lines().filter_map(|line| line.strip_prefix("corelog-")?.split(['.', ' ']).next()) {
            assert!(row(&used.replace('-', "_")) < row(&name), "{name} depends on {used}");
        }
        assert!(row(&name) < row(ROOT_CRATE));
    }
}

#[test]
fn cargo_test_runs_the_tests_of_every_crate() {
    let root = read("Cargo.toml");
    for name in crates().keys() {
        assert!(root.contains(&format!("\n    \"src/{name}\",")), "{name} is not in default-members");
    }
    // The crates set `doctest = false`, which saves a run of rustdoc for each.
    for source in sources() {
        let fences = source.text.lines().filter_map(|line| line.split_once("/ ```").or(line.split_once("! ```")));
        assert!(fences.step_by(2).all(|(_, language)| language == "text"), "{}: a doc test", source.path.display());
    }
}

#[test]
fn test_support_is_enabled_only_for_tests() {
    for manifest in crates().into_values().chain([read("Cargo.toml")]) {
        for section in manifest.split("\n[").filter(|section| section.contains("\"test-support\"")) {
            assert!(section.starts_with("dev-dependencies]"), "{section}");
        }
    }
}

#[test]
fn no_crate_has_more_than_30_percent_of_the_lines() {
    let sources = sources();
    let mut lines = BTreeMap::<&str, usize>::new();
    for source in &sources {
        *lines.entry(source.krate()).or_default() +=
            source.code().lines().filter(|line| !line.trim().is_empty()).count();
    }
    let total: usize = lines.values().sum();
    assert!(lines.values().all(|count| count * 100 <= total * CRATE_PERCENT_MAX), "{lines:?} of {total}");
}

#[test]
fn imports_between_the_modules_of_a_crate_point_down() {
    let sources = sources();
    let wrong: Vec<_> = MODULES.iter().flat_map(|(name, order)| imports_that_point_up(&sources, name, order)).collect();
    assert!(wrong.is_empty(), "imports that point up:\n{}", wrong.join("\n"));
}

#[test]
fn imports_between_the_folders_of_a_module_point_down() {
    let sources = sources();
    let wrong: Vec<_> =
        FOLDERS.iter().flat_map(|(parent, order)| folder_imports_that_point_up(&sources, parent, order)).collect();
    assert!(wrong.is_empty(), "imports that point up:\n{}", wrong.join("\n"));
}

#[test]
fn pure_modules_do_not_use_the_ring() {
    let sources = sources();
    for name in PURE {
        let files: Vec<_> = sources.iter().filter(|source| source.path.starts_with(directory_of(name))).collect();
        assert!(!files.is_empty(), "{name} was not found");
        for source in files {
            assert!(!has_word(&source.code(), "corelog_ring"), "{}", source.path.display());
        }
    }
}

#[test]
fn only_the_tools_ask_brokers_as_a_client() {
    for source in sources() {
        let code = source.code();
        let used = match (source.krate(), source.module()) {
            ("cli", "client" | "commands") | (ROOT_CRATE, "lib" | "main") => continue,
            ("cli", _) => imports(&code),
            _ => names_after(&code, "corelog_cli::"),
        };
        assert!(!used.contains(&"client") && !used.contains(&"commands"), "{}", source.path.display());
    }
}

#[test]
fn shards_are_private_to_the_server() {
    assert!(read("src/server/src/shard/mod.rs").contains("\npub(crate) struct Shard {"));
}

#[test]
fn all_crates_but_ring_forbid_unsafe() {
    assert!(read("Cargo.toml").contains("[workspace.lints.rust]\nunsafe_code = \"forbid\""));
    for (name, manifest) in crates() {
        assert!(name == "ring" || manifest.contains("[lints]\nworkspace = true"), "{name}");
    }
    for root in ["src/lib.rs", "src/main.rs"] {
        assert!(read(root).contains("\n#![forbid(unsafe_code)]"), "{root}");
    }
}

#[test]
fn system_calls_clocks_and_threads_stand_only_in_ring() {
    let wrong = uses_outside_ring(&sources(), ONLY_IN_RING);
    assert!(wrong.is_empty(), "outside src/ring:\n{}", wrong.join("\n"));
}

/// The commands and the program only print their errors. A function for its own crate alone is `pub(crate)`.
#[test]
fn errors_that_leave_a_library_crate_are_types() {
    let sources = sources();
    let libraries = sources.iter().filter(|source| !["cli", ROOT_CRATE].contains(&source.krate()));
    let wrong: Vec<_> = libraries.flat_map(text_errors).collect();
    assert!(wrong.is_empty(), "public functions whose error is text:\n{}", wrong.join("\n"));
}

#[test]
fn errors_that_are_text_are_told_from_values_that_are() {
    let lines = [
        "pub fn a() -> Result<(), String> {}",
        "pub async fn b(f: impl Fn() -> u8) -> Option<Result<Vec<(u8, u8)>, &'static str>> {}",
        "pub fn c() -> Result<Result<[u8; 2], (ErrorCode, String)>, Close> {}",
        "pub fn d(text: &str) -> Result<BTreeMap<String, String>, ConfigError> {}",
        "pub fn e() -> io::Result<(bool, String)> {}",
        "pub(crate) fn f() -> Result<(), String> {}",
    ];
    let found = text_errors(&Source { path: "x.rs".into(), text: lines.join("\n") });
    assert_eq!(found, ["x.rs:1: a", "x.rs:3: c", "x.rs:2: b"]);
}

#[test]
fn no_file_is_longer_than_800_lines() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files = Vec::new();
    for directory in ["src", "bench", "tests"] {
        collect(&root.join(directory), &mut files);
    }
    for path in files {
        let lines = fs::read_to_string(&path).expect("a readable source file").lines().count();
        assert!(lines <= LINES_MAX, "{}: {lines} lines", path.display());
    }
}

/// The checks above see what they must: planted violations are found, look-alikes are not.
#[test]
fn planted_violations_are_found_and_look_alikes_are_not() {
    let source = |path: &str, text: &str| Source { path: path.into(), text: text.into() };

    let up = [
        source("src/server/src/shard/stop.rs", "use crate::{partition::Partition, api::{table, x}};"),
        source("src/server/src/partition/mod.rs", "fn f() -> crate::shard::Shard { todo!() }"),
        source("src/server/src/api/table.rs", "use crate::shard::Shard; // and partition"),
        source("src/server/src/new.rs", ""),
        source(
            "src/server/src/shard/mod.rs",
            "// crate::api\nconst A: &str = \"crate::api\";\n#[cfg(test)]\nmod tests { use crate::api::x; }",
        ),
    ];
    assert_eq!(
        imports_that_point_up(&up, "server", &["partition", "shard", "api"]),
        [
            "src/server/src/shard/stop.rs: crate::api",
            "src/server/src/partition/mod.rs: crate::shard",
            "src/server/src/new.rs: its module is not listed"
        ]
    );
    assert_eq!(imports_that_point_up(&up, "server", &["*", "api"]), ["src/server/src/shard/stop.rs: crate::api"]);

    let folders = [
        source("src/server/src/api/a/mod.rs", "use super::b::X;"),
        source("src/server/src/api/a/x.rs", "use crate::api::{b::X, table}; use super::b;"),
        source("src/server/src/api/b/x.rs", "use crate::api::a::X;"),
        source("src/log/src/a/x.rs", "use crate::b::X;"),
    ];
    assert_eq!(
        folder_imports_that_point_up(&folders, "server/api", &["a", "b"]),
        ["src/server/src/api/a/mod.rs: b", "src/server/src/api/a/x.rs: b"]
    );
    assert_eq!(folder_imports_that_point_up(&folders, "log", &["a", "b"]), ["src/log/src/a/x.rs: b"]);

    let calls = [
        source("src/log/src/lib.rs", "let a = 'x'; let q = '\"'; fn f<'a>() {}\nlet t = std::time::Instant::now();"),
        source("src/log/src/b.rs", "#![forbid(unsafe_code)]\nlet r = r#\"unsafe \"#; unsafe { f() }"),
        source("src/ring/src/lib.rs", "unsafe { libc::close(1) }"),
        source(
            "src/log/src/c.rs",
            "#[cfg(test)]\nmod tests { fn f() { std::fs::read(\"x\"); } }\nlet x = std::fs::read(p);",
        ),
    ];
    assert_eq!(uses_outside_ring(&calls, &["unsafe"]), ["src/log/src/b.rs:2: unsafe"]);
    assert_eq!(
        uses_outside_ring(&calls, ONLY_IN_RING),
        ["src/log/src/lib.rs:2: Instant::now", "src/log/src/c.rs:3: std::fs"]
    );
}
