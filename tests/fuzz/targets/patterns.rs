//! Both dialects of regular expressions. An input is a name, a line end, and a pattern.

use corelog::pattern::java::JavaRegex;
use corelog::pattern::re2::{Alphabet, Re2};

const EFFORT_MAX: u64 = 1_000_000;
const SIZE_MAX: usize = 20_000;

pub fn re2(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let Some((name, pattern)) = text.split_once('\n') else { return false };
    let verdict = |alphabet| {
        Re2::check(pattern, alphabet).ok()?;
        Re2::compile(pattern, alphabet).expect("a checked pattern compiles").matcher(EFFORT_MAX).matches(name).ok()
    };
    let verdicts = [Alphabet::Ascii, Alphabet::Unicode].map(verdict);
    assert!(!name.is_ascii() || verdicts.contains(&None) || verdicts[0] == verdicts[1]);
    verdicts[0].is_some()
}

pub fn java(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let Some((name, pattern)) = text.split_once('\n') else { return false };
    let Ok(regex) = JavaRegex::within(pattern, &mut { SIZE_MAX }) else { return false };
    if let Ok(replaced) = regex.replace(name, "$0", usize::MAX) {
        assert_eq!(replaced, name);
    }
    // The two are translated apart.
    if let (Ok(true), Ok(marked)) = (regex.matches(name), regex.replace(name, "<$0$1>", 1)) {
        assert!(marked.starts_with('<'), "the whole name matches, but a search finds nothing at its start");
    }
    true
}

pub fn re2_seeds() -> Vec<Vec<u8>> {
    seeds(&[r"(?i:a|\x{62})[[:alpha:]\d-]{1,3}\Q.\E", r"(?P<n>\pN*?)(?m)^\b[^a-c\PZ]+$\z", r"(?s).\101\t(a|)+{"])
}

pub fn java_seeds() -> Vec<Vec<u8>> {
    seeds(&[
        r"^(?<n>a|\x{62})[\w&&[^c]]{1,3}+\Q.\E\k<n>?$",
        r"(?iu)(?=a)(?<!b)(?>\p{Lower}*?)\R?\u00e9\cA\0101\b",
        "(?xm) ^ (a | ) * [ -\\v] # c\n \\1 \\Z \\h",
    ])
}

fn seeds(patterns: &[&str]) -> Vec<Vec<u8>> {
    patterns.iter().map(|pattern| format!("abb.\n{pattern}").into_bytes()).collect()
}
