//! Reads the barred logins, which cannot create an entity.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    api::{Api, key_info},
    cluster::Method,
    snapshot::Snapshot,
};
use crate::{
    error::Result,
    model::{
        address::Address,
        system::ENTITY_ALIAS,
        value::{strings, text},
    },
};

const BARS_PATH: &str = "identity/entity-alias/barred";

/// A login whose alias was removed from a restricted entity.
pub(crate) struct StoredBar {
    /// The path of the auth method.
    pub mount: String,
    /// The alias's name. It can be a role ID.
    pub name: String,
    pub is_disabled: bool,
    /// The enforcements that bar the login for as long as they exist.
    pub enforcements: BTreeSet<String>,
    /// Those that bar it unless the auth method reports a group that they cover.
    pub group_enforcements: BTreeSet<String>,
}

impl Snapshot {
    /// Reads the bars, after the role IDs. Only a cluster at version 10 or later can list them.
    pub(super) async fn read_bars(&mut self, api: Api<'_>) -> Result<()> {
        self.access_lists.push(BARS_PATH.to_owned());

        let listing = match api.send(Method::List, BARS_PATH, String::new()).await {
            Ok(reply) => reply.data,
            Err(error) => match error.status {
                Some(404) if !error.has_server_message => Value::Null,
                Some(400 | 404 | 405) => {
                    self.predates_version_10 = true;
                    Value::Null
                }
                Some(403) => {
                    self.access_gaps.push(error.to_string());
                    Value::Null
                }
                _ => return Err(error),
            },
        };

        for (_, bar) in key_info(&listing) {
            let mount = text(&bar["mount_path"]).trim_end_matches('/');
            let names = |field| strings(&bar[field]).map(str::to_owned).collect();

            for mut name in strings(&bar["names"]).map(Value::from) {
                let alias = Address::new(&ENTITY_ALIAS, mount, "");
                self.names.name_role_id(&alias, &mut name);

                self.bars.push(StoredBar {
                    mount: mount.to_owned(),
                    name: text(&name).to_owned(),
                    is_disabled: bar["disabled"] == true,
                    enforcements: names("enforcements"),
                    group_enforcements: names("group_enforcements"),
                });
            }
        }

        Ok(())
    }
}
