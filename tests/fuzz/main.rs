//! The short form of `scripts/dev/fuzz.sh`: each target on its seeds and on seeded mutations of them, without coverage.

mod targets;

use rand::prelude::*;
use std::panic::catch_unwind;
use targets::{TARGETS, Target};

/// For each target.
const MUTATIONS: usize = 1000;
const BOUNDARIES: [&[u8]; 6] =
    [&[0], &[0xff], &[0x80], &[0xff; 8], &[0x7f, 0xff, 0xff, 0xff], &[0xff, 0xff, 0xff, 0xff, 0x0f]];

fn mutated(seeds: &[Vec<u8>], random: &mut StdRng) -> Vec<u8> {
    let mut input = seeds.choose(random).unwrap().clone();
    for _ in 0..random.random_range(1..4) {
        let at = random.random_range(0..=input.len());
        let other = seeds.choose(random).unwrap();
        let piece = other.chunks(random.random_range(1..16)).choose(random).unwrap_or_default();
        let boundary = BOUNDARIES.choose(random).unwrap().to_vec();
        let (removed, inserted) = match random.random_range(0..6) {
            0 | 1 => (1, input.get(at).map(|byte| byte ^ 1 << random.random_range(0..8)).into_iter().collect()),
            2 => (boundary.len(), boundary),
            3 => (0, piece.to_vec()),
            4 => (piece.len(), piece.to_vec()),
            _ => (1 << random.random_range(0..10), Vec::new()),
        };
        input.splice(at..input.len().min(at + removed), inserted);
    }
    input
}

fn is_accepted(target: &Target, input: &[u8]) -> bool {
    catch_unwind(|| (target.run)(input))
        .unwrap_or_else(|_| panic!("{} fails on b\"{}\"", target.name, input.escape_ascii()))
}

/// A seed that its parser refuses at once leads the fuzzer nowhere.
#[test]
fn every_target_accepts_its_seeds() {
    for target in TARGETS {
        let seeds = (target.seeds)();
        assert!(!seeds.is_empty(), "{}", target.name);
        for seed in seeds {
            assert!(is_accepted(target, &seed), "{} refuses b\"{}\"", target.name, seed.escape_ascii());
        }
    }
}

#[test]
fn no_target_fails_on_mutated_seeds() {
    let seed = corelog_base::test_support::seed();
    for target in TARGETS {
        let (seeds, mut random) = ((target.seeds)(), StdRng::seed_from_u64(seed));
        let accepted = (0..MUTATIONS).filter(|_| is_accepted(target, &mutated(&seeds, &mut random))).count();
        assert!((1..MUTATIONS).contains(&accepted), "{} accepts {accepted} of {MUTATIONS} inputs", target.name);
    }
}
