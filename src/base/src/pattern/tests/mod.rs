mod limits;
mod properties;
mod vectors;

use super::re2::{Alphabet, EFFORT_MAX, Re2};

fn re2_matches(pattern: &str, name: &str) -> bool {
    Re2::compile(pattern, Alphabet::Unicode).unwrap().matcher(EFFORT_MAX).matches(name).unwrap()
}
