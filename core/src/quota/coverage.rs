//! Decides which records a lease count quota counts. A user's tokens can be stored under several
//! spellings of their name. A quota must never start to cover a stored token without counting it,
//! because it would subtract that token's removal.

use super::{QuotaPath, path::is_within};
use crate::{
    barrier::{Barrier, NameChain},
    namespace,
    policy::NameInPath,
    state::{CountedPath, LeaseQuotaRecord, ReadError, TokenLeases, range_of},
    token::{self, Context},
    types::{Namespace, Path},
};

/// A lease, credential or token, in the form that quotas are matched against.
pub(super) struct CountedRecord {
    /// The hashes of its full path, in the root namespace.
    pub chain: NameChain,
    /// The number of those segments that name its namespace.
    pub depth: usize,
    /// The source path of a token in the root. Elsewhere, usernames are always in lower case.
    pub source_path: Option<Path>,
}

impl CountedRecord {
    pub(super) fn new(barrier: &Barrier, location: CountedPath) -> Self {
        match location {
            CountedPath::Chain(chain) => Self {
                chain,
                depth: 0,
                source_path: None,
            },
            CountedPath::Path(namespace, path) => Self {
                chain: full_chain(barrier, &namespace, path.as_str()),
                depth: namespace.depth(),
                source_path: namespace.is_root().then_some(path),
            },
        }
    }
}

/// Hashes a namespace's path and a path in it as one path of the root.
fn full_chain(barrier: &Barrier, namespace: &Namespace, path: &str) -> NameChain {
    let segments = namespace
        .path()
        .split_terminator('/')
        .chain(path.split_terminator('/'));
    barrier.name_chain(&Namespace::ROOT, segments)
}

impl LeaseQuotaRecord {
    /// Returns whether the quota counts a record.
    pub(super) fn covers(&self, record: &CountedRecord) -> bool {
        let Some((segment, path)) = self.username_segment.zip(record.source_path.as_ref()) else {
            return record.chain.starts_with(&self.chain)
                && (self.inheritable || self.chain.names().count() >= record.depth);
        };

        let name = NameInPath {
            segment: segment as usize,
            is_rest: true,
            is_ascii: false,
        };
        is_within(
            &name.normalize(path.as_str()),
            &name.normalize(self.path.normalized()),
        )
    }
}

/// What a quota covers if it is written now.
pub(super) struct Coverage<'a> {
    context: Context<'a>,
    path: &'a QuotaPath,
    username: Option<NameInPath>,
    pub chain: NameChain,
    pub username_segment: Option<u32>,
}

impl<'a> Coverage<'a> {
    pub(super) fn new(context: Context<'a>, path: &'a QuotaPath) -> Result<Self, ReadError> {
        let username = token::username_with_spellings(context, path.normalized())?;
        let username_segment = username.and_then(|name| u32::try_from(name.segment).ok());

        Ok(Self {
            context,
            path,
            username,
            chain: covered_chain(context, path)?,
            username_segment,
        })
    }

    /// Returns whether `quota` has this path, in any spelling of a username.
    pub(super) fn has_same_path(&self, quota: &LeaseQuotaRecord) -> bool {
        quota.chain == self.chain
            || self.username.is_some_and(|name| {
                name.normalize(quota.path.normalized()) == name.normalize(self.path.normalized())
            })
    }

    /// Returns whether `quota` keeps its chain and its count when it is written with this path.
    pub(super) fn keeps_count(&self, quota: &LeaseQuotaRecord) -> Result<bool, ReadError> {
        if !self.has_same_path(quota) {
            return Ok(false);
        }

        match (quota.username_segment, self.username_segment) {
            (None, None) => Ok(quota.chain == self.chain || self.has_tokens(&quota.chain)?),
            (None, Some(_)) => Ok(!self.has_uncounted_tokens(quota)?),
            (stored, new) => Ok(stored == new),
        }
    }

    /// Returns whether the user has tokens in another spelling than the one that `quota` counts.
    fn has_uncounted_tokens(&self, quota: &LeaseQuotaRecord) -> Result<bool, ReadError> {
        let view = self.context.view;
        let spellings = token::token_spellings(self.context, self.path.normalized())?;
        let stored = spellings
            .iter()
            .map(|spelling| view.name_chain(spelling.split('/')));

        // Read the lower-case range even if it is empty, to conflict with a concurrent login.
        for chain in stored.chain([self.chain.clone()]) {
            if chain != quota.chain && self.has_tokens(&chain)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn has_tokens(&self, chain: &NameChain) -> Result<bool, ReadError> {
        let range = range_of::<TokenLeases>(chain.as_bytes());
        Ok(!self.context.view.scan::<TokenLeases>(range, 1)?.is_empty())
    }
}

/// Returns the chain of the lease IDs that a quota covers. They have a username in lower case.
fn covered_chain(context: Context<'_>, path: &QuotaPath) -> Result<NameChain, ReadError> {
    let (tenant, local) = namespace::split(context, path.normalized())?;
    let namespace = tenant.map_or(Namespace::ROOT, |record| record.namespace.clone());
    let local = context.in_namespace(&namespace, |context| normalize_name(context, local))?;

    Ok(full_chain(context.view.barrier(), &namespace, &local))
}

fn normalize_name(context: Context<'_>, text: &str) -> Result<String, ReadError> {
    if Path::parse(text).is_ok()
        && let Some(name) = NameInPath::find(context, text)?
    {
        return Ok(name.normalize(text));
    }
    Ok(text.to_owned())
}
