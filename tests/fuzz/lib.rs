//! The fuzz targets. Each accepts arbitrary bytes, must not panic, and asserts further properties.
//! `cargo fuzz` runs them through `fuzz_targets/`, and `cargo test` through `corpus.rs`.

pub mod backend_parsers;
pub mod core_parsers;
#[cfg(feature = "server")]
pub mod server_parsers;

/// A target's name and function.
pub type Target = (&'static str, fn(&[u8]));

/// Runs the named target.
pub fn run(name: &str, bytes: &[u8]) {
    let mut targets = [
        core_parsers::TARGETS,
        backend_parsers::TARGETS,
        #[cfg(feature = "server")]
        server_parsers::TARGETS,
    ]
    .into_iter()
    .flatten();
    let (_, target) = targets
        .find(|(known, _)| *known == name)
        .expect("unknown target");
    target(bytes);
}
