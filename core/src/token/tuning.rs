//! Overrides of the system's default and max TTLs for tokens. They are read on each token creation
//! and renewal, so a change applies to the next creation or renewal.

use super::{Action, Context, Permit, Plan, RequiredAccess, TokenError, TtlConfig};
use crate::{
    policy::Operation,
    random::Random,
    state::{ReadError, Row, TokenTuning, TokenTunings, Txn, View},
    types::{Ttl, TtlRequest},
};

/// Actions on the token TTL overrides.
pub enum TuneTokens {
    /// Read the overrides.
    Show,
    /// Change the overrides.
    Change(TuningChange),
}

/// An update to the overrides. A `None` field keeps its value, and a request without a TTL resets
/// it to the system's.
#[derive(Clone, Copy, Debug, Default)]
pub struct TuningChange {
    /// The default TTL.
    pub default_ttl: Option<TtlRequest>,
    /// The max TTL.
    pub max_ttl: Option<TtlRequest>,
}

impl Action for TuneTokens {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = "sys/auth/token/tune";
        match self {
            Self::Show => RequiredAccess::new(Operation::Read, path).root_protected(),
            Self::Change(_) => RequiredAccess::new(Operation::Update, path).root_protected(),
        }
    }
}

/// Reads the overrides and adds them to the read set.
pub(crate) fn tuning(view: &View<'_>) -> Result<TokenTuning, ReadError> {
    let row = view.get::<TokenTunings>(&())?;
    Ok(row.map(|row| row.value).unwrap_or_default())
}

/// Returns the effective default and max TTLs for tokens. The default is capped at the maximum.
pub(crate) fn effective_ttl_bounds(context: Context<'_>) -> Result<TtlConfig, ReadError> {
    let system = context.ttl;
    let tuned = tuning(context.view)?;
    let max = tuned.max_ttl.unwrap_or(system.max_ttl());
    let default = tuned.default_ttl.unwrap_or(system.default_ttl()).min(max);
    // The overrides were validated when written, but the system's TTLs may have changed since.
    Ok(TtlConfig::new(default, max).unwrap_or(*system))
}

/// The configured and effective TTLs for tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TuningInfo {
    /// The configured overrides.
    pub tuned: TokenTuning,
    /// The effective values.
    pub effective: TtlConfig,
}

/// Returns the configured and effective TTLs for tokens.
pub fn show_tuning(permit: &Permit<'_, TuneTokens>) -> Result<TuningInfo, TokenError> {
    Ok(TuningInfo {
        tuned: tuning(permit.context.view)?,
        effective: effective_ttl_bounds(permit.context)?,
    })
}

/// Updates the overrides, for tokens created or renewed from now on.
pub fn tune(
    permit: &Permit<'_, TuneTokens>,
    change: TuningChange,
    random: &mut dyn Random,
) -> Result<Plan<()>, TokenError> {
    let view = permit.context.view;
    let found = view.get::<TokenTunings>(&())?;
    let before = found.as_ref().map(|row| row.value).unwrap_or_default();
    let merge = |new: Option<TtlRequest>, old: Option<Ttl>| new.map_or(old, TtlRequest::requested);
    let tuned = TokenTuning {
        default_ttl: merge(change.default_ttl, before.default_ttl),
        max_ttl: merge(change.max_ttl, before.max_ttl),
    };

    let max = tuned.max_ttl.unwrap_or(permit.context.ttl.max_ttl());
    if tuned.default_ttl.is_some_and(|default| default > max) {
        let problem = format!("must not exceed the max TTL of {max}");
        return Err(TokenError::argument("default_lease_ttl", problem));
    }

    let mut txn = Txn::default();
    match found {
        None => txn.insert_in::<TokenTunings>(view, &(), &tuned, random)?,
        Some(row) => {
            let row = Row {
                value: tuned,
                ..row
            };
            txn.update_in::<TokenTunings>(view, &row, random)?;
        }
    }

    Ok(Plan { txn, response: () })
}
