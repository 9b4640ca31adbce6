//! Vault's response envelope and its JSON form.

use serde::Serializer;
use serde_json::{Map, Value, json};
use tenure_proto::v1;
use zeroize::Zeroizing;

use super::{seconds, time};

/// Initial capacities for the JSON of the data, and of the other fields.
const TYPICAL_DATA_BYTES: usize = 768;
const TYPICAL_FIELDS_BYTES: usize = 256;

/// The standard body of a successful response.
#[derive(Default)]
pub(super) struct Envelope {
    pub(super) lease: Option<Lease>,
    pub(super) data: Data,
    pub(super) top_level_fields: Map<String, Value>,
    pub(super) mount_type: Option<String>,
    pub(super) auth: Value,
    /// Set if the response is wrapped, in which case the other fields are empty.
    pub(super) wrap_info: Option<v1::WrapInfo>,
    pub(super) warnings: Vec<String>,
    /// The accessor of a credential in `data`. It is sent only in a wrapped response.
    pub(super) accessor: String,
    /// Whether a list has more names. This is reported only to gRPC calls that are served through
    /// an HTTP route; HTTP clients just request the next page.
    pub(super) has_more: bool,
}

/// A lease's ID, whether it is renewable, and its TTL in seconds.
pub(super) type Lease = (String, bool, i64);

/// The `data` field of an envelope.
pub(super) enum Data {
    /// A value built by the server.
    Value(Value),
    /// JSON text that is sent unchanged, so that large numbers keep their precision.
    Text(Zeroizing<Vec<u8>>),
}

impl Default for Data {
    fn default() -> Self {
        Self::Value(Value::Null)
    }
}

impl Envelope {
    /// Returns the data as JSON text (empty if there is none), the lease, the auth object and the
    /// warnings.
    pub(super) fn into_parts(self) -> (Vec<u8>, Option<Lease>, Value, Vec<String>) {
        let data = match self.data {
            Data::Value(Value::Null) => Vec::new(),
            Data::Value(value) => value.to_string().into_bytes(),
            Data::Text(text) => text.to_vec(),
        };
        (data, self.lease, self.auth, self.warnings)
    }

    /// Parses the output of [`Self::into_json`]. Returns `None` if the JSON is not an envelope.
    pub(super) fn from_json(json: &[u8]) -> Option<Self> {
        let value = |text: &str| serde_json::from_str(text).unwrap_or(Value::Null);
        let fields = tenure_json::object(str::from_utf8(json).ok()?);
        let mut fields = fields.filter(|fields| fields.contains_key("lease_id"))?;

        let mut take = |name: &str| fields.remove(name);
        let data = match take("data") {
            Some(data) if data != "null" => Data::Text(Zeroizing::new(data.as_bytes().to_vec())),
            _ => Data::default(),
        };

        let mut take_value = |name: &str| take(name).map_or(Value::Null, value);
        let lease_id = take_value("lease_id")
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let renewable = take_value("renewable") == true;
        let seconds = take_value("lease_duration").as_i64().unwrap_or_default();
        let auth = take_value("auth");
        let warnings = serde_json::from_value(take_value("warnings")).unwrap_or_default();

        Some(Self {
            lease: Some((lease_id, renewable, seconds)),
            data,
            auth,
            warnings,
            top_level_fields: fields
                .into_iter()
                .map(|(name, raw)| (name, value(raw)))
                .collect(),
            ..Self::default()
        })
    }

    /// Serializes the envelope.
    pub(super) fn into_json(self, request_id: String) -> Vec<u8> {
        let (lease_id, renewable, seconds) = self.lease.unwrap_or_default();
        let warnings = if self.warnings.is_empty() {
            Value::Null
        } else {
            self.warnings.into()
        };
        let wrap_info = self.wrap_info.as_ref().map_or(Value::Null, wrap_info);
        let fields = [
            ("auth", self.auth),
            ("lease_duration", seconds.into()),
            ("lease_id", lease_id.into()),
            ("renewable", renewable.into()),
            ("request_id", request_id.into()),
            ("warnings", warnings),
            ("wrap_info", wrap_info),
        ];

        let mount_type = self
            .mount_type
            .map(|name| ("mount_type", Value::from(name)));
        let fields = fields.iter().chain(&mount_type);

        let is_standard =
            |name: &str| name == "data" || fields.clone().any(|(own, _)| *own == name);
        let extra = self
            .top_level_fields
            .iter()
            .map(|(name, value)| (name.as_str(), value));
        let standard = fields.clone().map(|(name, value)| (*name, value));
        let data_bytes = match &self.data {
            Data::Text(data) => data.len(),
            Data::Value(_) => TYPICAL_DATA_BYTES,
        };

        let mut text = Vec::with_capacity(TYPICAL_FIELDS_BYTES + data_bytes);
        // Serializing cannot fail: it writes to memory, and all keys are strings.
        let all = standard.chain(extra.filter(|(name, _)| !is_standard(name)));
        let _ = serde_json::Serializer::new(&mut text).collect_map(all);

        // Remove the closing brace to append the data, which may already be serialized.
        text.pop();
        text.extend_from_slice(b",\"data\":");
        match &self.data {
            Data::Value(value) => drop(serde_json::to_writer(&mut text, value)),
            Data::Text(data) => text.extend_from_slice(data),
        }
        text.push(b'}');
        text
    }
}

/// Returns the envelope's `wrap_info` object.
fn wrap_info(info: &v1::WrapInfo) -> Value {
    let mut object = json!({
        "token": info.token,
        "accessor": info.accessor,
        "ttl": seconds(info.ttl.as_ref()),
        "creation_time": time(info.creation_time.as_ref()),
        "creation_path": info.creation_path,
    });
    if !info.wrapped_accessor.is_empty() {
        object["wrapped_accessor"] = info.wrapped_accessor.as_str().into();
    }
    object
}
