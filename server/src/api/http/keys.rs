//! HTTP routes for rekeying. The older `sys/rekey…` paths return bare JSON. `sys/rotate/root/…` and
//! `sys/rotate/recovery/…`, which OpenBao's CLI calls, use the envelope.

use base64::{Engine, engine::general_purpose::STANDARD};
use http::StatusCode;
use serde_json::{Map, Value, json};
use tenure_backends::{
    fields::{Field, FieldKind::Bool},
    unsupported::Unsupported,
};
use tenure_proto::v1::{self, RekeyTarget};

use super::{
    HttpCall,
    body::Input,
    key_fields::{self, NONCE, PGP_KEYS, SECRET_SHARES, SECRET_THRESHOLD, STORED_SHARES},
    mounts::object_reply,
    reply::Reply,
    route::{Route, delete, read, write},
    unsupported,
};
use crate::error::Error;

const REQUIRE_VERIFICATION: Field = Field::new(
    "require_verification",
    Bool,
    "Require the new shares to be verified before they take effect.",
);
const BACKUP: Field = Field::new(
    "backup",
    Bool,
    "Store the encrypted shares in the cluster. Requires `pgp_keys`.",
);
const GO_BACKUP: Field = Field::new(
    "Backup",
    Bool,
    "Like `backup`, as the CLIs of Vault and OpenBao spell it. Without `pgp_keys`, it is ignored with \
     a warning.",
);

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

const fn write_returning_shares(pattern: &'static str) -> Route {
    write(pattern).with_shown_once(&["keys", "keys_base64"])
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
    let enveloped_prefixes = [
        "/v1/sys/rotate/",
        "/v1/sys/generate-root-token/",
        "/v1/sys/recovery-unseal",
    ];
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
    const FIELDS: &'static [Field] = &[
        SECRET_SHARES,
        SECRET_THRESHOLD,
        STORED_SHARES,
        PGP_KEYS,
        BACKUP,
        GO_BACKUP,
        REQUIRE_VERIFICATION,
    ];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::START_REKEY;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let fields = &input.fields;
        key_fields::check_stored_shares(fields)?;

        let pgp_keys = key_fields::pgp_keys(fields, &PGP_KEYS)?;
        // Programs send `Backup` without PGP keys, so it never causes an error.
        let has_go_backup = !pgp_keys.is_empty() && fields.flag(&GO_BACKUP).unwrap_or(false);

        Ok(Self {
            target: target(input),
            shares: fields.count(&SECRET_SHARES)?.unwrap_or(0),
            threshold: fields.count(&SECRET_THRESHOLD)?.unwrap_or(0),
            require_verification: fields.flag(&REQUIRE_VERIFICATION)?,
            pgp_keys,
            backup: fields.flag(&BACKUP)? || has_go_backup,
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let has_backup = response.status.as_ref().is_some_and(|status| status.backup);
        let mut reply = route_reply(rekey_fields(response.status), input);

        if !has_backup && input.fields.flag(&GO_BACKUP).unwrap_or(true) {
            let warning = "This rekey stores no backup, because Backup must be true and requires \
                           pgp_keys.";
            // The CLIs do not print the warnings of this route.
            tracing::warn!("{warning}");
            reply.warn(warning.to_owned());
        }
        reply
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
    const ROUTES: &'static [Route] = &shares!(write_returning_shares, "update");
    const FIELDS: &'static [Field] = key_fields::SUBMISSION;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
            nonce: key_fields::nonce(input)?,
            share: key_fields::share(&input.fields)?,
            prepare: false,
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
    const FIELDS: &'static [Field] = &[NONCE];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
            nonce: key_fields::nonce(input)?,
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
    const FIELDS: &'static [Field] = key_fields::SUBMISSION;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
            nonce: key_fields::nonce(input)?,
            share: key_fields::share(&input.fields)?,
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
    const FIELDS: &'static [Field] = &[NONCE];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            target: target(input),
            nonce: key_fields::nonce(input)?,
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
    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let mut hex = Map::new();
        let mut base64 = Map::new();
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

        // Vault's CLI reads the backup from `data`, also on the older paths.
        object_reply(json!({ "nonce": response.nonce, "keys": hex, "keys_base64": base64 }))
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
