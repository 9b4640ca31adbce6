//! The objects that a namespace of the source would have, if it needed nothing from other ones.

use std::collections::{BTreeMap, HashMap, HashSet};

use aws_lc_rs::digest::SHA256;

use crate::{compare::Fields, error::Error, mfa::ENFORCEMENTS, policies::ACL, source::Source};

/// The start of every derived name.
const NAME_PREFIX: &str = "migrated-";
/// The length of a derived name's readable part. The whole must be a valid enforcement name.
const LABEL_CHARS_MAX: usize = 96;
const NAME_DIGEST_CHARS: usize = 10;

/// Additions to the source's responses, by path.
#[derive(Default)]
pub(crate) struct Overlay {
    /// The derived objects, and the source's own without their references to other namespaces.
    pub objects: BTreeMap<String, Fields>,
    /// The derived objects that must fail, so that their dependents are withheld.
    pub obstacles: HashMap<String, Error>,
    /// The derived objects whose originals are excluded.
    pub excluded: HashSet<String>,
    /// Unreadable objects on which the namespace's MFA depends, each with a description.
    pub mfa_gaps: Vec<(String, Error)>,
    /// Whether a derived object may be missing although it is still needed.
    pub is_partial: bool,
}

impl Overlay {
    /// Returns the names of the objects in a directory.
    pub fn list(&self, directory: &str) -> Vec<String> {
        self.objects
            .range(directory.to_owned()..)
            .map_while(|(path, _)| path.strip_prefix(directory))
            .map(str::to_owned)
            .collect()
    }

    /// Returns whether `-prune` must keep an object that the overlay lacks.
    pub fn may_lack(&self, path: &str) -> bool {
        let mut names = [ACL, ENFORCEMENTS, "identity/group/name/"]
            .into_iter()
            .filter_map(|directory| path.strip_prefix(directory));

        self.is_partial && names.any(|name| name.starts_with(NAME_PREFIX))
    }
}

/// Returns the name for the equivalent of another namespace's object. The digest separates names
/// that differ only in case or punctuation, and those from a migration into the source.
pub(super) fn derived_name(source: &Source, namespace: &str, name: &str) -> String {
    let origin = if namespace.is_empty() {
        "root/"
    } else {
        namespace
    };
    let mut label = [origin, name]
        .concat()
        .to_ascii_lowercase()
        .replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    label.truncate(LABEL_CHARS_MAX);

    let mut suffix = digest(&[&source.cluster_id, namespace, name]);
    suffix.truncate(NAME_DIGEST_CHARS);
    format!("{NAME_PREFIX}{label}-{suffix}")
}

/// Returns the ID that stands for another namespace's group in this one.
pub(super) fn derived_id(source: &Source, id: &str) -> String {
    digest(&[&source.namespace, id])
}

/// Returns 32 hexadecimal digits that identify these strings. Stored names depend on them.
pub(crate) fn digest(parts: &[&str]) -> String {
    let hash = aws_lc_rs::digest::digest(&SHA256, parts.join("\0").as_bytes());

    let mut digits = hex::encode(hash);
    digits.truncate(32);
    digits
}
