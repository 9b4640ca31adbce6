//! Remembers the members that have refused this node's history as a leader's. They have stopped, and
//! may have been the majority, so this node must not pass for the most current survivor.
//!
//! Each has an empty file that is named after its ID. It counts for as long as that ID is a member.

use std::{collections::BTreeSet, io, path::Path};

use crate::{
    data_dir::{database_dir, files, layout::REFUSALS_DIR},
    types::{Membership, NodeId},
};

/// Durably records that the member `id` has refused. Blocks.
pub(crate) fn store(data_dir: &Path, id: NodeId) -> io::Result<()> {
    let dir = data_dir.join(REFUSALS_DIR);

    files::create_private_dir(&dir)?;
    files::replace_file(&dir.join(id.to_string()), &[])
}

/// Returns the IDs that have ever refused. Blocks.
pub(crate) fn load(data_dir: &Path) -> io::Result<BTreeSet<NodeId>> {
    let names = match files::names_in(&data_dir.join(REFUSALS_DIR)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        names => names?,
    };

    Ok((names
        .iter()
        .filter_map(|name| database_dir::parse_number(name)))
    .collect())
}

/// Returns the names of those of the `ids` that are still members.
pub(crate) fn names(ids: &BTreeSet<NodeId>, membership: &Membership) -> Vec<String> {
    let members = ids.iter().filter_map(|id| membership.get_node(id));
    members.map(|member| member.name.clone()).collect()
}
