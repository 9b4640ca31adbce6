//! `KvService`: the endpoints of the kv engine, whose paths depend on the mount's version.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Map, Value, json};
use tenure_backends::json::read_parameters;
use tenure_core::{
    mount::mount_for_path,
    token::Context,
    types::{
        Path, TtlRequest,
        limits::{JSON_DEPTH_MAX, JSON_VALUES_MAX},
    },
};
use tenure_proto::v1;
use tokio::time::Instant;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::{
    GenericCall, TypedCall,
    json::{RequestData, ResponseData, malformed},
    required,
};
use crate::{
    error::Error,
    operations::convert::duration,
    pipeline::{AnyCall, CallResponse, ExpectedMount, RequestedNamespace},
    reason,
    state::State,
};

const DEFAULT_MOUNT: &str = "secret";
/// How long [`version`] waits for a current state before it relies on this node's.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// The version of a kv mount.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    One = 1,
    Two = 2,
}

impl Version {
    /// Returns version 2 if the request needs it. The pipeline then rejects a version 1 mount.
    fn or_two_if(self, is_needed: bool) -> Self {
        if is_needed { Self::Two } else { self }
    }
}

/// Returns the version to translate a call for. The pipeline checks it against the state that it
/// plans the call on, and reports any problem with the mount or with this node.
pub(super) async fn version(
    state: &State,
    namespace: &RequestedNamespace,
    mount: &str,
    deadline: Instant,
) -> Version {
    let Ok(mount) = Path::parse_logical(mount) else {
        return Version::Two;
    };
    // A mount is never downgraded, but a standby may not have applied its creation or upgrade yet.
    let mut version = stored_version(state, namespace, &mount, false, deadline).await;
    if version != Some(2) {
        let deadline = deadline.min(Instant::now() + CONFIRM_TIMEOUT);
        version = stored_version(state, namespace, &mount, true, deadline)
            .await
            .or(version);
    }
    if version == Some(1) {
        Version::One
    } else {
        Version::Two
    }
}

async fn stored_version(
    state: &State,
    requested: &RequestedNamespace,
    mount: &Path,
    confirm: bool,
    deadline: Instant,
) -> Option<u32> {
    state.check_serving().ok()?;
    let pinned = state.pin(confirm, deadline).await.ok()?;

    let find = |root: Context<'_>| {
        let (namespace, local) = requested.locate(root, mount.as_str())?;
        let local = Path::parse_logical(local).ok()?;
        let mount = root
            .in_namespace(&namespace, |context| mount_for_path(context, &local))
            .ok()??;
        (mount.backend == "kv").then(|| mount.version())
    };
    state.read(&pinned, |root| Ok(find(root))).ok()?
}

/// A secret or a directory in a kv mount.
struct Location<'a> {
    mount: &'a str,
    path: &'a str,
    version: Version,
}

impl<'a> Location<'a> {
    fn directory(mount: &'a str, path: &'a str, version: Version) -> Self {
        Self {
            mount,
            path,
            version,
        }
    }

    fn secret(mount: &'a str, path: &'a str, version: Version) -> Result<Self, Error> {
        match path {
            "" => Err(required("path")),
            path => Ok(Self::directory(mount, path, version)),
        }
    }

    /// Returns the logical path. Only version 2 has endpoints.
    fn path(&self, endpoint: &str) -> String {
        match self.version {
            Version::One => format!("{}/{}", self.mount, self.path),
            Version::Two => format!("{}/{endpoint}/{}", self.mount, self.path),
        }
    }

    fn call(&self, call: impl AnyCall + 'static) -> GenericCall {
        GenericCall {
            call: Box::new(call),
            mount: Some(ExpectedMount {
                path: self.mount.to_owned(),
                backend: "kv".to_owned(),
                version: Some(self.version as u32),
            }),
        }
    }

    fn read(&self, endpoint: &str, data: RequestData) -> GenericCall {
        self.call(v1::ReadRequest {
            path: self.path(endpoint),
            data: data.encode(),
            request_id: String::new(),
        })
    }

    fn write(&self, endpoint: &str, data: Vec<u8>, request_id: &str) -> GenericCall {
        self.call(v1::WriteRequest {
            path: self.path(endpoint),
            data,
            request_id: request_id.to_owned(),
        })
    }

    fn write_versions(&self, endpoint: &str, versions: &[u64], request_id: &str) -> GenericCall {
        let data = RequestData::default().with("versions", versions);
        self.write(endpoint, data.encode(), request_id)
    }

    fn delete(&self, endpoint: &str, request_id: &str) -> GenericCall {
        self.call(v1::DeleteRequest {
            path: self.path(endpoint),
            request_id: request_id.to_owned(),
        })
    }
}

/// Returns the JSON object that a put or a patch sends, from whichever form the request uses.
fn secret_json(
    json: &str,
    data: &BTreeMap<String, String>,
    remove: &[String],
) -> Result<String, Error> {
    let has_fields = !data.is_empty() || !remove.is_empty();
    match (json, has_fields) {
        ("", false) => return Err(Error::invalid_argument("either data or json is required")),
        ("", true) => {}
        (_, true) => {
            return Err(Error::invalid_argument(
                "json: cannot be combined with data or remove",
            ));
        }
        // The text is embedded in the request's object, so it must be exactly one value.
        (json, false) if read_parameters(json).is_some() => return Ok(json.to_owned()),
        (_, false) => {
            return Err(Error::invalid_argument(format!(
                "json: must be a valid JSON object of at most {JSON_DEPTH_MAX} levels and {JSON_VALUES_MAX} values"
            )));
        }
    }

    if remove.iter().any(|name| data.contains_key(name)) {
        return Err(Error::invalid_argument(
            "remove: names a field that data sets",
        ));
    }

    let set = data
        .iter()
        .map(|(name, value)| (name.clone(), json!(value)));
    let removed = remove.iter().map(|name| (name.clone(), Value::Null));
    Ok(Value::Object(set.chain(removed).collect::<Map<_, _>>()).to_string())
}

/// Returns the data of a version 2 write.
fn versioned_write(secret: &str, cas: Option<u64>) -> Vec<u8> {
    let options = cas.map_or_else(String::new, |cas| format!(r#","options":{{"cas":{cas}}}"#));
    [r#"{"data":"#, secret, &options, "}"].concat().into_bytes()
}

/// Returns the warnings of a call that was a `Delete` or a `Write`.
fn removal_warnings(response: CallResponse, is_delete: bool) -> Result<Vec<String>, Error> {
    let warnings = if is_delete {
        response.into_message::<v1::DeleteResponse>()?.warnings
    } else {
        response.into_message::<v1::WriteResponse>()?.warnings
    };
    Ok(warnings)
}

impl TypedCall for v1::GetSecretRequest {
    const NEEDS_KV_VERSION: bool = true;

    default_mount!(DEFAULT_MOUNT);

    fn translate(&self, kv_version: Version) -> Result<GenericCall, Error> {
        let kv_version = kv_version.or_two_if(self.version > 0);
        let data = RequestData::default().optional("version", self.version);
        Ok(Location::secret(self.mount(), &self.path, kv_version)?.read("data", data))
    }

    fn respond(&self, response: CallResponse, kv_version: Version) -> Result<Self::Answer, Error> {
        let response: v1::ReadResponse = response.into_message()?;
        if response.deleted {
            let message = "this version of the secret is deleted or destroyed";
            let error = Error::new(Code::NotFound, reason::SECRET_NOT_FOUND, message);
            return Err(error.naming(&format!("{}/{}", self.mount(), self.path)));
        }

        let fields = ResponseData::parse(&response.data)?;
        let secret = match kv_version.or_two_if(self.version > 0) {
            Version::One => v1::KvSecret {
                data: fields.into_strings(),
                json: String::from_utf8(response.data).map_err(|_| malformed("data"))?,
                ..v1::KvSecret::default()
            },
            Version::Two => {
                let metadata = fields.object("metadata")?;
                v1::KvSecret {
                    data: fields.object("data")?.into_strings(),
                    json: fields
                        .raw("data")
                        .ok_or_else(|| malformed("data"))?
                        .to_owned(),
                    version: metadata.value("version")?,
                    create_time: metadata.time("created_time")?,
                    delete_time: metadata.time("deletion_time")?,
                    custom_metadata: metadata.object("custom_metadata")?.into_strings(),
                }
            }
        };

        Ok(v1::GetSecretResponse {
            secret: Some(secret),
            warnings: response.warnings,
        })
    }
}

impl TypedCall for v1::PutSecretRequest {
    const NEEDS_KV_VERSION: bool = true;

    default_mount!(DEFAULT_MOUNT);

    fn translate(&self, kv_version: Version) -> Result<GenericCall, Error> {
        let kv_version = kv_version.or_two_if(self.cas.is_some());
        let location = Location::secret(self.mount(), &self.path, kv_version)?;
        let secret = secret_json(&self.json, &self.data, &[])?;
        let data = match kv_version {
            Version::One => secret.into_bytes(),
            Version::Two => versioned_write(&secret, self.cas),
        };
        Ok(location.write("data", data, &self.request_id))
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let response: v1::WriteResponse = response.into_message()?;
        let data = ResponseData::parse(&response.data)?;
        Ok(v1::PutSecretResponse {
            version: data.value("version")?,
            create_time: data.time("created_time")?,
            warnings: response.warnings,
        })
    }
}

impl TypedCall for v1::PatchSecretRequest {
    default_mount!(DEFAULT_MOUNT);

    fn translate(&self, _: Version) -> Result<GenericCall, Error> {
        let location = Location::secret(self.mount(), &self.path, Version::Two)?;
        let patch = secret_json(&self.json, &self.data, &self.remove)?;
        Ok(location.call(v1::PatchRequest {
            path: location.path("data"),
            data: versioned_write(&patch, self.cas),
            request_id: self.request_id.clone(),
        }))
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let response: v1::PatchResponse = response.into_message()?;
        let data = ResponseData::parse(&response.data)?;
        Ok(v1::PatchSecretResponse {
            version: data.value("version")?,
            create_time: data.time("created_time")?,
            warnings: response.warnings,
        })
    }
}

impl TypedCall for v1::ListSecretsRequest {
    const NEEDS_KV_VERSION: bool = true;

    default_mount!(DEFAULT_MOUNT);

    fn translate(&self, kv_version: Version) -> Result<GenericCall, Error> {
        let location = Location::directory(self.mount(), &self.path, kv_version);
        let path = location.path("metadata");
        let page_size = self.page_size;
        let page_token = self.page_token.clone();
        let call = if self.recursive {
            location.call(v1::ScanRequest {
                path,
                page_size,
                page_token,
            })
        } else {
            location.call(v1::ListRequest {
                path,
                page_size,
                page_token,
            })
        };
        Ok(call)
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let (keys, next_page_token, warnings) = if self.recursive {
            let page: v1::ScanResponse = response.into_message()?;
            (page.keys, page.next_page_token, page.warnings)
        } else {
            let page: v1::ListResponse = response.into_message()?;
            (page.keys, page.next_page_token, page.warnings)
        };
        Ok(v1::ListSecretsResponse {
            keys,
            next_page_token,
            warnings,
        })
    }

    fn recover(error: &Status) -> Option<Self::Answer> {
        let is_empty = error.get_details_error_info()?.reason == reason::SECRET_NOT_FOUND;
        is_empty.then(v1::ListSecretsResponse::default)
    }
}

impl TypedCall for v1::DeleteSecretRequest {
    const NEEDS_KV_VERSION: bool = true;

    default_mount!(DEFAULT_MOUNT);

    fn translate(&self, kv_version: Version) -> Result<GenericCall, Error> {
        let kv_version = kv_version.or_two_if(!self.versions.is_empty());
        let location = Location::secret(self.mount(), &self.path, kv_version)?;
        let call = if self.versions.is_empty() {
            location.delete("data", &self.request_id)
        } else {
            location.write_versions("delete", &self.versions, &self.request_id)
        };
        Ok(call)
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let warnings = removal_warnings(response, self.versions.is_empty())?;
        Ok(v1::DeleteSecretResponse { warnings })
    }
}

impl TypedCall for v1::UndeleteSecretRequest {
    default_mount!(DEFAULT_MOUNT);

    fn translate(&self, _: Version) -> Result<GenericCall, Error> {
        let location = Location::secret(self.mount(), &self.path, Version::Two)?;
        Ok(location.write_versions("undelete", &self.versions, &self.request_id))
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let warnings = response.into_message::<v1::WriteResponse>()?.warnings;
        Ok(v1::UndeleteSecretResponse { warnings })
    }
}

impl TypedCall for v1::DestroySecretRequest {
    default_mount!(DEFAULT_MOUNT);

    fn translate(&self, _: Version) -> Result<GenericCall, Error> {
        let location = Location::secret(self.mount(), &self.path, Version::Two)?;
        match (self.all_versions, self.versions.is_empty()) {
            (true, true) => Ok(location.delete("metadata", &self.request_id)),
            (false, false) => {
                Ok(location.write_versions("destroy", &self.versions, &self.request_id))
            }
            _ => Err(Error::invalid_argument(
                "exactly one of versions and all_versions is required",
            )),
        }
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let warnings = removal_warnings(response, self.all_versions)?;
        Ok(v1::DestroySecretResponse { warnings })
    }
}

impl TypedCall for v1::GetSecretMetadataRequest {
    default_mount!(DEFAULT_MOUNT);

    fn translate(&self, _: Version) -> Result<GenericCall, Error> {
        let location = Location::secret(self.mount(), &self.path, Version::Two)?;
        Ok(location.read("metadata", RequestData::default()))
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let response: v1::ReadResponse = response.into_message()?;
        let data = ResponseData::parse(&response.data)?;
        let delete_after = data.text("delete_version_after")?.parse::<TtlRequest>();
        let delete_after = delete_after.map_err(|_| malformed("delete_version_after"))?;
        Ok(v1::GetSecretMetadataResponse {
            current_version: data.value("current_version")?,
            versions: versions(&data.object("versions")?)?,
            create_time: data.time("created_time")?,
            update_time: data.time("updated_time")?,
            custom_metadata: data.object("custom_metadata")?.into_strings(),
            max_versions: data.value("max_versions")?,
            cas_required: data.value("cas_required")?,
            delete_version_after: delete_after.requested().map(duration),
            warnings: response.warnings,
        })
    }
}

/// Converts the object that has a field for each version, and sorts the versions.
fn versions(by_number: &ResponseData<'_>) -> Result<Vec<v1::KvVersionInfo>, Error> {
    let mut versions = Vec::new();
    for number in by_number.names() {
        let version = by_number.object(number)?;
        versions.push(v1::KvVersionInfo {
            version: number.parse().map_err(|_| malformed("versions"))?,
            create_time: version.time("created_time")?,
            delete_time: version.time("deletion_time")?,
            destroyed: version.value("destroyed")?,
        });
    }
    versions.sort_by_key(|version| version.version);
    Ok(versions)
}
