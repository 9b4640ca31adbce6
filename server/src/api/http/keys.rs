//! HTTP routes for rekeying. The older `sys/rekey…` paths return bare JSON. `sys/rotate/root/…` and
//! `sys/rotate/recovery/…`, which OpenBao's CLI calls, use the envelope.

use base64::{Engine, engine::general_purpose::STANDARD};
use http::StatusCode;
use serde_json::{Map, Value, json};
use tenure_backends::unsupported::Unsupported;
use tenure_proto::v1::{self, RekeyTarget};

use super::{
    HttpCall,
    body::{Fields, Input, base64},
    reply::Reply,
    route::{Route, delete, read, write},
    unsupported,
};
use crate::error::Error;

/// The start of an ASCII-armored PGP key.
const ARMOR: &str = "-----BEGIN ";

/// Returns the routes of a rekey action, for the root and the recovery key, under the current and
/// the older paths.
macro_rules! shares {
    ($verb:ident, $action:literal) => {
        [
            $verb(concat!("/v1/sys/rotate/root/", $action)),
            $verb(concat!("/v1/sys/rotate/recovery/", $action)),
            $verb(concat!("/v1/sys/rekey/", $action)),
            $verb(concat!("/v1/sys/rekey-recovery-key/", $action)),
        ]
    };
}

/// Returns the rekey target that the route selects.
fn target(input: &Input) -> i32 {
    if input.pattern.contains("recovery") {
        RekeyTarget::Recovery.into()
    } else {
        RekeyTarget::Root.into()
    }
}

/// Formats a response with or without the envelope, depending on the route.
pub fn route_reply(fields: Value, input: &Input) -> Reply {
    let enveloped_prefixes = ["/v1/sys/rotate/", "/v1/sys/generate-root-token/"];
    match fields {
        Value::Object(fields)
            if enveloped_prefixes
                .iter()
                .any(|path| input.pattern.starts_with(path)) =>
        {
            Reply::data_and_fields(fields)
        }
        fields => Reply::bare(StatusCode::OK, fields),
    }
}

/// Takes the `key` field, a key share in hex or base64.
pub fn take_share(fields: &mut Fields) -> Result<Vec<u8>, Error> {
    let key = fields.identifier("key")?;
    if key.is_empty() {
        return Err(Error::invalid_argument("key: is required"));
    }
    let share = hex::decode(&key).ok();
    share
        .or_else(|| base64(&key))
        .ok_or_else(|| Error::invalid_argument("key: must be hex or base64"))
}

/// Takes a list of OpenPGP public keys. Each entry is an armored key, or comma-separated keys in
/// base64.
pub fn take_pgp_keys(fields: &mut Fields, name: &'static str) -> Result<Vec<Vec<u8>>, Error> {
    let entries = fields.string_list(name)?;
    let keys = entries.iter().flat_map(|text| {
        let armored = text.trim_start().starts_with(ARMOR);
        text.split(move |c| c == ',' && !armored)
    });
    keys.map(|key| decode_pgp_key(key, name)).collect()
}

/// Takes one OpenPGP public key, which is empty if the field is absent.
pub fn take_pgp_key(fields: &mut Fields, name: &'static str) -> Result<Vec<u8>, Error> {
    let key = fields.text(name)?;
    match key.is_empty() {
        true => Ok(Vec::new()),
        false => decode_pgp_key(&key, name),
    }
}

fn decode_pgp_key(text: &str, name: &str) -> Result<Vec<u8>, Error> {
    let text = text.trim();
    if text.starts_with(ARMOR) {
        return Ok(text.as_bytes().to_vec());
    }
    let key = base64(text).filter(|key| !key.is_empty());
    key.ok_or_else(|| {
        let message = format!("{name}: a PGP key must be base64-encoded or ASCII-armored");
        Error::invalid_argument(message)
    })
}

/// Takes the nonce from the body, or else from the query.
pub fn take_nonce(input: &mut Input) -> Result<String, Error> {
    let nonce = input.fields.identifier("nonce")?;
    Ok(match input.query.get("nonce") {
        Some(from_query) if nonce.is_empty() => from_query.to_owned(),
        _ => nonce,
    })
}

fn rekey_fields(status: Option<v1::RekeyStatus>) -> Value {
    let status = status.unwrap_or_default();
    json!({
        "started": status.started,
        "nonce": status.nonce,
        "t": status.threshold,
        "n": status.shares,
        "progress": status.progress,
        "required": status.required,
        "pgp_fingerprints": fingerprints(&status),
        "backup": status.backup,
        "verification_required": status.verification_required,
        "verification_nonce": status.verification_nonce,
    })
}

/// Returns the PGP fingerprints, or `None` if the shares are not encrypted.
fn fingerprints(status: &v1::RekeyStatus) -> Option<&[String]> {
    let fingerprints = status.pgp_fingerprints.as_slice();
    (!fingerprints.is_empty()).then_some(fingerprints)
}

fn verification_fields(status: Option<v1::RekeyVerificationStatus>) -> Value {
    let status = status.unwrap_or_default();
    json!({
        "started": status.started,
        "nonce": status.nonce,
        "t": status.threshold,
        "n": status.shares,
        "progress": status.progress,
    })
}

impl HttpCall for v1::StartRekeyRequest {
    const ROUTES: &'static [Route] = &shares!(write, "init");
    const UNSUPPORTED: &'static [Unsupported] = unsupported::START_REKEY;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let target = target(input);
        let fields = &mut input.fields;
        let shares = fields.count("secret_shares")?.unwrap_or(0);
        let threshold = fields.count("secret_threshold")?.unwrap_or(0);
        if fields
            .count("stored_shares")?
            .is_some_and(|count| count > 1)
        {
            let message =
                "stored_shares: must be 0 or 1, because the seal provider stores a single key";
            return Err(Error::invalid_argument(message));
        }
        Ok(Self {
            target,
            shares,
            threshold,
            require_verification: fields.flag("require_verification")?.unwrap_or(false),
            pgp_keys: take_pgp_keys(fields, "pgp_keys")?,
            backup: fields.flag("backup")?.unwrap_or(false),
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        route_reply(rekey_fields(response.status), input)
    }
}

impl HttpCall for v1::GetRekeyRequest {
    const ROUTES: &'static [Route] = &shares!(read, "init");

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        route_reply(rekey_fields(response.status), input)
    }
}

impl HttpCall for v1::UpdateRekeyRequest {
    const ROUTES: &'static [Route] = &shares!(write, "update");

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
            nonce: take_nonce(input)?,
            share: take_share(&mut input.fields)?,
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        if !response.complete {
            return route_reply(rekey_fields(response.status), input);
        }
        let status = response.status.unwrap_or_default();
        let hex: Vec<String> = response.shares.iter().map(hex::encode).collect();
        let base64: Vec<String> = response.shares.iter().map(|s| STANDARD.encode(s)).collect();
        let mut fields = json!({
            "nonce": status.nonce,
            "complete": true,
            "keys": hex,
            "keys_base64": base64,
            "pgp_fingerprints": fingerprints(&status),
            "backup": status.backup,
            "verification_required": status.verification_required,
            "verification_nonce": status.verification_nonce,
        });
        if response.in_doubt {
            fields["in_doubt"] = true.into();
        }
        route_reply(fields, input)
    }
}

impl HttpCall for v1::CancelRekeyRequest {
    const ROUTES: &'static [Route] = &shares!(delete, "init");

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
            nonce: take_nonce(input)?,
        })
    }
}

impl HttpCall for v1::GetRekeyVerificationRequest {
    const ROUTES: &'static [Route] = &shares!(read, "verify");

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        route_reply(verification_fields(response.status), input)
    }
}

impl HttpCall for v1::VerifyRekeyRequest {
    const ROUTES: &'static [Route] = &shares!(write, "verify");

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
            nonce: take_nonce(input)?,
            share: take_share(&mut input.fields)?,
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        if !response.complete {
            return route_reply(verification_fields(response.status), input);
        }
        let nonce = response.status.unwrap_or_default().nonce;
        route_reply(json!({ "nonce": nonce, "complete": true }), input)
    }
}

impl HttpCall for v1::ResetRekeyVerificationRequest {
    const ROUTES: &'static [Route] = &shares!(delete, "verify");

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
            nonce: take_nonce(input)?,
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        route_reply(verification_fields(response.status), input)
    }
}

impl HttpCall for v1::GetRekeyBackupRequest {
    const ROUTES: &'static [Route] = &[
        read("/v1/sys/rotate/root/backup"),
        read("/v1/sys/rotate/recovery/backup"),
        read("/v1/sys/rekey/backup"),
        read("/v1/sys/rekey/recovery-key-backup"),
    ];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
        })
    }

    /// Groups the shares by fingerprint, because one person may hold several.
    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let (mut hex, mut base64) = (Map::new(), Map::new());
        let add = |to: &mut Map<String, Value>, fingerprint: &str, text: String| {
            let shares = to.entry(fingerprint).or_insert_with(|| json!([]));
            if let Value::Array(shares) = shares {
                shares.push(text.into());
            }
        };
        for share in &response.shares {
            add(
                &mut hex,
                &share.pgp_fingerprint,
                hex::encode(&share.message),
            );
            add(
                &mut base64,
                &share.pgp_fingerprint,
                STANDARD.encode(&share.message),
            );
        }
        let fields = json!({ "nonce": response.nonce, "keys": hex, "keys_base64": base64 });
        route_reply(fields, input)
    }
}

impl HttpCall for v1::DeleteRekeyBackupRequest {
    const ROUTES: &'static [Route] = &[
        delete("/v1/sys/rotate/root/backup"),
        delete("/v1/sys/rotate/recovery/backup"),
        delete("/v1/sys/rekey/backup"),
        delete("/v1/sys/rekey/recovery-key-backup"),
    ];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
        })
    }
}
