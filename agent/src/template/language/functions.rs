//! The registry of template functions. `docs/agent-templates.md` is generated from it.

pub use super::call::Function;
use super::{encodings, lists, numbers, printf, scratch, sources, sprig, strings};

/// All functions, in titled groups of one or more tables.
pub const GROUPS: &[(&str, &[&[Function]])] = &[
    ("Secrets and environment", &[sources::FUNCTIONS]),
    ("Strings", &[strings::FUNCTIONS]),
    ("Lists and maps", &[lists::FUNCTIONS]),
    ("Formats, encodings and hashes", &[encodings::FUNCTIONS]),
    ("Numbers", &[numbers::FUNCTIONS]),
    ("Scratch storage", &[scratch::FUNCTIONS]),
    ("Sprig functions", sprig::TABLES),
];

pub(super) fn all() -> impl Iterator<Item = &'static Function> {
    let tables = GROUPS.iter().flat_map(|(_, tables)| *tables);
    tables.copied().flatten().chain([&printf::PRINTF])
}

/// Consul Template functions that Tenure does not support, with the reason.
pub const UNSUPPORTED: &[(&[&str], &str)] = &[
    (&["pkiCert", "pkiSign"], "Tenure has no PKI engine yet"),
    (
        &[
            "byKey",
            "byMeta",
            "byPort",
            "byTag",
            "caLeaf",
            "caRoots",
            "connect",
            "datacenters",
            "explode",
            "exportedServices",
            "key",
            "keyExists",
            "keyOrDefault",
            "ls",
            "node",
            "nodes",
            "partitions",
            "peerings",
            "safeLs",
            "safeTree",
            "service",
            "services",
            "tree",
        ],
        "it queries Consul, and the agent reads only secrets",
    ),
    (
        &[
            "nomadService",
            "nomadServices",
            "nomadVar",
            "nomadVarExists",
            "nomadVarList",
            "nomadVarListSafe",
        ],
        "it queries Nomad, and the agent reads only secrets",
    ),
    (
        &["plugin"],
        "templates cannot run programs; use command to run one after the file is written",
    ),
    (
        &["writeToFile"],
        "a template writes only its destination; add a template stanza for the other file",
    ),
    (
        &["spew_dump", "spew_printf", "spew_sdump", "spew_sprintf"],
        "it dumps Go internals; use toJSONPretty to inspect a value",
    ),
];
