//! Each limit refuses what is beyond it, and everyday patterns are far below.

use super::re2_matches;
use crate::pattern::java::{JavaRegex, NAME_BYTES_MAX};
use crate::pattern::re2::{Alphabet, EFFORT_MAX, Re2, Re2Cache, TooExpensive};
use crate::pattern::{LENGTH_MAX, PatternError, SIZE_MAX, excerpt};
use rand::prelude::*;
use std::sync::Arc;

fn nested(opening: &str, closing: &str, depth: usize) -> String {
    format!("{}a{}", opening.repeat(depth), closing.repeat(depth))
}

#[test]
fn patterns_beyond_a_limit_are_refused_before_they_are_compiled() {
    for (pattern, limit) in [
        ("a".repeat(LENGTH_MAX + 1), "longer than 64 KiB"),
        ("((a{500}){500}){500}".into(), "250,000 elements"),
        ("(((){999}){999}){999}".into(), "250,000 elements"),
        (r"\pL{1,249}".into(), "250,000 elements"),
        (format!("[{}]", r"\pL".repeat(200)), "100,000 ranges"),
        (format!("(?i)[{}]", r"\x00-\x{ffff}".repeat(3000)), "100,000 ranges"),
        (nested("(", ")", 20_000), "nests too deeply"),
        (nested("(a|b", ")*", 100), "nests too deeply"),
    ] {
        for refusal in [Re2::check(&pattern, Alphabet::Unicode).err(), JavaRegex::new(&pattern).err()] {
            let message = refusal.map(|error| error.to_string()).unwrap_or_default();
            assert!(message.contains(limit), "{}: {message}", excerpt(&pattern));
        }
    }
    assert_eq!(Re2::check(&format!("a{}", "*(?i)".repeat(10_000)), Alphabet::Ascii), Err(PatternError::TOO_DEEP));
    assert_eq!(JavaRegex::new(&nested("[", "]", 20_000)).err(), Some(PatternError::TOO_DEEP));
}

#[test]
fn the_largest_and_the_deepest_patterns_compile() {
    assert!(re2_matches("(a{1000}){250}", &"a".repeat(SIZE_MAX)));
    assert!(re2_matches(&nested("(a|b", ")*", 83), "ba"));
    assert!(re2_matches(&nested("(", ")", 250), "a"));
    assert_eq!(JavaRegex::new(&nested("(a|b", ")", 60)).unwrap().matches("ba"), Ok(true));
}

#[test]
fn patterns_for_topics_count_only_ascii() {
    for pattern in [r"\pL{1,249}".to_owned(), format!("(?i){}", r"\p{Any}".repeat(4600))] {
        assert!(Re2::compile(&pattern, Alphabet::Ascii).is_ok());
    }
}

#[test]
fn a_long_alternation_takes_a_small_part_of_the_effort() {
    let name = |number: usize| format!("team{}.orders.{number}", number % 97);
    let pattern = (0..1500).map(|number| name(number * 7)).collect::<Vec<_>>().join("|");
    let compiled = Re2::compile(&pattern, Alphabet::Ascii).unwrap();
    let mut matcher = compiled.matcher(EFFORT_MAX / 10);
    assert_eq!((0..100_000).filter(|number| matcher.matches(&name(*number)).unwrap()).count(), 1500);
}

#[test]
fn a_pattern_that_needs_ever_new_states_runs_out_of_effort() {
    let compiled = Re2::compile(".*a.{100}", Alphabet::Ascii).unwrap();
    let mut random = StdRng::seed_from_u64(1);
    // Enough to fill the matcher's memory once.
    let (mut matcher, mut matched) = (compiled.matcher(20_000_000), 0);
    let outcome = (0..100_000).try_for_each(|_| {
        let name: String = (0..249).map(|_| if random.random() { 'a' } else { 'b' }).collect();
        assert_eq!(matcher.matches(&name)?, name.as_bytes()[148] == b'a');
        matched += 1;
        Ok(())
    });
    assert_eq!(outcome, Err(TooExpensive));
    assert!(matched > 10, "{matched}");
}

#[test]
fn backtracking_and_the_length_of_a_name_are_bounded() {
    let exponential = JavaRegex::new(r"(a|aa)+\1b").unwrap();
    assert_eq!(exponential.matches("aab"), Ok(true));
    assert!(exponential.matches(&"a".repeat(60)).unwrap_err().to_string().contains("backtracking"));
    assert!(exponential.replace(&"a".repeat(60), "", 1).unwrap_err().to_string().contains("backtracking"));
    // Without look-around and back references nothing backtracks.
    let nested = JavaRegex::new(r"^(\w*\.?)*$").unwrap();
    assert_eq!(nested.matches(&format!("{}!", "a".repeat(NAME_BYTES_MAX - 1))), Ok(false));
    assert!(
        nested.matches(&"a".repeat(NAME_BYTES_MAX + 1)).unwrap_err().to_string().contains("longer than 4096 bytes")
    );
}

#[test]
fn a_subscription_is_compiled_once_until_newer_ones_fill_the_cache() {
    let cache = Re2Cache::default();
    let is_compiled = |pattern: &str| cache.get(&Arc::from(pattern)).1;
    assert_eq!([is_compiled("a.*"), is_compiled("a.*")], [true, false]);
    for letter in ['b', 'c', 'd'] {
        assert!(is_compiled(&format!("({letter}{{1000}}){{250}}")));
    }
    assert!(is_compiled("a.*"));
}

#[test]
fn a_stored_subscription_may_have_the_syntax_of_earlier_releases() {
    for pattern in [r"(?x) a \p{Letter}", r"\<a\u0062", "a{1}{1}b"] {
        assert!(Re2::check(pattern, Alphabet::Ascii).is_err(), "{pattern}");
        assert_eq!(Re2::compile_stored(pattern).unwrap().matcher(EFFORT_MAX).matches("ab"), Ok(true), "{pattern}");
    }
    assert!(Re2::compile_stored(&format!("(?x){}", " ".repeat(1024))).is_err());
}
