//! The `state` parameter of an OIDC login.
//!
//! Anyone can start a login, so starting one stores nothing. The state itself holds the login's
//! settings and expiry time, authenticated with the mount's key, and the nonce and the PKCE verifier
//! are derived from it. A record is written only once the provider has authenticated a user whom
//! the role allows, and it makes the state single-use.

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey},
    constant_time::verify_slices_are_equal,
    hmac,
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use prost::Message;
use tenure_core::{random, request_error::RequestError, types::UnixMillis};
use zeroize::Zeroizing;

use super::super::config::Config;
use crate::{expiring::Expiring, limits::OIDC_LOGIN_MS_MAX, records::Record, request::Request};

/// The length of an HMAC-SHA256 tag.
const TAG_BYTES: usize = 32;

/// Returns the error for a state that cannot complete a login.
pub(super) fn invalid_state() -> RequestError {
    RequestError::argument(
        "state",
        "Expired or missing OAuth state. A login must finish within 10 minutes and can finish only \
         once; start it again",
    )
}

/// Returns a keyed hash. No `purpose` may be a prefix of another.
fn keyed_hash(config: &Config, purpose: &str, parts: &[&[u8]]) -> hmac::Tag {
    let key = hmac::Key::new(hmac::HMAC_SHA256, config.state_key.expose());
    let mut context = hmac::Context::with_key(&key);
    context.update(purpose.as_bytes());
    parts.iter().for_each(|part| context.update(part));
    context.sign()
}

/// A login in progress. The browser and the provider can read it, so it holds no secret in clear.
#[derive(prost::Message)]
pub(super) struct LoginState {
    /// 16 random bytes.
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    expires_at_ms: u64,
    #[prost(string, tag = "3")]
    pub role: String,
    #[prost(string, tag = "4")]
    pub redirect_uri: String,
    /// The keyed hash of `client_nonce`, or empty if the client sent none.
    #[prost(bytes = "vec", tag = "5")]
    client_nonce_hash: Vec<u8>,
    /// The encrypted [`DeviceGrant`]. Empty unless this is a device login.
    #[prost(bytes = "vec", tag = "6")]
    device_grant: Vec<u8>,
}

/// The provider's side of a device login.
pub(super) struct DeviceGrant {
    /// The device code. The client must not learn it, because it may yield the provider's tokens.
    pub code: Zeroizing<String>,
    /// The index of the client authentication method that the provider has accepted.
    pub client_auth: usize,
}

impl LoginState {
    /// Starts a login.
    pub fn new(
        request: &mut Request<'_>,
        config: &Config,
        role: String,
        redirect_uri: String,
        client_nonce: &str,
    ) -> Self {
        let expires_at = request.context.now.saturating_add_ms(OIDC_LOGIN_MS_MAX);
        let mut state = Self {
            id: random::array::<16>(request.random).to_vec(),
            expires_at_ms: expires_at.get(),
            role,
            redirect_uri,
            client_nonce_hash: Vec::new(),
            device_grant: Vec::new(),
        };
        if !client_nonce.is_empty() {
            state.client_nonce_hash = state.hash_client_nonce(config, client_nonce);
        }
        state
    }

    /// Returns the key and nonce of the device grant. Each login has its own key, and uses it once.
    fn device_cipher(&self, config: &Config) -> Option<(LessSafeKey, Nonce)> {
        let key = keyed_hash(config, "device", &[&self.id]);
        let key = UnboundKey::new(&AES_256_GCM, key.as_ref()).ok()?;
        Some((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12])))
    }

    /// Turns a new login into a device login.
    pub fn with_device_grant(
        mut self,
        config: &Config,
        grant: &DeviceGrant,
    ) -> Result<Self, RequestError> {
        let mut bytes = [&[grant.client_auth as u8], grant.code.as_bytes()].concat();
        let cipher = self.device_cipher(config);
        let sealed = cipher.and_then(|(key, nonce)| {
            key.seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes)
                .ok()
        });
        sealed.ok_or_else(invalid_state)?;
        self.device_grant = bytes;
        Ok(self)
    }

    pub fn is_device_login(&self) -> bool {
        !self.device_grant.is_empty()
    }

    /// Returns the grant of a device login.
    pub fn device_grant(&self, config: &Config) -> Option<DeviceGrant> {
        let (key, nonce) = self.device_cipher(config)?;
        let mut bytes = Zeroizing::new(self.device_grant.clone());
        let plaintext = key.open_in_place(nonce, Aad::empty(), &mut bytes).ok()?;
        let (client_auth, code) = plaintext.split_first()?;
        Some(DeviceGrant {
            code: Zeroizing::new(str::from_utf8(code).ok()?.to_owned()),
            client_auth: usize::from(*client_auth),
        })
    }

    /// Returns the value of the `state` parameter.
    pub fn to_parameter(&self, config: &Config) -> String {
        let mut bytes = self.encode_to_vec();
        let tag = keyed_hash(config, "state", &[&bytes]);
        bytes.extend(tag.as_ref());
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Returns the login that a `state` parameter describes, if it is genuine and has not expired.
    pub fn from_parameter(text: &str, config: &Config, now: UnixMillis) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (encoded, tag) = bytes.split_last_chunk::<TAG_BYTES>()?;
        verify_slices_are_equal(keyed_hash(config, "state", &[encoded]).as_ref(), tag).ok()?;
        let state = Self::decode(encoded).ok()?;
        (now.get() < state.expires_at_ms).then_some(state)
    }

    /// Returns the nonce that the ID token must contain.
    pub fn nonce(&self, config: &Config) -> String {
        URL_SAFE_NO_PAD.encode(keyed_hash(config, "nonce", &[&self.id]))
    }

    /// Returns the PKCE code verifier.
    pub fn code_verifier(&self, config: &Config) -> Zeroizing<String> {
        Zeroizing::new(URL_SAFE_NO_PAD.encode(keyed_hash(config, "verifier", &[&self.id])))
    }

    fn hash_client_nonce(&self, config: &Config, client_nonce: &str) -> Vec<u8> {
        let hash = keyed_hash(config, "client", &[&self.id, client_nonce.as_bytes()]);
        hash.as_ref().to_vec()
    }

    /// Returns whether the login was started with this `client_nonce`, or without one.
    pub fn accepts_client_nonce(&self, config: &Config, client_nonce: &str) -> bool {
        let hash = self.hash_client_nonce(config, client_nonce);
        self.client_nonce_hash.is_empty()
            || verify_slices_are_equal(&hash, &self.client_nonce_hash).is_ok()
    }

    /// Returns the record of this login, if the provider's response has been accepted.
    pub fn record(&self, request: &Request<'_>) -> Result<Option<UsedState>, RequestError> {
        request.get(&hex::encode(&self.id))
    }

    /// Records that the provider's response has been accepted.
    pub fn mark_used(
        &self,
        request: &mut Request<'_>,
        pending: Option<AuthenticatedUser>,
    ) -> Result<(), RequestError> {
        let record = UsedState {
            expires_at_ms: self.expires_at_ms,
            pending,
        };
        request.put_expiring(&hex::encode(&self.id), &record)
    }
}

/// A user whom the provider has authenticated.
#[derive(prost::Message)]
pub(super) struct AuthenticatedUser {
    /// The verified claims, as a JSON object.
    #[prost(string, tag = "1")]
    pub claims_json: String,
    /// Warnings for the login's response.
    #[prost(string, repeated, tag = "2")]
    pub warnings: Vec<String>,
}

/// A state for which the provider's response has been accepted. It is stored until the state
/// expires.
#[derive(prost::Message)]
pub(super) struct UsedState {
    #[prost(uint64, tag = "1")]
    expires_at_ms: u64,
    /// The user of a posted response, until the client collects its token.
    #[prost(message, optional, tag = "2")]
    pub pending: Option<AuthenticatedUser>,
}

impl Record for UsedState {
    const KIND: u8 = 2;
}

impl Expiring for UsedState {
    fn expires_at(&self) -> Option<UnixMillis> {
        Some(UnixMillis::new(self.expires_at_ms))
    }
}
