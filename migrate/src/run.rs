//! The data that all namespaces of one run share.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, HashSet},
};

use crate::{error::Error, report::Summary};

/// The results of a run so far. Paths are relative to the selected namespace.
#[derive(Default)]
pub(crate) struct Run {
    pub summary: RefCell<Summary>,
    /// The arguments of `-exclude` that have skipped something.
    pub used_exclusions: RefCell<Vec<String>>,
    /// The error that stopped the run.
    pub fatal_error: RefCell<Option<Error>>,
    /// The paths of the namespaces that were found.
    pub namespaces: RefCell<BTreeSet<String>>,
    /// The source's namespaces that are excluded or have failed, each with whether Tenure has it.
    /// `+/` stands for children that were not listed.
    pub skipped_namespaces: RefCell<BTreeMap<String, bool>>,
    /// Tenure's namespaces that are not copies.
    pub unrelated_namespaces: RefCell<BTreeSet<String>>,
    /// The source's IDs of the groups that are recreated in other namespaces.
    pub split_groups: RefCell<HashSet<String>>,
    /// The source's IDs of the MFA methods that are also copied to descendants.
    pub split_methods: RefCell<HashSet<String>>,
    /// Tenure's accessors of the auth methods whose MFA this run checks.
    pub checked_accessors: RefCell<HashSet<String>>,
}
