//! The fuzz targets. Each accepts arbitrary bytes, must not panic, and asserts further properties.
//! None may use the network, start a process or access a path that its input names.

pub mod acme_parsers;
pub mod agent_parsers;
pub mod audit_parsers;
pub mod backend_parsers;
pub mod config_parsers;
pub mod core_parsers;
pub mod field_parsers;
pub mod server_parsers;

/// A target's name and function.
pub type Target = (&'static str, fn(&[u8]));

/// Returns every target.
pub fn all() -> impl Iterator<Item = Target> {
    let tables = [
        acme_parsers::TARGETS,
        agent_parsers::TARGETS,
        audit_parsers::TARGETS,
        backend_parsers::TARGETS,
        config_parsers::TARGETS,
        core_parsers::TARGETS,
        field_parsers::TARGETS,
        server_parsers::TARGETS,
    ];

    tables.into_iter().flatten().copied()
}

/// Asserts that if `rewrite` accepts `text`, it also accepts its own output and leaves it unchanged.
#[track_caller]
fn assert_idempotent(text: &str, rewrite: impl Fn(&str) -> Option<String>) {
    if let Some(written) = rewrite(text) {
        assert_eq!(rewrite(&written), Some(written));
    }
}
