//! Accounts for the objects that decide on access, but that a walk by name does not reach.

use tenure_core::{
    policy::{self, Acl},
    types::UnixMillis,
};

use super::{
    api::{Api, concurrently, key_info},
    cluster::BoxFuture,
    snapshot::Snapshot,
};
use crate::{
    error::Result,
    model::{
        address::Address,
        schema::Kind,
        stored::Stored,
        value::{strings, text},
    },
};

impl Snapshot {
    /// Reads the entities and groups among `addresses` by ID, because their names are not valid
    /// paths. Any other object is a gap.
    pub(super) async fn read_by_id(
        &mut self,
        api: Api<'_>,
        mut addresses: Vec<Address>,
    ) -> Result<()> {
        for (kind, parent) in [
            (Kind::Entity, "identity/entity/id"),
            (Kind::Group, "identity/group/id"),
        ] {
            let Some(sample) = addresses
                .iter()
                .find(|address| address.kind() == kind)
                .cloned()
            else {
                continue;
            };
            let listing = match api.list(parent).await {
                Err(error) if error.status == Some(403) => continue,
                listing => listing?,
            };

            let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
            for (id, info) in key_info(&listing) {
                if addresses
                    .iter()
                    .any(|one| one.kind() == kind && one.name == text(&info["name"]))
                {
                    reads.push(Box::pin(
                        async move { api.get(&format!("{parent}/{id}")).await },
                    ));
                }
            }

            for data in concurrently(reads).await?.into_iter().flatten() {
                let address = Address::new(sample.r#type, "", text(&data["name"]));
                let Some(stored) = Stored::new(address, data, &self.names) else {
                    continue;
                };

                addresses.retain(|one| one.kind() != kind || one.name != stored.address.name);
                self.unmanaged.extend(stored.aliases(&self.names));
                self.unmanaged.push(stored);
            }
        }

        for address in addresses {
            self.add_gap(
                &address,
                format!("the name of {address} is not a valid path"),
            );
        }
        Ok(())
    }

    /// Records a gap if the policies of the caller, whose lookup is `token`, hide names from a list.
    pub async fn check_list_filters(
        &mut self,
        api: Api<'_>,
        token: &serde_json::Value,
        now: UnixMillis,
    ) -> Result<()> {
        let mut policies = Vec::new();
        for name in strings(&token["policies"]).chain(strings(&token["identity_policies"])) {
            let address = Address::policy(name);
            let data = match self.objects.get(&address.key()) {
                _ if name == "root" => return Ok(()),
                Some(stored) => stored.data.clone(),
                None => match api.get(&address.path()).await {
                    Err(error) if error.status == Some(403) => {
                        self.add_gap(&address, error.to_string());
                        continue;
                    }
                    data => data?,
                },
            };
            policies.extend(policy::parse(&self.names.with_ids(text(&data["policy"]))));
        }

        let acl = Acl::compile(&Vec::from_iter(&policies), None, now);
        for path in &self.access_lists {
            if acl.permissions(&format!("{path}/"), &[]).filters_names() {
                self.access_gaps
                    .push(format!("the caller's policies filter the list of {path}"));
            }
        }
        Ok(())
    }
}
