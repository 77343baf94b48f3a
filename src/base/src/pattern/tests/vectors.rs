//! The verdicts of re2j and Java, recorded by `tests/vectors/PatternAnswers.java`.

use crate::pattern::PatternError;
use crate::pattern::java::JavaRegex;
use crate::pattern::re2::{Alphabet, EFFORT_MAX, Re2};
use std::io::Read;

struct Case {
    section: String,
    pattern: String,
    subjects: Vec<String>,
    /// `None` for an invalid pattern.
    re2: Option<Vec<bool>>,
    java: Option<Vec<bool>>,
    replaced: Vec<String>,
}

fn cases() -> Vec<Case> {
    let recorded = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/patterns.tsv.gz");
    let file = std::fs::File::open(std::env::var("PATTERN_VECTORS").as_deref().unwrap_or(recorded)).unwrap();
    let mut text = String::new();
    flate2::read::GzDecoder::new(file).read_to_string(&mut text).unwrap();
    let (common, lines) = text.split_once('\n').unwrap();
    let list = |text: &str| text.split_terminator(',').map(unescaped).collect::<Vec<_>>();
    let verdicts = |text: &str| (text != "invalid").then(|| text.chars().map(|verdict| verdict == '1').collect());
    let case = |line: &str| {
        let [section, pattern, own, re2, java, replaced] = line.split('\t').collect::<Vec<_>>().try_into().unwrap();
        let (section, pattern, subjects) = (section.to_owned(), unescaped(pattern), [list(own), list(common)].concat());
        Case { section, pattern, subjects, re2: verdicts(re2), java: verdicts(java), replaced: list(replaced) }
    };
    let cases: Vec<Case> = lines.lines().map(case).collect();
    assert!(cases.len() > 900);
    cases
}

fn unescaped(text: &str) -> String {
    let mut parts = text.split('%');
    let start = parts.next().unwrap().to_owned();
    parts.fold(start, |text, part| {
        let (code, rest) = part.split_once(';').unwrap();
        format!("{text}{}{rest}", char::from_u32(u32::from_str_radix(code, 16).unwrap()).unwrap())
    })
}

fn assert_no_difference(compare: impl Fn(&Case) -> Result<(), String>) {
    let difference = |case: &Case| compare(case).err().map(|difference| format!("{:?}: {difference}", case.pattern));
    let differences: Vec<String> = cases().iter().filter_map(difference).collect();
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
}

/// The compiled pattern, if it is valid and has to match as recorded.
fn accepted<T>(
    case: &Case,
    compiled: Result<T, PatternError>,
    is_valid: bool,
    dialect: &str,
) -> Result<Option<T>, String> {
    match (compiled, is_valid) {
        (Ok(compiled), true) => Ok(Some(compiled)),
        (Ok(_), false) => Err("accepted".into()),
        (Err(_), false) => Ok(None),
        (Err(PatternError::Unsupported(_)), true) if case.section == "random" || case.section.ends_with(dialect) => {
            Ok(None)
        }
        (Err(error), true) => Err(format!("refused: {error}")),
    }
}

#[test]
fn re2_patterns_mean_what_they_mean_in_re2j() {
    assert_no_difference(|case| {
        for alphabet in [Alphabet::Unicode, Alphabet::Ascii] {
            let compiled = Re2::compile(&case.pattern, alphabet);
            assert_eq!(Re2::check(&case.pattern, alphabet).err().as_ref(), compiled.as_ref().err());
            let Some(compiled) = accepted(case, compiled, case.re2.is_some(), "RE2")? else { continue };
            let mut matcher = compiled.matcher(EFFORT_MAX);
            for (subject, verdict) in case.subjects.iter().zip(case.re2.iter().flatten()) {
                if (alphabet == Alphabet::Unicode || subject.is_ascii()) && matcher.matches(subject) != Ok(*verdict) {
                    return Err(format!("{subject:?} should give {verdict}"));
                }
            }
        }
        Ok(())
    });
}

#[test]
fn java_patterns_mean_what_they_mean_in_java() {
    assert_no_difference(|case| {
        let is_valid = case.java.is_some() || case.section == "lenient";
        let Some(compiled) = accepted(case, JavaRegex::new(&case.pattern), is_valid, "Java")? else { return Ok(()) };
        if case.section == "unsupported in Java" {
            return Err("it has a translation".into());
        }
        for (subject, verdict) in case.subjects.iter().zip(case.java.iter().flatten()) {
            let found = compiled.matches(subject);
            if found != Ok(*verdict) {
                return Err(format!("{subject:?} gives {found:?}"));
            }
        }
        let groups: String = (1..=compiled.group_count().min(3)).map(|group| format!("|${group}")).collect();
        let replacement = format!("<$0{groups}>");
        if case.section == "random" && compiled.check_replacement(&replacement).is_err() {
            return Ok(());
        }
        for (subject, replaced) in case.subjects.iter().zip(&case.replaced) {
            let found = compiled.replace(subject, &replacement, usize::MAX);
            if found.as_ref() != Ok(replaced) {
                return Err(format!("{subject:?} becomes {found:?}, not {replaced:?}"));
            }
        }
        Ok(())
    });
}

#[test]
fn a_construct_without_a_translation_is_named() {
    for construct in [r"\G", r"\X", r"\b{g}", "(?c)", r"\p{InGreek}", r"\p{javaJavaIdentifierPart}"] {
        let message = JavaRegex::new(&format!("a{construct}b")).unwrap_err().to_string();
        assert!(message.contains(construct) && message.ends_with("is not supported"), "{message}");
    }
}

#[test]
fn text_is_split_as_in_java() {
    for (pattern, text, parts) in
        [(",", ",a,,b,", &["", "a", "", "b", ""][..]), ("(?=b)", "bab", &["ba", "b"]), (",", "", &[""])]
    {
        assert_eq!(JavaRegex::new(pattern).unwrap().split(text).unwrap(), parts);
    }
}
