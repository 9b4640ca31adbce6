//! A short, deterministic run of the fuzz targets that needs no libFuzzer. It runs every seed in
//! `corpus/`, and mutations that flip, insert, truncate, duplicate and splice bytes.

mod targets;

use std::{
    fs,
    path::{Path, PathBuf},
};

use tenure_tests::Random;

use self::targets::{
    Target, acme_parsers, agent_parsers, backend_parsers, config_parsers, core_parsers,
    field_parsers, server_parsers,
};

/// Maximum input length.
const BYTES_MAX: usize = 4_096;

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz")
}

#[test]
fn core_targets_pass_on_seeds_and_mutations() {
    run(core_parsers::TARGETS, 2_000);
}

#[test]
fn backend_targets_pass_on_seeds_and_mutations() {
    // Most of these verify a signature for each input.
    run(backend_parsers::TARGETS, 500);
}

#[test]
fn acme_targets_pass_on_seeds_and_mutations() {
    run(acme_parsers::TARGETS, 2_000);
}

#[test]
fn server_targets_pass_on_seeds_and_mutations() {
    run(server_parsers::TARGETS, 2_000);
}

#[test]
fn agent_targets_pass_on_seeds_and_mutations() {
    run(agent_parsers::TARGETS, 200);
}

#[test]
fn config_targets_pass_on_seeds_and_mutations() {
    run(config_parsers::TARGETS, 200);
}

#[test]
fn field_targets_pass_on_seeds_and_mutations() {
    run(field_parsers::TARGETS, 200);
}

/// `tests/fuzz/run` takes its list of targets from the corpus.
#[test]
fn corpus_has_one_directory_per_target() {
    let mut directories: Vec<_> = fs::read_dir(directory().join("corpus"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    directories.sort();

    let mut names: Vec<_> = targets::all().map(|(name, _)| name).collect();
    names.sort_unstable();

    assert_eq!(directories, names);
}

/// Runs each target on its seeds, and on this number of mutations of each seed.
fn run(targets: &[Target], mutations: usize) {
    let corpus = directory().join("corpus");
    for (name, target) in targets {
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
            for _ in 0..mutations {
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
