//! The build script of the root package: links the functions of the request path next to each other.
//!
//! Otherwise they are spread over 30 MB of code, and a core that wakes up has a TLB miss for nearly each.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

const FUNCTIONS: &str = include_str!("functions.txt");
/// From `.cargo/config.toml`. Builds with other flags, such as those of `pgo.sh`, keep the compiler's order.
const MANGLING_FLAG: &str = "symbol-mangling-version=v0";
/// The linker visits all sections for each rule, which took 40 s with one pattern per rule.
const PATTERNS_PER_RULE: usize = 32;

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=scripts/link-order/functions.txt");
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    if variable("PROFILE") != "release" || !flags.contains(MANGLING_FLAG) || flags.contains("profile-use") {
        return Ok(());
    }
    let directory = PathBuf::from(variable("OUT_DIR"));
    let script = directory.join("request-path.ld");
    // Jump tables and constants have sections that are named after their function.
    fs::write(&script, output_section(".text") + &output_section(".rodata"))?;
    let argument = format!("-T{}", script.display());
    if linker_accepts(&argument, &flags, &directory)? {
        println!("cargo::rustc-link-arg-bins={argument}");
    } else {
        println!("cargo::warning=this linker cannot order functions; corelog takes less CPU with lld or GNU ld");
    }
    Ok(())
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

fn output_section(kind: &str) -> String {
    let patterns = FUNCTIONS.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let sections: Vec<String> = patterns.map(|pattern| format!("{kind}.{pattern}")).collect();
    let inputs: String = sections.chunks(PATTERNS_PER_RULE).map(|rule| format!("  *({})\n", rule.join(" "))).collect();
    format!("SECTIONS {{ {kind}.request_path : {{\n{inputs}}} }} INSERT BEFORE {kind};\n")
}

/// gold and mold do not know `INSERT`.
fn linker_accepts(argument: &str, flags: &str, directory: &Path) -> io::Result<bool> {
    let source = directory.join("probe.rs");
    fs::write(&source, "fn main() {}")?;
    let mut rustc = Command::new(variable("RUSTC"));
    rustc.arg(source).arg("--out-dir").arg(directory).args(["--target", &variable("TARGET")]);
    rustc.args(flags.split('\x1f')).arg(format!("-Clink-arg={argument}"));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    Ok(rustc.output()?.status.success())
}
