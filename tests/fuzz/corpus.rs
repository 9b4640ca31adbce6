//! A short, deterministic run of the fuzz targets that works on any compiler. It runs every seed in
//! `corpus/`, and mutations that flip, insert, truncate, duplicate and splice bytes.

#![allow(clippy::unwrap_used)]

mod targets;

use std::{fs, path::Path};

use tenure_tests::Random;

/// Number of mutations per seed.
const MUTATIONS: usize = 2_000;
/// Maximum input length.
const BYTES_MAX: usize = 4_096;

#[test]
fn fuzz_targets_pass_on_seeds_and_mutations() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus");
    for (name, target) in targets::TARGETS {
        let mut seeds: Vec<_> = fs::read_dir(corpus.join(name))
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .collect();
        seeds.sort();
        assert!(seeds.len() >= 3, "{name} has {} seeds", seeds.len());
        let seeds: Vec<_> = seeds.iter().map(|seed| fs::read(seed).unwrap()).collect();
        // A fixed seed gives the same inputs on every run.
        let mut random = Random::new(1);
        for seed in &seeds {
            target(seed);
            for _ in 0..MUTATIONS {
                target(&mutate(seed, &seeds, &mut random));
            }
        }
    }
}

fn mutate(seed: &[u8], seeds: &[Vec<u8>], random: &mut Random) -> Vec<u8> {
    let mut bytes = seed.to_vec();
    for _ in 0..=random_below(random, 4) {
        let at = random_below(random, bytes.len() + 1);
        match random_below(random, 6) {
            0 if at < bytes.len() => bytes[at] ^= 1 << random_below(random, 8),
            1 if at < bytes.len() => bytes[at] = u8::try_from(random_below(random, 256)).unwrap(),
            2 => bytes.truncate(at),
            3 => bytes.insert(at, b" /.{}\"\\\n*+0-\x00\xff"[random_below(random, 14)]),
            4 => bytes.extend_from_within(..at),
            _ => {
                let other = &seeds[random_below(random, seeds.len())];
                bytes.truncate(at);
                bytes.extend_from_slice(&other[random_below(random, other.len() + 1)..]);
            }
        }
        bytes.truncate(BYTES_MAX);
    }
    bytes
}

fn random_below(random: &mut Random, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).unwrap()
}
