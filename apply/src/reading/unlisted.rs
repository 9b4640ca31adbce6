//! Accounts for the objects that decide on access, but that a walk by name does not reach.

use std::collections::BTreeSet;

use tenure_access_model::policy_name;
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
        let granting = strings(&token["policies"]).chain(strings(&token["identity_policies"]));
        let granting = BTreeSet::from_iter(granting.map(str::to_owned));
        if granting.contains("root") {
            return Ok(gaps);
        }

        let inherited = match self.entity_policies(Api(&home), token).await {
            Err(error) if error.status == Some(403) => {
                gaps.push(error.to_string());
                BTreeSet::new()
            }
            names => names?,
        };

        let mut policies = Vec::new();
        for name in granting.union(&inherited) {
            let address = Address::policy(name);
            let data = match self.objects.get(&address.key()) {
                Some(stored) if prefix.is_empty() => stored.data.clone(),
                _ => match Api(&home).get(&address.path()).await {
                    Err(error) if error.status == Some(403) => {
                        gaps.push(error.to_string());
                        continue;
                    }
                    data => data?,
                },
            };
            let parsed = policy::parse(&self.names.with_ids(text(&data["policy"])));
            policies.extend(parsed.map(|policy| (granting.contains(name), policy)));
        }

        let all = Vec::from_iter(policies.iter().map(|(_, policy)| policy));
        let own = Vec::from_iter(policies.iter().filter(|one| one.0).map(|one| &one.1));
        let acl = Acl::compile(&own, None, now).bounded_by(Acl::compile(&all, None, now));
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

    /// Returns the policies of a token's entity and groups. Its lookup omits those that only restrict
    /// it. Objects outside the snapshot are read from `home`, but only for a confined token.
    async fn entity_policies(
        &self,
        home: Api<'_>,
        token: &serde_json::Value,
    ) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        let mut pending = vec![("entity", text(&token["entity_id"]).to_owned())];

        while let Some((kind, id)) = pending.pop().filter(|(_, id)| !id.is_empty()) {
            let data = match self.objects.values().find(|stored| stored.id == id) {
                Some(stored) => stored.data.clone(),
                None if token["confined"] == true => {
                    home.get(&format!("identity/{kind}/id/{id}")).await?
                }
                None => continue,
            };

            names.extend(strings(&data["policies"]).map(policy_name));
            pending.extend(strings(&data["group_ids"]).map(|id| ("group", id.to_owned())));
        }

        Ok(names)
    }
}
