//! Accounts for the objects that decide on access, but that a walk by name does not reach.

use tenure_core::{
    policy::{self, Acl},
    types::UnixMillis,
};

use super::{
    api::{Api, concurrently, key_info},
    cluster::{BoxFuture, InNamespace},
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

    /// Records a gap if the policies of the caller, whose lookup is `token`, hide names from a list,
    /// or if that lookup was denied.
    pub async fn check_list_filters(
        &mut self,
        api: Api<'_>,
        token: &serde_json::Value,
        now: UnixMillis,
    ) -> Result<()> {
        if token.is_null() {
            self.access_gaps.push(
                "the caller's policies may filter lists; the check needs read on \
                 auth/token/lookup-self"
                    .to_owned(),
            );
        }

        let gaps = self
            .filter_gaps(api, token, &self.access_lists, now)
            .await?;
        self.access_gaps.extend(gaps);
        Ok(())
    }

    /// Returns the reasons for which the caller's policies may hide names from the lists at `paths`.
    pub async fn filter_gaps(
        &self,
        api: Api<'_>,
        token: &serde_json::Value,
        paths: &[String],
        now: UnixMillis,
    ) -> Result<Vec<String>> {
        // An ancestor's token has that ancestor's policies, whose paths are relative to it.
        let home = text(&token["namespace_path"]);
        let prefix = api.namespace().strip_prefix(home).unwrap_or_default();
        let home = InNamespace::new(api.0, home);

        let mut gaps = Vec::new();
        let mut policies = Vec::new();
        for name in strings(&token["policies"]).chain(strings(&token["identity_policies"])) {
            let address = Address::policy(name);
            let data = match self.objects.get(&address.key()) {
                _ if name == "root" => return Ok(Vec::new()),
                Some(stored) if prefix.is_empty() => stored.data.clone(),
                _ => match Api(&home).get(&address.path()).await {
                    Err(error) if error.status == Some(403) => {
                        gaps.push(error.to_string());
                        continue;
                    }
                    data => data?,
                },
            };
            policies.extend(policy::parse(&self.names.with_ids(text(&data["policy"]))));
        }

        let acl = Acl::compile(&Vec::from_iter(&policies), None, now);
        for path in paths {
            if acl
                .permissions(&format!("{prefix}{path}/"), &[])
                .filters_names()
            {
                gaps.push(format!("the caller's policies filter the list of {path}"));
            }
        }
        Ok(gaps)
    }
}
