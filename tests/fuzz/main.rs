//! Runs the target that `FUZZ_TARGET` names under libFuzzer. `tests/fuzz/run` builds and starts it.
#![no_main]
#![allow(clippy::expect_used, clippy::unwrap_used)]

mod targets;

use std::sync::LazyLock;

static TARGET: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").unwrap_or_default();
    let found = targets::all().find(|(known, _)| *known == name);
    let (_, target) = found.expect("FUZZ_TARGET must name a directory of tests/fuzz/corpus");

    target
});

// The macro installs a panic hook that aborts, so that libFuzzer saves the input.
libfuzzer_sys::fuzz_target!(init: LazyLock::force(&TARGET), |bytes: &[u8]| (*TARGET)(bytes));
