//! Moves the targets of login enforcements to the namespaces that own them.
//!
//! On the source, every target applies to logins in the enforcement's namespace and below it. In
//! Tenure only auth types do, so those are moved only from above the selected namespace.

use std::collections::{BTreeSet, HashMap, HashSet};

use tenure_access_model::Enforcement;

use super::{
    Overlay, Tree, ancestors,
    catalog::{GROUPS, Identities},
    describe,
    overlay::{derived_id, derived_name},
};
use crate::{
    compare::{Fields, strings},
    error::{Error, Result},
    mfa::{ENFORCEMENTS, read_enforcements},
    migration::Migration,
    server::Server,
    source::Source,
};

/// The enforcements of the copied namespaces and of their ancestors, by namespace.
pub(super) struct Enforcements(HashMap<String, Result<LoginSettings>>);

/// The enforcements and auth methods of one namespace.
struct LoginSettings {
    /// Each with its name.
    enforcements: Vec<(String, Fields)>,
    /// Empty if the namespace is not copied.
    accessors: BTreeSet<String>,
}

impl Enforcements {
    pub async fn read(tree: &Tree) -> Self {
        let top = &tree.top;
        let copied = tree.iter().map(|one| one.source.namespace.as_str());
        let mut all = HashMap::new();

        for namespace in ancestors(&top.source.namespace).chain(copied) {
            if top.is_stopped() {
                break;
            }

            let settings = read_settings(&top.source, namespace, tree.copies(namespace)).await;
            if settings.as_ref().is_err_and(|error| error.is_fatal) {
                top.report_failure("The list of login enforcements", &settings);
            }
            all.insert(namespace.to_owned(), settings);
        }

        Self(all)
    }

    /// Adds a namespace's enforcements to its overlay, which must already have its groups.
    /// `identity_error` is set if some of its memberships are unknown.
    pub fn localize(
        &self,
        migration: &Migration,
        identities: &Identities,
        identity_error: Option<&Error>,
        overlay: &mut Overlay,
    ) {
        let namespace = migration.source.namespace.as_str();
        let own = self.0.get(namespace).and_then(|own| own.as_ref().ok());
        let targets = LocalTargets::new(migration, identities, own);

        for origin in ancestors(namespace).chain([namespace]) {
            let settings = match self.0.get(origin) {
                Some(Ok(settings)) => settings,
                Some(Err(error)) => {
                    let subject = format!("the enforcements of the source's {}", describe(origin));
                    overlay.mfa_gaps.push((subject, error.clone()));
                    continue;
                }
                None => continue,
            };

            for (name, fields) in &settings.enforcements {
                let original = Enforcement::from_response(fields);
                if let Some(error) = identity_error.filter(|_| original.targets_identities()) {
                    let subject = "the source's entities and groups".to_owned();
                    overlay.mfa_gaps.push((subject, error.clone()));
                }

                if origin == namespace {
                    targets.extend_own(name, original, overlay);
                } else {
                    targets.derive(origin, name, original, overlay);
                }
            }
        }
    }
}

async fn read_settings(top: &Source, namespace: &str, is_copied: bool) -> Result<LoginSettings> {
    let source = top.in_namespace(namespace)?;

    let mut accessors = BTreeSet::new();
    if is_copied {
        let methods = Server::Source(&source).read_auth_methods().await?;
        accessors.extend(methods.into_values().map(|method| method.accessor));
    }

    Ok(LoginSettings {
        enforcements: read_enforcements(&source).await?,
        accessors,
    })
}

/// The objects of one namespace that an enforcement can target.
struct LocalTargets<'a> {
    migration: &'a Migration,
    /// The IDs and accessors, including the IDs of merged entities.
    ids: HashSet<&'a str>,
}

impl<'a> LocalTargets<'a> {
    fn new(
        migration: &'a Migration,
        identities: &'a Identities,
        settings: Option<&'a LoginSettings>,
    ) -> Self {
        let entities = identities.entities.values();
        let merged = entities.flat_map(|entity| strings(entity, "merged_entity_ids"));
        let ids = settings
            .into_iter()
            .flat_map(|settings| &settings.accessors)
            .chain(identities.entities.keys())
            .chain(identities.groups.keys())
            .map(String::as_str);

        Self {
            migration,
            ids: ids.chain(merged).collect(),
        }
    }

    /// Returns the IDs of the local groups that replace an enforcement's foreign ones.
    fn recreated_groups(&self, enforcement: &Enforcement, overlay: &Overlay) -> Vec<String> {
        enforcement
            .groups
            .iter()
            .map(|id| derived_id(&self.migration.source, id))
            .filter(|id| overlay.objects.contains_key(&format!("{GROUPS}{id}")))
            .collect()
    }

    fn extend_own(&self, name: &str, mut enforcement: Enforcement, overlay: &mut Overlay) {
        let recreated = self.recreated_groups(&enforcement, overlay);

        if !recreated.is_empty() {
            enforcement.groups.extend(recreated);
            let path = format!("{ENFORCEMENTS}{name}");
            overlay.objects.insert(path, enforcement.to_request());
        }
    }

    /// Adds the part of an ancestor's enforcement that this namespace does not inherit in Tenure.
    fn derive(&self, origin: &str, name: &str, mut part: Enforcement, overlay: &mut Overlay) {
        let migration = self.migration;
        let recreated = self.recreated_groups(&part, overlay);

        for list in [&mut part.entities, &mut part.groups, &mut part.mounts] {
            list.retain(|id| self.ids.contains(id.as_str()));
        }
        part.groups.extend(recreated);
        if !migration.is_top() {
            part.types.clear();
        }
        if !part.has_targets() {
            return;
        }

        let local_name = derived_name(&migration.source, origin, name);
        let path = format!("{ENFORCEMENTS}{local_name}");
        migration.differs(
            &path,
            &format!(
                "It applies the enforcement {name} of the source's {} here, where this \
                 namespace's administrators can change it.",
                describe(origin)
            ),
            "If they must not, deny them this path and its MFA methods.",
        );
        overlay.objects.insert(path, part.to_request());
    }
}
