//! Reads a namespace's valid service tokens, in groups that have the same access.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{
    api::{Api, concurrently},
    cluster::{BoxFuture, InNamespace, Method, Request},
};
use crate::{
    error::{Error, Result},
    model::{
        namespace_path::ancestors,
        value::{strings, text},
    },
};

const COUNT_PATH: &str = "auth/token/count";
const DENIED: &str =
    "existing tokens cannot be listed without list and sudo on auth/token/accessors";

/// The existing tokens, or the reason why they are not known.
#[derive(Default)]
pub(crate) struct ExistingTokens {
    pub groups: BTreeMap<TokenGroup, Tally>,
    pub unlisted: Option<&'static str>,
}

/// What the tokens of a group have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TokenGroup {
    /// Empty if they have no entity.
    pub entity_id: String,
    pub policies: Vec<String>,
    /// Whether the policies of their entity and its groups only restrict them.
    pub is_confined: bool,
    /// The path that issued them.
    pub path: String,
    /// Their token role or login role, if they have one.
    pub role: String,
    /// The entities of ancestor namespaces from whose tokens they descend.
    pub ancestor_entity_ids: Vec<String>,
}

/// A number of tokens, and when the last of them expires.
#[derive(Clone, Default)]
pub(crate) struct Tally {
    pub count: u64,
    /// In RFC 3339 form, without the zone, which is UTC.
    last_expiry: String,
    never_expires: bool,
}

impl Tally {
    pub fn add(&mut self, other: &Self) {
        self.count = self.count.saturating_add(other.count);
        self.never_expires |= other.never_expires;
        if other.last_expiry > self.last_expiry {
            self.last_expiry.clone_from(&other.last_expiry);
        }
    }

    /// Returns a phrase such as "2 existing tokens".
    pub fn noun(&self) -> String {
        match self.count {
            1 => "1 existing token".to_owned(),
            count => format!("{count} existing tokens"),
        }
    }

    pub fn lifetime(&self) -> String {
        if self.never_expires {
            "until revoked".to_owned()
        } else {
            format!("until {}Z", self.last_expiry)
        }
    }
}

impl ExistingTokens {
    /// Reads all tokens. A denial is not an error.
    pub async fn read(api: Api<'_>) -> Result<Self> {
        let mut tokens = Self::default();
        let mut page_token = String::new();

        loop {
            let request = Request {
                page_token,
                ..Request::new(Method::Get, COUNT_PATH, String::new())
            };
            let page = match api.send_request(request).await {
                Ok(reply) => reply.data,
                Err(error) if error.status == Some(403) => {
                    return Ok(Self {
                        unlisted: Some(DENIED),
                        ..Self::default()
                    });
                }
                Err(error) => return Err(error),
            };

            // A missing list of ancestors must not be taken for an empty one.
            let is_complete = |group: &Value| group.get("ancestor_entity_ids").is_some();
            let groups = page["groups"].as_array();
            let groups = groups.filter(|groups| groups.iter().all(is_complete));
            let (Some(groups), Some(next)) = (groups, page["next_page_token"].as_str()) else {
                return Err(Error::new(format!(
                    "failed to read {COUNT_PATH}: unexpected response"
                )));
            };

            let counts = groups.iter().filter_map(|group| group["count"].as_u64());
            api.0.report_token_page(counts.sum(), next);

            groups.iter().for_each(|group| tokens.add(group));
            if next.is_empty() {
                return Ok(tokens);
            }
            page_token = next.to_owned();
        }
    }

    /// Reads one token, and the path of its namespace.
    pub async fn read_one(api: Api<'_>, accessor: &str) -> Result<(Self, String)> {
        let body = json!({ "accessor": accessor });
        let token = api
            .post("auth/token/lookup-accessor", &body, &mut Vec::new())
            .await?;

        let mut tokens = Self::default();
        tokens.add(&token);
        Ok((tokens, text(&token["namespace_path"]).to_owned()))
    }

    /// Removes and counts the tokens that a disabled entity of an ancestor namespace blocks. An
    /// unreadable entity is assumed to be enabled.
    pub async fn remove_blocked(&mut self, api: Api<'_>) -> Result<Tally> {
        let ids = BTreeSet::from_iter(
            self.groups
                .keys()
                .flat_map(|group| &group.ancestor_entity_ids),
        );

        let mut reads: Vec<BoxFuture<'_, Result<Option<String>>>> = Vec::new();
        for id in ids {
            for namespace in ancestors(api.namespace()) {
                reads.push(Box::pin(async move {
                    let ancestor = InNamespace::new(api.0, namespace);
                    let entity = Api(&ancestor)
                        .get(&format!("identity/entity/id/{id}"))
                        .await?;
                    Ok((entity["disabled"] == true).then(|| id.clone()))
                }));
            }
        }
        let disabled =
            BTreeSet::from_iter(concurrently(reads).await?.into_iter().flatten().flatten());

        let mut blocked = Tally::default();
        for (_, tally) in self
            .groups
            .extract_if(.., |group, _| group.descends_from(&disabled))
        {
            blocked.add(&tally);
        }
        Ok(blocked)
    }

    fn add(&mut self, data: &Value) {
        let group = TokenGroup {
            entity_id: text(&data["entity_id"]).to_owned(),
            policies: strings(&data["policies"]).map(str::to_owned).collect(),
            is_confined: data["confined"] == true,
            path: text(&data["path"]).to_owned(),
            role: text(&data["role"]).to_owned(),
            ancestor_entity_ids: strings(&data["ancestor_entity_ids"])
                .map(str::to_owned)
                .collect(),
        };

        let expiry = text(&data["expire_time"])
            .split(['.', 'Z'])
            .next()
            .unwrap_or_default();

        self.groups.entry(group).or_default().add(&Tally {
            count: data["count"].as_u64().unwrap_or(1),
            last_expiry: expiry.to_owned(),
            never_expires: expiry.is_empty(),
        });
    }
}

impl TokenGroup {
    /// Returns whether the tokens descend from a token of one of these entities of ancestor namespaces.
    pub fn descends_from(&self, entity_ids: &BTreeSet<String>) -> bool {
        self.ancestor_entity_ids
            .iter()
            .any(|id| entity_ids.contains(id))
    }

    pub fn is_root(&self) -> bool {
        self.policies.iter().any(|name| name == "root")
    }

    /// Returns the role or the user that got the tokens, if the auth method at `mount` issued them.
    pub fn login_at(&self, mount: &str) -> Option<&str> {
        let route = self.path.strip_prefix(mount)?.strip_prefix('/')?;
        Some(route.strip_prefix("login/").unwrap_or(&self.role))
    }
}
