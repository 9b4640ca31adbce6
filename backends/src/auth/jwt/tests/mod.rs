//! Tests of the jwt and oidc auth methods, and the issuer that they share.

mod azure;
mod device;
mod gsuite;
mod keys;
mod mfa;
mod oidc;
mod roles;

use aws_lc_rs::{
    encoding::AsDer,
    rand::SystemRandom,
    rsa::KeySize,
    signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use der::{Decode, asn1::UintRef};
use tenure_core::{
    request_error::RequestError,
    token::{CreatedToken, Plan},
};

use crate::{Reply, Target, Verb, external_call::HttpsRequest, testing::*};

const CONFIG: &str = "auth/jwt/config";
const ROLE: &str = "auth/jwt/role/ci";
const ISSUER: &str = "https://issuer.test";
/// The time at which a `TestCluster` starts.
const NOW: i64 = 1_700_000_000;

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Returns `base` with the fields of `changes`. A null removes a field.
fn changed(mut base: Value, changes: Value) -> Value {
    let fields = base.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    base
}

/// Returns "OK" or the error message.
fn outcome<T>(result: Result<T, RequestError>) -> String {
    result.map_or_else(|error| error.to_string(), |_| "OK".to_owned())
}

#[track_caller]
fn assert_outcome<T>(result: Result<T, RequestError>, expected: &str) {
    let actual = outcome(result);
    assert!(actual.contains(expected), "{actual:?} lacks {expected:?}");
}

/// A signing key.
enum Key {
    Rsa(RsaKeyPair),
    Ec(EcdsaKeyPair, &'static str),
    Ed(Ed25519KeyPair),
}

impl Key {
    fn generate(kind: &'static str) -> Self {
        let ec = |algorithm| Self::Ec(EcdsaKeyPair::generate(algorithm).unwrap(), kind);
        match kind {
            "RSA" => Self::Rsa(RsaKeyPair::generate(KeySize::Rsa2048).unwrap()),
            "P-256" => ec(&signature::ECDSA_P256_SHA256_FIXED_SIGNING),
            "P-384" => ec(&signature::ECDSA_P384_SHA384_FIXED_SIGNING),
            "P-521" => ec(&signature::ECDSA_P521_SHA512_FIXED_SIGNING),
            _ => Self::Ed(Ed25519KeyPair::generate().unwrap()),
        }
    }

    fn pem(&self) -> String {
        let der: aws_lc_rs::encoding::PublicKeyX509Der<'_> = match self {
            Self::Rsa(pair) => pair.public_key().as_der().unwrap(),
            Self::Ec(pair, _) => pair.public_key().as_der().unwrap(),
            Self::Ed(pair) => pair.public_key().as_der().unwrap(),
        };
        pem::encode(&pem::Pem::new("PUBLIC KEY", der.as_ref()))
    }

    fn jwk(&self, id: &str) -> Value {
        match self {
            Self::Rsa(pair) => {
                let parts = Vec::<UintRef<'_>>::from_der(pair.public_key().as_ref()).unwrap();
                let (n, e) = (encode(parts[0].as_bytes()), encode(parts[1].as_bytes()));
                json!({"kid": id, "kty": "RSA", "n": n, "e": e})
            }
            Self::Ec(pair, curve) => {
                let point = &pair.public_key().as_ref()[1..];
                let (x, y) = point.split_at(point.len() / 2);
                json!({"kid": id, "kty": "EC", "crv": curve, "x": encode(x), "y": encode(y)})
            }
            Self::Ed(pair) => {
                json!({"kid": id, "kty": "OKP", "crv": "Ed25519", "x": encode(pair.public_key())})
            }
        }
    }

    fn sign_with(&self, header: Value, claims: &Value) -> String {
        let text = [&header, claims].map(|part| encode(part.to_string()));
        let (text, random) = (text.join("."), SystemRandom::new());
        let signature = match self {
            Self::Rsa(pair) => {
                let padding: &'static dyn signature::RsaEncoding = match header["alg"].as_str() {
                    Some("RS384") => &signature::RSA_PKCS1_SHA384,
                    Some("RS512") => &signature::RSA_PKCS1_SHA512,
                    Some("PS256") => &signature::RSA_PSS_SHA256,
                    Some("PS384") => &signature::RSA_PSS_SHA384,
                    Some("PS512") => &signature::RSA_PSS_SHA512,
                    _ => &signature::RSA_PKCS1_SHA256,
                };
                let mut bytes = vec![0; pair.public_modulus_len()];
                pair.sign(padding, &random, text.as_bytes(), &mut bytes)
                    .unwrap();
                encode(bytes)
            }
            Self::Ec(pair, _) => encode(pair.sign(&random, text.as_bytes()).unwrap()),
            Self::Ed(pair) => encode(pair.sign(text.as_bytes())),
        };
        format!("{text}.{signature}")
    }

    /// Signs with a P-256 key.
    fn sign(&self, claims: &Value) -> String {
        self.sign_with(json!({"alg": "ES256"}), claims)
    }
}

/// Returns the claims of a valid token, with changes.
fn claims(changes: Value) -> Value {
    let base = json!({
        "iss": ISSUER, "aud": "tenure", "sub": "repo:acme/shop", "iat": NOW - 900, "exp": NOW + 900,
    });
    changed(base, changes)
}

/// Returns a cluster whose role `ci` accepts those claims.
fn new_cluster() -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.mount("auth/jwt", &super::JWT);
    let role = json!({"role_type": "jwt", "user_claim": "sub", "bound_audiences": "tenure"});
    cluster.write(ROLE, role).unwrap();
    cluster
}

/// Sends a request to an endpoint that needs no token.
fn send(
    cluster: &mut TestCluster,
    verb: Verb,
    endpoint: &str,
    data: Value,
) -> Result<Reply, RequestError> {
    let (path, data) = (format!("auth/jwt/{endpoint}"), data.to_string());
    cluster.execute(|context, random, calls| {
        let target = Target::find_unauthenticated(context, &path, verb, data.as_bytes());
        let planned = target
            .unwrap()
            .run_unauthenticated(context, random, calls)?;
        Ok(Plan {
            txn: planned.txn,
            response: planned.reply,
        })
    })
}

/// Returns the group names that a login reports.
#[track_caller]
fn groups_of(reply: Result<Reply, RequestError>) -> Vec<String> {
    let login = reply.unwrap().login.unwrap();
    login.token_params.group_aliases.unwrap()
}

/// Returns a request's `Authorization` header, or the empty string.
fn authorization_of(request: &HttpsRequest) -> &str {
    let mut headers = request.headers.iter();
    let header = headers.find(|(name, _)| name == "authorization");
    header.map_or("", |(_, value)| value.as_str())
}

fn log_in(cluster: &mut TestCluster, jwt: &str) -> Result<CreatedToken, RequestError> {
    cluster.log_in("auth/jwt/login", json!({"role": "CI", "jwt": jwt}))
}
