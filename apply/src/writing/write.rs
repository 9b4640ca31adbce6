//! Applies one change, after checking that its object still matches the plan.

use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::{Map, Value, json};
use tenure_backends::MountKind;

use super::{change_cluster::ChangeCluster, new_issuer};
use crate::{
    dispatch::Dispatcher,
    error::{Error, Result},
    model::{
        address::join,
        issuer, mfa,
        names::Names,
        schema::Kind,
        stored::{self, Stored},
        system::{LOCKOUT, MOUNT_ATTRIBUTES},
        value::differs,
    },
    planning::{
        diff::Change,
        options::Options,
        plan::Plan,
        prune,
        rehearse::{Secrets, creation_writes},
    },
    reading::{api::Api, cluster::Method, role_ids::role_id, snapshot},
};

/// The state that all changes of a run share.
#[derive(Clone, Copy)]
pub(super) struct Session<'a> {
    pub api: Api<'a>,
    pub plan: &'a Plan,
    pub options: &'a Options,
    /// The IDs, including those of the objects that the run has created.
    pub names: &'a Mutex<Names>,
    pub dispatcher: &'a Dispatcher<'a>,
}

/// The outcome of one attempt at a change.
pub(super) struct Attempt {
    /// `Ok(false)` if the run stopped before the change's first write.
    pub result: Result<bool>,
    /// Whether a write was sent that the server did not reject.
    pub may_have_written: bool,
    /// The server's warnings.
    pub warnings: Vec<String>,
}

impl Session<'_> {
    pub async fn attempt(self, change: &Change, secrets: &Secrets) -> Attempt {
        let cluster = ChangeCluster::new(self.api.0, self.dispatcher);
        let mut writer = Writer {
            session: Session {
                api: Api(&cluster),
                ..self
            },
            response: Value::Null,
            warnings: Vec::new(),
        };

        let result = writer.make(change, secrets).await;
        Attempt {
            result,
            may_have_written: cluster.may_have_written(),
            warnings: writer.warnings,
        }
    }

    fn names(&self) -> MutexGuard<'_, Names> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn read(self, change: &Change) -> Result<Option<Stored>> {
        let address = &change.address;
        let data = snapshot::fetch_holder(self.api, address, &self.plan.mounts).await?;
        Ok(data.and_then(|data| Stored::from_holder(address, data, &self.names())))
    }
}

/// Sends the requests of one change.
struct Writer<'a> {
    session: Session<'a>,
    /// The data of the last response to [`Self::post`].
    response: Value,
    warnings: Vec<String>,
}

impl Writer<'_> {
    async fn post(&mut self, path: &str, body: Value) -> Result<()> {
        self.response = self
            .session
            .api
            .post(path, &body, &mut self.warnings)
            .await?;
        Ok(())
    }

    /// Returns false if the run stopped before the first write.
    async fn make(&mut self, change: &Change, secrets: &Secrets) -> Result<bool> {
        let session = self.session;
        let address = &change.address;
        let current = session.read(change).await?;
        if change.object.is_none() && current.is_none() {
            return Ok(true);
        }
        if let Some(difference) = difference(change, current.as_ref()) {
            return Err(Error::transient(format!(
                "{difference} since the plan; plan again"
            )));
        }

        if let (None, Some(current)) = (&change.object, &current) {
            return self.delete(current).await;
        }

        let mut body = change.body.clone();
        session
            .names()
            .insert_ids(address, &mut body)
            .map_err(Error::new)?;

        if let Some(role) = change
            .object
            .as_ref()
            .and_then(|alias| alias.aliased_role(&session.plan.mounts))
        {
            let id = role_id(session.api, role.clone()).await?;
            let id = id.ok_or_else(|| {
                Error::transient(format!("{role} was deleted since the plan; plan again"))
            })?;
            body.insert("name".to_owned(), id.into());
        }

        body.extend(
            secrets
                .iter()
                .map(|(field, secret)| (field.clone(), secret.as_str().into())),
        );

        if session.dispatcher.is_stopping() {
            return Ok(false);
        }
        self.write(change, current.as_ref(), body).await?;
        self.require_stored()?;

        if current.is_none() {
            self.record_id(change).await?;
        }
        Ok(true)
    }

    /// Records the accessor or ID of a new object, for the changes that refer to it.
    async fn record_id(&self, change: &Change) -> Result<()> {
        let address = &change.address;
        let returned = match address.kind() {
            Kind::Entity | Kind::Group => stored::id(address, &self.response),
            Kind::Mount(MountKind::Auth) | Kind::Issuer | Kind::MfaMethod => "",
            _ => return Ok(()),
        };

        if !returned.is_empty() {
            self.session.names().insert(address, returned);
        } else if let Some(created) = self.session.read(change).await? {
            self.session.names().insert(address, &created.id);
        }
        Ok(())
    }

    /// Fails if the server warns that its cluster version does not let it store a setting.
    fn require_stored(&self) -> Result<()> {
        let mut warnings = self.warnings.iter();

        match warnings.find(|warning| warning.contains("requires cluster version")) {
            Some(warning) => Err(Error::new(warning.clone())),
            None => Ok(()),
        }
    }

    async fn write(
        &mut self,
        change: &Change,
        current: Option<&Stored>,
        mut body: Map<String, Value>,
    ) -> Result<()> {
        let address = &change.address;
        let path = change.address.path();
        match address.kind() {
            Kind::Mount(_) => self.write_mount(change, body).await,
            Kind::EntityAlias | Kind::GroupAlias => {
                let path = alias_path(address.kind(), current.map(|alias| alias.id.as_str()));
                self.post(&path, body.into()).await
            }
            Kind::MfaMethod => match current {
                Some(current) => {
                    self.post(&join(mfa::METHODS_PATH, &current.id), body.into())
                        .await
                }
                None => {
                    body.insert("method_name".to_owned(), json!(address.name));
                    self.post(mfa::METHODS_PATH, body.into()).await
                }
            },
            Kind::Issuer => {
                let id = match current {
                    Some(current) => current.id.clone(),
                    None => {
                        let api = self.session.api;
                        new_issuer::create(api, address, &mut body, &mut self.warnings).await?
                    }
                };

                if address.name != issuer::DEFAULT {
                    body.insert("issuer_name".to_owned(), json!(address.name));
                }

                // The issuer's chain starts with itself, and it may have no name yet.
                if let Some(first) = body
                    .get_mut("manual_chain")
                    .and_then(|chain| chain.get_mut(0))
                    && *first == address.name
                {
                    *first = json!("self");
                }

                self.post(
                    &format!("{}/{}/{id}", address.mount, issuer::PARENT),
                    body.into(),
                )
                .await
            }
            Kind::Secret
                if self
                    .session
                    .plan
                    .mounts
                    .0
                    .get(&address.mount)
                    .is_some_and(|kv| kv.version == Some(2)) =>
            {
                let version = current.and_then(|secret| secret.data["current_version"].as_u64());
                let request = json!({ "data": body, "options": { "cas": version.unwrap_or(0) } });
                self.post(&format!("{}/data/{}", address.mount, address.name), request)
                    .await
            }
            _ if current.is_some() => {
                let suffix = address.r#type.resource.update_suffix.unwrap_or_default();
                self.post(&join(&path, suffix), body.into()).await
            }
            _ => {
                for (suffix, body) in creation_writes(address, body) {
                    self.post(&join(&path, suffix), body).await?;
                }
                Ok(())
            }
        }
    }

    async fn write_mount(&mut self, change: &Change, mut body: Map<String, Value>) -> Result<()> {
        let path = change.address.path();
        let lockout: Map<_, _> = LOCKOUT
            .iter()
            .filter_map(|field| body.remove_entry(field.name))
            .collect();

        if change.before.is_none() {
            let mut mount: Map<_, _> = MOUNT_ATTRIBUTES
                .iter()
                .filter_map(|field| body.remove_entry(field.name))
                .collect();
            mount.insert("config".to_owned(), std::mem::take(&mut body).into());
            self.post(&path, mount.into()).await?;
        } else if !change.changed_fields().any(|field| field.name == "options") {
            body.remove("options");
        }

        if !lockout.is_empty() {
            body.insert("user_lockout_config".to_owned(), lockout.into());
        }

        if body.is_empty() {
            Ok(())
        } else {
            self.post(&join(&path, "tune"), body.into()).await
        }
    }

    /// Returns false if the run stopped before the request.
    async fn delete(&mut self, stored: &Stored) -> Result<bool> {
        let Session { api, options, .. } = self.session;
        let address = &stored.address;
        if !options.allows_deleting(address) && prune::holds_data(api, stored).await? {
            return Err(Error::transient("received data since the plan; plan again"));
        }
        if self.session.dispatcher.is_stopping() {
            return Ok(false);
        }

        let path = match address.kind() {
            Kind::EntityAlias | Kind::GroupAlias => alias_path(address.kind(), Some(&stored.id)),
            Kind::MfaMethod => join(mfa::METHODS_PATH, &stored.id),
            _ => address.path(),
        };
        let reply = api.send(Method::Delete, &path, String::new()).await?;
        self.warnings.extend(reply.warnings);
        Ok(true)
    }
}

fn alias_path(kind: Kind, id: Option<&str>) -> String {
    let owner = if kind == Kind::EntityAlias {
        "entity"
    } else {
        "group"
    };
    match id {
        Some(id) => format!("identity/{owner}-alias/id/{id}"),
        None => format!("identity/{owner}-alias"),
    }
}

/// Describes how an object differs from what the plan saw.
fn difference(change: &Change, current: Option<&Stored>) -> Option<String> {
    let (before, current) = match (&change.before, current) {
        (None, None) => return None,
        (None, Some(_)) => return Some("was created".to_owned()),
        (Some(_), None) => return Some("was deleted".to_owned()),
        (Some(before), Some(current)) => (before, current),
    };
    if before.id != current.id || before.data["current_version"] != current.data["current_version"]
    {
        return Some("was replaced".to_owned());
    }
    let mut fields = change
        .address
        .r#type
        .readable_fields()
        .filter(|field| !change.volatile.contains(&field.name));
    let changed = fields.find(|field| differs(field, &before.values, &current.values));
    changed.map(|field| format!("{}: has changed", field.name))
}
