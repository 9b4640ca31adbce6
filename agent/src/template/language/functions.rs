//! The registry of template functions. `docs/reference/template-functions.md` is generated from it.

use std::collections::HashMap;
use std::sync::LazyLock;

pub use super::call::Function;
use super::value::Value;
use super::{
    builtins, encodings, files, lists, numbers, regexes, scratch, sources, sprig, strings,
};

/// All functions, in titled groups of one or more tables.
pub const GROUPS: &[(&str, &[&[Function]])] = &[
    (
        "Secrets and environment",
        &[sources::FUNCTIONS, files::FUNCTIONS],
    ),
    ("Go built-ins", &[builtins::FUNCTIONS]),
    (
        "Strings",
        &[
            strings::FUNCTIONS,
            sprig::strings::FUNCTIONS,
            sprig::words::FUNCTIONS,
        ],
    ),
    ("Regular expressions", &[regexes::FUNCTIONS]),
    (
        "Lists and maps",
        &[
            lists::FUNCTIONS,
            sprig::lists::FUNCTIONS,
            sprig::maps::FUNCTIONS,
        ],
    ),
    (
        "Formats, encodings and hashes",
        &[encodings::FUNCTIONS, sprig::crypto::FUNCTIONS],
    ),
    ("Numbers", &[numbers::FUNCTIONS, sprig::math::FUNCTIONS]),
    ("Defaults and types", &[sprig::defaults::FUNCTIONS]),
    ("Paths and URLs", &[sprig::paths::FUNCTIONS]),
    ("Times and durations", &[sprig::times::FUNCTIONS]),
    ("Versions", &[sprig::versions::FUNCTIONS]),
    ("Scratch storage", &[scratch::FUNCTIONS]),
];

pub(super) fn all() -> impl Iterator<Item = &'static Function> {
    GROUPS
        .iter()
        .flat_map(|(_, tables)| *tables)
        .copied()
        .flatten()
}

/// Returns the function with this name or alias.
pub(super) fn find(name: &str) -> Option<&'static Function> {
    static BY_NAME: LazyLock<HashMap<&str, &Function>> = LazyLock::new(|| {
        all()
            .flat_map(|function| function.names().map(move |name| (name, function)))
            .collect()
    });
    BY_NAME.get(name).copied()
}

/// Returns a value's method. It is registered as `Type.Method`, and its first argument is the value.
pub(super) fn find_method(receiver: &Value, name: &str) -> Option<&'static Function> {
    match receiver {
        Value::Time(_) | Value::Struct(_) => {
            let (_, type_name) = receiver.type_name().split_once('.')?;
            find(&format!("{type_name}.{name}"))
        }
        _ => None,
    }
}

/// Functions of Vault Agent that Tenure does not support, with the reason.
pub const UNSUPPORTED: &[(&[&str], &str)] = &[
    (
        &["pkiSign"],
        "use pkiCert, with an issue path, or with a sign path and a csr argument",
    ),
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
            "importedServices",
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
        &["spew_dump", "spew_printf", "spew_sdump", "spew_sprintf"],
        "it dumps Go internals; use toJSONPretty to inspect a value",
    ),
    (
        &[
            "sprig_buildCustomCert",
            "sprig_genCA",
            "sprig_genCAWithKey",
            "sprig_genPrivateKey",
            "sprig_genSelfSignedCert",
            "sprig_genSelfSignedCertWithKey",
            "sprig_genSignedCert",
            "sprig_genSignedCertWithKey",
        ],
        "templates cannot generate keys or certificates, which would change on every rendering; store them in a secret",
    ),
    (
        &["sprig_derivePassword"],
        "the Master Password algorithm is not implemented; store the password in a secret",
    ),
    (&["call"], "no template value is a function"),
];
