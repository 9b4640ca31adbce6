//! Entry points into private parsers, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use std::collections::BTreeMap;

use crate::{
    dotenv::{Export, Import},
    output::{ExactJson, Fields},
};

/// Returns the variables of a dotenv file.
pub fn import_dotenv(file: &[u8]) -> Option<BTreeMap<String, String>> {
    let import = Import::parse(&tenure_core::types::text::decode(file).ok()?).ok()?;
    Some(import.values)
}

/// Writes variables as a dotenv file, unless a shell would lose one.
pub fn export_dotenv(variables: BTreeMap<String, String>) -> Option<String> {
    let fields = variables
        .into_iter()
        .map(|(name, value)| (name, ExactJson::Text(value)));
    let export = Export::new(&Fields(fields.collect())).ok()?;

    export.text().ok().map(str::to_owned)
}
