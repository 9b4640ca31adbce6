//! `provider_config`: claims that a token lacks and that the provider's directory has, such as
//! groups. A lookup that fails or is incomplete denies the login.
//!
//! **Invariant:** an access token goes only to an origin from the configuration. No claim and no
//! response can choose another.

mod api;
mod azure;
mod google_token;
mod gsuite;
pub(super) mod settings;

use std::collections::BTreeSet;

use serde_json::Value;
use tenure_core::request_error::RequestError;

use self::settings::Directory;
use super::{claims::Claims, config::Config, role::Role};
use crate::{errors::external_rejection, limits::JWT_FETCHED_GROUPS_MAX, request::Request};

/// The provider's access token that accompanies a login.
#[derive(Clone, Copy)]
pub(super) enum AccessToken<'a> {
    None,
    /// The provider issued it together with the ID token, so both belong to the same user.
    Issued(&'a str),
    /// The caller sent it. It may belong to anyone.
    Presented(&'a str),
}

/// The names of a user's groups.
#[derive(Default)]
struct Groups(BTreeSet<String>);

impl Groups {
    /// Adds a group, and returns whether it is new.
    fn insert(&mut self, name: &str) -> Result<bool, RequestError> {
        let is_new = self.0.insert(name.to_owned());
        if self.0.len() > JWT_FETCHED_GROUPS_MAX {
            Err(external_rejection(&format!(
                "the user is in more than {JWT_FETCHED_GROUPS_MAX} groups"
            )))
        } else {
            Ok(is_new)
        }
    }
}

/// Adds the directory's data to verified claims, if the mount has a `provider_config`.
pub(super) fn add_claims(
    request: &Request<'_>,
    (config, role): (&Config, &Role),
    access_token: AccessToken<'_>,
    claims: &mut Claims,
) -> Result<(), RequestError> {
    let Some(directory) = config.provider_config.directory()? else {
        return Ok(());
    };
    // A token for another application must not cause a lookup.
    claims.check_audience_and_subject(role)?;
    let groups = match directory {
        Directory::Azure(azure) => azure.groups(request, (config, role), access_token, claims)?,
        Directory::Gsuite(gsuite) => {
            gsuite.look_up(request, config.google_key.expose(), role, claims)?
        }
    };
    if let Some(Groups(names)) = groups {
        claims.set(&role.groups_claim, Value::from_iter(names));
    }
    Ok(())
}
