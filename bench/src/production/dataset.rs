//! The services, users and request bodies, which are the same for every server.

use std::time::UNIX_EPOCH;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
use rcgen::{KeyPair, PKCS_RSA_SHA256, RsaKeySize, SigningKey};
use serde_json::{Value, json};
use tenure_tests::{Random, server_cluster::Outcome};

use crate::request::Request;

pub const TEAMS: usize = 100;
pub const DEPARTMENTS: usize = 10;
pub const PROJECTS: usize = 100;
/// The number of userpass users. Each is in every team and project.
pub const USERS: usize = 12;
pub const LARGE_SECRETS: usize = 50;
pub const JWT_AUDIENCE: &str = "secrets";
/// The expected content of a response to a login or a renewal.
pub const HAS_TOKEN: &str = r#""client_token""#;
/// The expected content of a response to a kv write.
pub const HAS_VERSION: &str = r#""version""#;
/// The end of a large secret's value.
pub const LARGE_SUFFIX: &str = "end-of-keystore";

const LARGE_BYTES: usize = 64 << 10;
const BATCH_ITEMS: usize = 100;
const JWT_TTL_SECONDS: u64 = 86_400;

/// The input of the setup and the workloads.
pub struct Dataset {
    pub(super) services: Vec<Service>,
    /// The public key that verifies the services' JWTs, in PEM.
    pub(super) jwt_key: String,
    /// The body that writes a large secret.
    pub(super) large_secret: Bytes,
    /// The body that encrypts a batch.
    pub(super) batch: Bytes,
}

/// An application with its own identity.
pub struct Service {
    pub name: String,
    pub team: usize,
    pub project: usize,
    /// The service's entry in a list response.
    pub list_entry: String,
    /// A value that only this service's secrets contain.
    username: String,
    login_body: Bytes,
}

/// One of a service's two secrets.
#[derive(Clone, Copy)]
pub enum Secret {
    /// A templated policy grants access.
    Own,
    /// The policy of the team's group grants access.
    Team,
}

impl Secret {
    pub const BOTH: [Self; 2] = [Self::Own, Self::Team];
}

impl Dataset {
    /// Generates a dataset with this many services.
    ///
    /// # Errors
    /// Fails if the JWTs cannot be signed.
    pub fn generate(services: usize) -> Outcome<Self> {
        let failed = |error: rcgen::Error| format!("failed to sign the JWTs: {error}");
        let key = KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048).map_err(failed)?;
        let services = (0..services).map(|number| Service::new(number, &key).map_err(failed));

        let mut random = Random::new(0);
        let keystore = random.text(LARGE_BYTES - LARGE_SUFFIX.len()) + LARGE_SUFFIX;
        let items: Vec<Value> = (0..BATCH_ITEMS)
            .map(|_| json!({ "plaintext": BASE64_STANDARD.encode(random.text(64)) }))
            .collect();

        Ok(Self {
            services: services.collect::<Outcome<_>>()?,
            jwt_key: key.public_key_pem(),
            large_secret: json!({ "data": { "keystore": keystore } })
                .to_string()
                .into(),
            batch: json!({ "batch_input": items }).to_string().into(),
        })
    }
}

impl Service {
    fn new(number: usize, key: &KeyPair) -> Result<Self, rcgen::Error> {
        let name = format!("s{number}");
        let team = number % TEAMS;

        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let claims = json!({
            "iss": "https://issuer.example.com",
            "aud": JWT_AUDIENCE,
            "sub": name,
            "namespace": format!("t{team}"),
            "iat": now,
            "exp": now + JWT_TTL_SECONDS,
        });
        let login = json!({ "role": "service", "jwt": sign_jwt(claims, key)? });

        Ok(Self {
            team,
            // A team's services are in different projects, so their sets of policies differ.
            project: (team + number / TEAMS) % PROJECTS,
            list_entry: format!("\"{name}/\""),
            username: format!("{name}.user"),
            login_body: login.to_string().into(),
            name,
        })
    }

    /// Returns the service's login request.
    pub fn login(&self) -> Request<'static> {
        Request::new("auth/jwt/login", "", Some(self.login_body.clone())).expecting(HAS_TOKEN)
    }

    /// Returns a request that reads one of the service's secrets.
    pub fn read<'a>(&'a self, secret: Secret, token: &'a str) -> Request<'a> {
        Request::get(&self.path(secret), token).expecting(&self.username)
    }

    /// Returns a request that writes new values to one of the service's secrets.
    pub fn write<'a>(&self, secret: Secret, token: &'a str, random: &mut Random) -> Request<'a> {
        let data = json!({
            "host": "db.example.com",
            "port": "5432",
            "username": self.username,
            "password": random.text(32),
            "api_key": random.text(96),
        });

        Request::post(&self.path(secret), token, &json!({ "data": data })).expecting(HAS_VERSION)
    }

    fn path(&self, secret: Secret) -> String {
        match secret {
            Secret::Own => format!("kv/data/services/{}/config", self.name),
            Secret::Team => format!("kv/data/prod/t{}/{}", self.team, self.name),
        }
    }
}

fn sign_jwt(claims: Value, key: &KeyPair) -> Result<String, rcgen::Error> {
    let header = json!({ "alg": "RS256", "typ": "JWT" });
    let message = [header, claims]
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = BASE64_URL_SAFE_NO_PAD.encode(key.sign(message.as_bytes())?);

    Ok(format!("{message}.{signature}"))
}

/// Returns the body that creates a user, which is also the body of the user's login.
pub fn user_password(user: usize) -> Value {
    json!({ "password": format!("password-of-u{user}") })
}

/// Returns a user's login request.
pub fn user_login(user: usize) -> Request<'static> {
    let path = format!("auth/userpass/login/u{user}");
    Request::post(&path, "", &user_password(user)).expecting(HAS_TOKEN)
}
