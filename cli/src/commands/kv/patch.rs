//! `tenure kv patch`.

use clap::{Args, ValueEnum};

use super::{
    super::common::Context,
    get,
    location::{SecretLocation, print_write_response, version_body},
    put::PutArgs,
};
use crate::{
    data_input::{self, Fields},
    failure::Failure,
};

/// Flags of `tenure kv patch`.
#[derive(Args, Clone, Debug)]
#[command(mut_arg("data", |data| data.required(false).required_unless_present("remove_data")))]
pub(crate) struct PatchArgs {
    /// How to apply the update
    #[arg(long, value_enum, value_name = "METHOD", default_value_t = PatchMethod::Patch)]
    pub(super) method: PatchMethod,

    /// Field to remove; may be repeated
    #[arg(long, value_name = "KEY")]
    remove_data: Vec<String>,

    #[command(flatten)]
    pub(super) put: PutArgs,
}

impl PatchArgs {
    /// Returns the fields to change. Those to remove are null.
    pub(super) async fn updates(&self) -> Result<Fields, Failure> {
        let mut updates = data_input::secret_fields(&self.put.data).await?;

        for key in &self.remove_data {
            let replaced = updates.insert(key.clone(), "null".to_owned());
            if replaced.is_some_and(|value| value != "null") {
                return Err(Failure::local(format!(
                    "Error: the field {key:?} has a new value, and is also in -remove-data"
                )));
            }
        }

        Ok(updates)
    }
}

/// The ways to update part of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum PatchMethod {
    /// Send a JSON merge patch. Requires the patch capability
    Patch,
    /// Read the secret, replace top-level fields, and write it with check-and-set. Requires the
    /// read and update capabilities
    Rw,
}

pub(super) async fn run(args: PatchArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let updates = args.updates().await?;
    let PatchArgs { method, put, .. } = args;
    let location = put.path.resolve(context).await?;
    location.require_versioned()?;
    let (data, warnings) = match method {
        PatchMethod::Patch => {
            let body = version_body(&data_input::object(&updates), put.cas);
            let response = location.patch("data", &body).await?;
            (response.data, response.warnings)
        }
        PatchMethod::Rw => {
            let body = read_and_merge(&location, updates, put.cas).await?;
            let response = location.write("data", &body).await?;
            (response.data, response.warnings)
        }
    };
    print_write_response(&put.path, &location, &data, warnings, context)
}

/// Returns the body of a write that applies `updates` to version `cas`, or to the latest version.
/// Its check-and-set option makes the server reject it if that version is no longer current.
async fn read_and_merge(
    location: &SecretLocation,
    updates: Fields,
    cas: Option<u64>,
) -> Result<String, Failure> {
    let response = get::read(&location.without_wrapping(), cas.unwrap_or(0)).await?;
    if response.deleted {
        return Err(Failure::not_found(
            "Error: cannot patch a deleted or destroyed version",
        ));
    }
    let current = get::parse_secret_version(&response.data)?;
    let mut fields = data_input::parse_object(current.data)
        .ok_or_else(|| Failure::local("Error: the secret is not a JSON object"))?;
    for (name, value) in updates {
        // As in a merge patch, null removes a field.
        match value.as_str() {
            "null" => fields.remove(&name),
            _ => fields.insert(name, value),
        };
    }
    let cas = cas.unwrap_or(current.metadata.version);
    Ok(version_body(&data_input::object(&fields), Some(cas)))
}
