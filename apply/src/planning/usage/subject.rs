//! Translates a token, an accessor or an entity into the values that audit records have for it.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    activity::is_hash,
    namesakes::{Namesake, NamesakeSearch},
    person::{Person, is_id},
};
use crate::{
    error::{Error, Result},
    model::value::strings,
    planning::review::{entity_namespace, namespace_id},
    reading::{
        api::{Api, key_info},
        cluster::{Cluster, InNamespace, Method},
        entities::{entity_names, list_entities},
    },
};

/// The caller to report on. Does not implement `Debug` because it may hold a token.
#[derive(Clone, Copy)]
pub enum Subject<'a> {
    /// A token, which need not be valid, or its hash.
    Token(&'a str),
    /// A token's accessor, or its hash.
    Accessor(&'a str),
    /// An entity's name or ID, or the name of one of its aliases.
    Entity(&'a str),
}

/// The values that identify a [`Subject`] in audit records.
#[derive(Default)]
pub struct ResolvedSubject {
    /// Token hashes, accessors and accessor hashes.
    pub(super) tokens: BTreeSet<String>,
    pub(super) person: Option<Person>,
    pub(super) namesakes: Vec<Namesake>,
    pub(super) incomplete: Vec<String>,
    pub(super) not_covered: Vec<&'static str>,
}

impl Subject<'_> {
    /// Returns whether [`Self::resolve`] sends requests.
    pub fn uses_cluster(self) -> bool {
        match self {
            Self::Token(value) | Self::Accessor(value) => !value.starts_with("hmac-sha256:"),
            Self::Entity(_) => true,
        }
    }

    /// Looks up hashes or entity IDs. `cluster` is a connection, or the reason that there is none.
    /// An entity's name is looked up only in `namespace`, and an ID also in its descendants.
    ///
    /// # Errors
    /// Fails if the value is empty or a malformed hash, or if a token cannot be hashed.
    pub async fn resolve(
        self,
        cluster: Result<&dyn Cluster, &str>,
        namespace: &str,
    ) -> Result<ResolvedSubject> {
        let api = cluster.map(Api).map_err(Error::new);
        let mut resolved = ResolvedSubject::default();

        match self {
            Self::Token("") | Self::Accessor("") | Self::Entity("") => {
                return Err(Error::new(
                    "the token, accessor or entity must not be empty",
                ));
            }
            Self::Token(hash) | Self::Accessor(hash) if !self.uses_cluster() => {
                if !is_hash(hash) {
                    return Err(Error::new("invalid hash: expected 64 hexadecimal digits"));
                }
                resolved.tokens.insert(hash.to_lowercase());
            }
            Self::Token(token) => {
                resolved.tokens = hashes(api, token).await.map_err(|error| {
                    error.map(|problem| format!("failed to hash the token: {problem}; an hmac-sha256: value needs no server"))
                })?;
            }
            Self::Accessor(accessor) => {
                match hashes(api, accessor).await {
                    Ok(hashes) => resolved.tokens = hashes,
                    Err(error) => resolved
                        .incomplete
                        .push(format!("failed to hash the accessor: {error}")),
                }
                resolved.tokens.insert(accessor.to_owned());
            }
            Self::Entity(name) => {
                resolved.set_entity(name, namespace, find_entities(api, name, namespace).await)
            }
        }

        Ok(resolved)
    }
}

/// The entities with one ID, name or alias.
#[derive(Default)]
struct FoundEntities {
    namespace: String,
    namespace_id: Option<String>,
    /// Their reads.
    entities: Vec<Value>,
    /// The list of all entities in their namespace.
    listing: Value,
    namesakes: NamesakeSearch,
}

impl ResolvedSubject {
    fn set_entity(&mut self, name: &str, namespace: &str, found: Result<FoundEntities>) {
        let problem = match &found {
            Ok(found) if found.entities.is_empty() => {
                Some("the server has no such entity or alias".to_owned())
            }
            Ok(_) => None,
            Err(error) => Some(error.to_string()),
        };

        match problem {
            None => {}
            Some(_) if is_id(name) => self.not_covered.push("entities that were merged with this ID, because no server returned the entity"),
            Some(problem) => self.incomplete.push(format!(
                "only the user and role names in the records were searched; pass the entity ID ({problem})"
            )),
        }

        let found = found.unwrap_or_else(|_| FoundEntities {
            namespace: namespace.to_owned(),
            ..FoundEntities::default()
        });

        let mut person = Person::new(name, &found.entities, &found.listing);
        person.namespace = found.namespace;
        person.namespace_id = found.namespace_id;

        self.person = Some(person);
        self.namesakes = found.namesakes.found;
        self.incomplete.extend(found.namesakes.gaps);
    }
}

/// Returns the hash of a value for each audit device.
async fn hashes(api: Result<Api<'_>>, value: &str) -> Result<BTreeSet<String>> {
    // Only the root namespace has audit devices.
    let root = InNamespace::new(api?.0, "");
    let api = Api(&root);
    let devices = api.get("sys/audit").await?;

    let mut hashes = BTreeSet::new();
    for (device, _) in devices.as_object().into_iter().flatten() {
        let path = format!("sys/audit-hash/{}", device.trim_end_matches('/'));
        let reply = api
            .send(Method::Post, &path, json!({ "input": value }).to_string())
            .await?;
        hashes.extend(reply.data["hash"].as_str().map(str::to_owned));
    }

    if hashes.is_empty() {
        return Err(Error::new("the server has no audit device"));
    }
    Ok(hashes)
}

async fn find_entities(api: Result<Api<'_>>, name: &str, namespace: &str) -> Result<FoundEntities> {
    let api = api?;
    let mut found = read_entities(api.0, name, namespace).await?;

    if found.entities.is_empty()
        && is_id(name)
        && let Some(descendant) = entity_namespace(api, name).await?
    {
        found = read_entities(api.0, name, &descendant).await?;
    }

    let mut names = BTreeSet::from_iter(found.entities.iter().flat_map(entity_names));
    names.insert(name.to_lowercase());

    let home = InNamespace::new(api.0, &found.namespace);
    found.namesakes = NamesakeSearch::run(Api(&home), &names).await;
    Ok(found)
}

async fn read_entities(
    cluster: &dyn Cluster,
    name: &str,
    namespace: &str,
) -> Result<FoundEntities> {
    let home = InNamespace::new(cluster, namespace);
    let api = Api(&home);
    let listing = list_entities(api).await?;
    let name = name.to_lowercase();

    let mut entities = Vec::new();
    for (id, entity) in key_info(&listing) {
        let mut ids = strings(&entity["merged_entity_ids"]).chain([id.as_str()]);
        if ids.any(|id| id == name) || entity_names(entity).any(|one| one == name) {
            entities.extend(
                api.find(Method::Get, &format!("identity/entity/id/{id}"))
                    .await?,
            );
        }
    }

    // A name that the server does not know may be from an earlier namespace with this path.
    let namespace_id = if entities.is_empty() && !is_id(&name) {
        None
    } else {
        namespace_id(cluster, namespace).await?
    };

    Ok(FoundEntities {
        namespace: namespace.to_owned(),
        namespace_id,
        entities,
        listing,
        namesakes: NamesakeSearch::default(),
    })
}
