//! Signs certificates, for a caller's public key or for a new key pair.

use std::{cell::Cell, collections::BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};
use ssh_key::{
    Algorithm as SshAlgorithm, HashAlg, Mpint, Signature,
    certificate::{Builder, CertType},
    encoding::Encode,
    public::KeyData,
};
use tenure_core::{random, request_error::RequestError, types::Ttl};

use super::{
    ca::Ca,
    key_lengths::{self, KeyShape},
    keys::{self, NOT_ENCODED},
    options::{self, Options},
    principals,
    role::Role,
};
use crate::{
    Content,
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    join::joined,
    request::Request,
    x509::private_key::KeyPair,
    x509::{
        asn1,
        public_key::{Algorithm, Hash, KeyKind},
    },
};

const PUBLIC_KEY: Field = Field::new(
    "public_key",
    FieldKind::Text,
    "The public key to sign, as in a `.pub` file.",
)
.holds(Content::KeyFile)
.required();
const KEY_TYPE: Field = keys::KEY_TYPE.default(r#""rsa""#);
const CERT_TYPE: Field = Field::new(
    "cert_type",
    FieldKind::Choice(&["user", "host"]),
    "Type of certificate.",
)
.default(r#""user""#);
const KEY_ID: Field = Field::new(
    "key_id",
    FieldKind::Text,
    "The ID that hosts log, instead of the role's format. Needs `allow_user_key_ids`.",
);
const TTL: Field = Field::new(
    "ttl",
    FieldKind::Duration,
    "Lifetime of the certificate. It must not exceed the role's maximum.",
);
const CERTIFICATE_FIELDS: &[Field] = &[
    CERT_TYPE,
    principals::FIELD,
    TTL,
    KEY_ID,
    options::CRITICAL_OPTIONS,
    options::EXTENSIONS,
];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        fields: joined!(Field, &[&[PUBLIC_KEY], CERTIFICATE_FIELDS]),
        runs_on_standby: true,
        ..Endpoint::new(Verb::Write, "sign/{role}", sign, "Sign a public key.")
    },
    Endpoint {
        fields: joined!(Field, &[&[KEY_TYPE, keys::KEY_BITS], CERTIFICATE_FIELDS]),
        runs_on_standby: true,
        ..Endpoint::new(
            Verb::Write,
            "issue/{role}",
            issue,
            "Generate a key pair and sign it. The private key is not stored.",
        )
        .with_shown_once(&["private_key"])
    },
];

fn sign(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let key = keys::parse_public(&PUBLIC_KEY, &request.text(&PUBLIC_KEY)?.unwrap_or_default())?;
    let draft = Draft::new(request, KeyShape::from(&key))?;
    let data = draft.sign(request, key)?;
    Ok(draft.into_reply(&data))
}

fn issue(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let kind = keys::requested_kind(request, &KEY_TYPE)?;
    let draft = Draft::new(request, kind.into())?;
    let pair = KeyPair::generate_leaf(request, kind)?;
    let mut data = draft.sign(request, keys::public_data(&pair)?)?;
    data["private_key"] = json!(*keys::format_private(&pair).ok_or(NOT_ENCODED)?);
    data["private_key_type"] = json!(request.value_or_default::<String>(&KEY_TYPE)?);
    Ok(draft.into_reply(&data))
}

/// The contents of a certificate that the role allows, apart from its key.
struct Draft {
    role: Role,
    ca: Ca,
    hash: Hash,
    cert_type: CertType,
    principals: BTreeSet<String>,
    /// The ID that the caller chose, or else empty.
    key_id: String,
    ttl: u64,
    critical_options: Options,
    extensions: Options,
    warnings: Vec<String>,
}

impl Draft {
    /// Validates the request. This comes before any slow work.
    fn new(request: &Request<'_>, key: KeyShape) -> Result<Self, RequestError> {
        let role: Role = request
            .get(request.segment("role"))?
            .ok_or_else(|| RequestError::invalid("unknown role"))?;
        key_lengths::check(&role.allowed_user_key_lengths, key)?;

        let cert_type = match request.value_or_default::<String>(&CERT_TYPE)?.as_str() {
            "user" if role.allow_user_certificates => CertType::User,
            "host" if role.allow_host_certificates => CertType::Host,
            name => {
                let problem = format!("the role does not allow {name} certificates");
                return Err(RequestError::argument(CERT_TYPE.name, problem));
            }
        };

        let key_id = request.text(&KEY_ID)?.unwrap_or_default();
        if !key_id.is_empty() && !role.allow_user_key_ids {
            let problem = "cannot be set, because the role's allow_user_key_ids is false";
            return Err(RequestError::argument(KEY_ID.name, problem));
        }
        if key_id.contains(char::is_control) {
            let problem = "must not contain control characters";
            return Err(RequestError::argument(KEY_ID.name, problem));
        }

        let identity = request.caller_identity();
        let identity = identity.as_ref();
        let mut warnings = Vec::new();
        let requested = request.text(&principals::FIELD)?.unwrap_or_default();
        let ca = Ca::load(request)?;

        Ok(Self {
            principals: principals::choose(&role, cert_type, requested, identity)?,
            ttl: ttl(request, &role)?,
            critical_options: options::critical(request, &role, cert_type)?,
            extensions: options::extensions(request, &role, identity, &mut warnings)?,
            hash: hash(&role, ca.key.public_key()?.kind)?,
            role,
            ca,
            cert_type,
            key_id,
            warnings,
        })
    }

    /// Returns the data of the response.
    fn sign(&self, request: &mut Request<'_>, key: KeyData) -> Result<Value, RequestError> {
        // A slow signature is computed between two plans, which must sign the same bytes.
        let fresh = random::array::<40>(request.random);
        let random = request.remember("ssh nonce", || Some(fresh.to_vec().into()));
        let random = random.ok_or(NOT_ENCODED)?;
        let (serial, nonce) = random.split_first_chunk().ok_or(NOT_ENCODED)?;
        let serial = u64::from_be_bytes(*serial);

        let now = request.stable_now().as_seconds();
        let key_id = self.key_id(request, &key)?;
        let signer = CaSigner {
            request,
            key: &self.ca.key,
            public: keys::public_data(&self.ca.key)?,
            hash: self.hash,
            error: Cell::new(None),
        };

        let build = || {
            let start = now.saturating_sub(self.role.not_before_duration);
            let mut builder = Builder::new(nonce, key, start, now.saturating_add(self.ttl))?;
            builder.serial(serial)?.cert_type(self.cert_type)?;
            builder.key_id(key_id)?;

            if self.principals.is_empty() && self.role.allow_empty_principals {
                builder.all_principals_valid()?;
            }
            for name in &self.principals {
                builder.valid_principal(name)?;
            }

            for (name, value) in &self.critical_options {
                builder.critical_option(name, value)?;
            }
            for (name, value) in &self.extensions {
                builder.extension(name, value)?;
            }

            builder.sign(&signer)?.to_openssh()
        };

        let line = build().map_err(|_| signer.error.take().unwrap_or(NOT_ENCODED))?;
        Ok(json!({ "serial_number": format!("{serial:x}"), "signed_key": line + "\n" }))
    }

    fn key_id(&self, request: &Request<'_>, key: &KeyData) -> Result<String, RequestError> {
        if !self.key_id.is_empty() {
            return Ok(self.key_id.clone());
        }
        let display_name = request.caller_display_name();
        let hash = hex::encode(digest(&SHA256, &key.encode_vec().map_err(|_| NOT_ENCODED)?));
        let format = match self.role.key_id_format.as_str() {
            "" if display_name.is_empty() => "vault-{{public_key_hash}}",
            "" => "vault-{{token_display_name}}-{{public_key_hash}}",
            format => format,
        };
        // The display name comes last, so that it is not searched for variables.
        Ok(format
            .replace("{{public_key_hash}}", &hash)
            .replace("{{role_name}}", request.segment("role"))
            .replace("{{token_display_name}}", &display_name))
    }

    fn into_reply(self, data: &Value) -> Reply {
        Reply {
            warnings: self.warnings,
            ..Reply::json(data.to_string())
        }
    }
}

/// Returns the certificate's lifetime in seconds.
fn ttl(request: &Request<'_>, role: &Role) -> Result<u64, RequestError> {
    let mount = request.mount.effective_ttls(request.context.ttl);
    let or_mount = |own: u64, mount: Ttl| if own == 0 { mount.as_seconds() } else { own };
    let max = or_mount(role.max_ttl, mount.max_ttl());
    match request.duration(&TTL)?.map_or(0, Ttl::as_seconds) {
        0 => Ok(or_mount(role.ttl, mount.default_ttl()).min(max)),
        ttl if ttl <= max => Ok(ttl),
        _ => Err(RequestError::argument(
            TTL.name,
            format!("exceeds the maximum of {max} seconds"),
        )),
    }
}

/// Returns the hash with which an RSA CA signs. Other keys have no choice of hash.
fn hash(role: &Role, ca: KeyKind) -> Result<Hash, RequestError> {
    match (role.algorithm_signer.as_str(), ca) {
        ("rsa-sha2-512", KeyKind::Rsa(_)) => Ok(Hash::Sha512),
        ("default", _) | (_, KeyKind::Rsa(_)) => Ok(Hash::Sha256),
        _ => Err(RequestError::invalid(
            "the role's algorithm_signer needs an RSA CA key; set it to default",
        )),
    }
}

/// Signs for [`Builder`] with aws-lc-rs.
struct CaSigner<'a, 'r> {
    request: &'a Request<'r>,
    key: &'a KeyPair,
    public: KeyData,
    hash: Hash,
    /// Why signing failed or is pending, which the trait's error cannot carry.
    error: Cell<Option<RequestError>>,
}

impl CaSigner<'_, '_> {
    fn signature(&self, message: &[u8]) -> Result<Signature, RequestError> {
        let kind = self.key.public_key()?.kind;
        let algorithm = Algorithm::for_key(kind, self.hash, false);
        let bytes = self.key.sign(self.request, algorithm, message)?;
        let signature = match kind {
            KeyKind::Rsa(_) => {
                let hash = Some(match self.hash {
                    Hash::Sha512 => HashAlg::Sha512,
                    _ => HashAlg::Sha256,
                });
                Signature::new(SshAlgorithm::Rsa { hash }, bytes)
            }
            KeyKind::Ed25519 => Signature::new(SshAlgorithm::Ed25519, bytes),
            _ => Signature::new(
                self.public.algorithm(),
                to_mpints(&bytes).ok_or(NOT_ENCODED)?,
            ),
        };
        signature.map_err(|_| NOT_ENCODED)
    }
}

/// Converts an ECDSA signature from DER to SSH's encoding.
fn to_mpints(der: &[u8]) -> Option<Vec<u8>> {
    let mut encoded = Vec::new();
    for number in asn1::parse_integers(der)? {
        Mpint::from_bytes(number).ok()?.encode(&mut encoded).ok()?;
    }
    Some(encoded)
}

impl signature::Signer<Signature> for CaSigner<'_, '_> {
    fn try_sign(&self, message: &[u8]) -> signature::Result<Signature> {
        self.signature(message).map_err(|error| {
            self.error.set(Some(error));
            signature::Error::new()
        })
    }
}

impl From<&CaSigner<'_, '_>> for KeyData {
    fn from(signer: &CaSigner<'_, '_>) -> Self {
        signer.public.clone()
    }
}
