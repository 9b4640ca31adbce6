//! Finds the entity to enroll by its name or by a login name, in the order of `token revoke
//! -entity`. It never chooses between several entities.

use std::{collections::BTreeMap, fmt};

use serde::Deserialize;
use serde_json::json;
use tenure_backends::{AliasName, LoginSupport};
use tenure_client::{Client, Code, Error, proto::WriteRequest};

use crate::{failure::Failure, output::escape_controls};

/// The fields of an entity's read that identify a person.
#[derive(Deserialize)]
pub(super) struct Entity {
    pub id: String,
    name: String,
    aliases: Vec<Alias>,
}

#[derive(Deserialize)]
struct Alias {
    name: String,
    /// Empty if the auth method was disabled.
    mount_path: String,
    mount_type: String,
}

impl Alias {
    fn describe(&self) -> String {
        let name = match LoginSupport::for_type(&self.mount_type).map(|logins| logins.alias_name) {
            Some(AliasName::RoleId) => "an AppRole",
            Some(AliasName::StoredUser | AliasName::External) => &self.name,
            None if matches!(self.mount_type.as_str(), "" | "token" | "ns_token") => &self.name,
            // Its name may be a credential.
            None => "a login of an unknown type",
        };

        format!("{name} at {}", self.mount_path)
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let logins: Vec<_> = self
            .aliases
            .iter()
            .filter(|alias| !alias.mount_path.is_empty())
            .map(Alias::describe)
            .collect();

        let text = if logins.is_empty() {
            format!("the entity {} (no login)", self.name)
        } else {
            format!("{} (entity {})", logins.join(", "), self.name)
        };
        formatter.write_str(&escape_controls(&text))
    }
}

/// Returns the entity with this name, or else the only one that has an alias with this name.
pub(super) async fn find(client: &Client, name: &str) -> Result<Entity, Failure> {
    let path = format!("identity/entity/name/{name}");
    match client.read(&path, &[]).await {
        Ok(response) => return parse(&response.data),
        // A login name, such as a URI, need not be a valid path.
        Err(error) if matches!(error.code(), Code::NotFound | Code::InvalidArgument) => {}
        Err(error) => return Err(Failure::call("looking up the entity", &error)),
    }

    let mut entities = with_alias(client, name).await?;
    if entities.len() > 1 {
        let choices: Vec<_> = entities
            .iter()
            .map(|entity| format!("    {}  {entity}", entity.id))
            .collect();

        return Err(Failure::rejected(format!(
            "Error: several entities have the login {name:?}. Specify one by its ID:\n\n{}",
            choices.join("\n")
        )));
    }

    entities.pop().ok_or_else(|| {
        Failure::not_found(format!(
            "Error: no entity is named {name:?}, or has that ID or login. A user gets an entity \
             at their first login, even if it fails because they are not enrolled"
        ))
    })
}

/// Looks the name up at each auth method, so that the server decides which spellings match.
async fn with_alias(client: &Client, name: &str) -> Result<Vec<Entity>, Failure> {
    let mounts = client.list_auth_methods().await;
    let mut entities = BTreeMap::new();

    for mount in mounts.map_err(|error| lookup_failure(name, &error))? {
        let data = json!({"alias_name": name, "alias_mount_accessor": mount.accessor});
        let request = WriteRequest {
            path: "identity/lookup/entity".to_owned(),
            data: data.to_string().into_bytes(),
            request_id: String::new(),
        };

        let response = client.write(request).await;
        let response = response.map_err(|error| lookup_failure(name, &error))?;
        if !response.data.is_empty() {
            let entity = parse(&response.data)?;
            entities.insert(entity.id.clone(), entity);
        }
    }

    Ok(entities.into_values().collect())
}

fn lookup_failure(name: &str, error: &Error) -> Failure {
    Failure::call("looking up the login", error).with_note(&format!(
        "No entity is named {name:?}. Finding one by its login needs read on sys/auth and update \
         on identity/lookup/entity."
    ))
}

fn parse(data: &[u8]) -> Result<Entity, Failure> {
    serde_json::from_slice(data)
        .map_err(|error| Failure::local(format!("Error decoding the entity: {error}")))
}
