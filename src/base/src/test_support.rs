//! Support for the tests of all crates.

/// The seed of a random test: the variable `SEED`, or 1, so that every run of CI makes the same choices.
/// It is printed, and so appears in the output of a failed test.
pub fn seed() -> u64 {
    let seed = std::env::var("SEED").map_or(1, |text| text.parse().expect("SEED is a number"));
    println!("SEED={seed}");
    seed
}
