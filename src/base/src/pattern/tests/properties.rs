//! Properties of the parsers under seeded random input.

use super::re2_matches;
use crate::pattern::java::JavaRegex;
use crate::pattern::re2::{Alphabet, EFFORT_MAX, Re2};
use rand::prelude::*;

fn seeded() -> StdRng {
    let seed = crate::test_support::seed();
    StdRng::seed_from_u64(seed)
}

fn text(random: &mut StdRng, pieces: &str, count_max: usize) -> String {
    let pieces: Vec<&str> = pieces.split(' ').collect();
    (0..random.random_range(0..=count_max)).map(|_| *pieces.choose(random).unwrap()).collect()
}

/// A pattern in the syntax that both dialects share with the `regex` crate.
fn common_pattern(random: &mut StdRng, depth: usize) -> String {
    let mut pattern = String::new();
    for _ in 0..random.random_range(1..4) {
        pattern += &match random.random_range(0..4) {
            0 if depth > 0 => format!("({}|{})", common_pattern(random, depth - 1), common_pattern(random, depth - 1)),
            1 => format!("[{}a{}]", text(random, "^", 1), text(random, r"b B 0-9 \d \. é", 2)),
            _ => (*["a", "b", ".", r"\w", r"\D", r"\x41", "(?i:b)"].choose(random).unwrap()).to_owned(),
        };
        pattern += ["", "", "*", "+", "?", "*?", "{2}", "{0,2}", "{1,}"].choose(random).unwrap();
    }
    pattern
}

#[test]
fn both_dialects_agree_with_the_regex_crate_where_the_syntax_is_shared() {
    let mut random = seeded();
    for _ in 0..100 {
        let pattern = common_pattern(&mut random, 1);
        let model = regex::Regex::new(&format!("^(?:{})$", pattern.replace(r"\w", "[[:word:]]"))).unwrap();
        let (re2, java) = (Re2::compile(&pattern, Alphabet::Unicode).unwrap(), JavaRegex::new(&pattern).unwrap());
        let mut matcher = re2.matcher(EFFORT_MAX);
        for _ in 0..30 {
            let name = text(&mut random, "a a b A B 1 . é", 4);
            let expected = Some(model.is_match(&name));
            assert_eq!([matcher.matches(&name).ok(), java.matches(&name).ok()], [expected; 2], "{pattern} on {name}");
        }
    }
}

const SYNTAX: &str =
    r"a b 1 é 😀 \ \ \\ ( ) (? (?: (?< (?<= (?i) (?x) [ [^ ] [: :] && - { } , {2} * + ? | ^ $ . # > p x Q b k";

#[test]
fn quoted_text_matches_only_itself() {
    let mut random = seeded();
    for _ in 0..200 {
        let (name, other) = (text(&mut random, SYNTAX, 6), text(&mut random, SYNTAX, 1));
        let pattern = format!(r"\Q{name}\E");
        let java = JavaRegex::new(&pattern).unwrap();
        for subject in [&name, &other, &format!("{name}{other}")] {
            let expected = *subject == name;
            assert_eq!((re2_matches(&pattern, subject), java.matches(subject)), (expected, Ok(expected)), "{pattern}");
        }
    }
}

#[test]
fn any_text_is_refused_or_compiles_and_matches() {
    let mut random = seeded();
    for _ in 0..2000 {
        let (pattern, name) = (text(&mut random, SYNTAX, 8), text(&mut random, SYNTAX, 3));
        if Re2::check(&pattern, Alphabet::Unicode).is_ok() {
            re2_matches(&pattern, &name);
        }
        match JavaRegex::new(&pattern) {
            Ok(java) => assert_eq!(java.replace(&name, "$0", usize::MAX), Ok(name), "{pattern}"),
            Err(error) => assert!(!error.to_string().starts_with("this pattern"), "{pattern}: {error}"),
        }
    }
}
