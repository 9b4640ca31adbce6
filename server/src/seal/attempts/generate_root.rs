//! Generates a root token, authorized by a threshold of key shares. The token is encoded with a
//! one-time password or encrypted to a PGP key, so the response alone does not reveal it.

use std::{sync::Arc, time::Duration};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD},
};
use tenure_core::{
    barrier::shamir::Share,
    quota,
    random::push_base62,
    seal::Quorum,
    state::{Tokens, View},
    token,
    types::{Accessor, Secret, TokenId, UnixMillis},
};
use tenure_edge::listen::Applied;
use tenure_raft::reads::Consistency;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::{Attempts, Given, in_force::LOOK_AGAIN_AFTER, no_attempt, under_way};
use crate::{
    error::Error,
    limits::REKEY_COMMIT_MS_MAX,
    random::SystemRandom,
    requester::Requester,
    seal::pgp::{self, PgpKey},
    state::StateView,
};

/// A generate-root attempt in progress.
pub(super) struct Attempt {
    pub(super) given: Given,
    cover: Cover,
}

/// Length of the one-time passwords that the CLI of the first release generates.
const LEGACY_OTP_CHARS: usize = 32;

/// How the token is protected in the response.
#[derive(Clone)]
enum Cover {
    Otp(Secret<String>),
    Pgp(Arc<PgpKey>),
}

impl Cover {
    fn fingerprint(&self) -> String {
        match self {
            Self::Otp(_) => String::new(),
            Self::Pgp(key) => key.fingerprint().to_owned(),
        }
    }

    /// Creates the token id. Clients decode it only if it is as long as the one-time password.
    fn issue_token(&self) -> TokenId {
        match self {
            Self::Otp(otp) => TokenId::issue_with_length(otp.expose().len(), &mut SystemRandom),
            Self::Pgp(_) => TokenId::issue(&mut SystemRandom),
        }
    }

    fn encode(&self, token: &TokenId) -> Result<Secret<String>, Error> {
        match self {
            Self::Otp(otp) => Ok(encode(token, otp)),
            Self::Pgp(key) => {
                let message = key.encrypt(token.expose().as_bytes());
                let message = message.map_err(|error| Error::internal(error.to_string()))?;
                Ok(Secret::new(STANDARD.encode(message)))
            }
        }
    }
}

/// The status of a generate-root attempt.
#[derive(Clone, Debug, Default)]
pub struct GenerateRootStatus {
    /// Whether an attempt is in progress.
    pub started: bool,
    /// The attempt's nonce.
    pub nonce: String,
    /// The number of shares submitted.
    pub progress: u8,
    /// The number of shares required.
    pub required: u8,
    /// The fingerprint of the PGP key that the token is encrypted to, if any.
    pub fingerprint: String,
}

/// The result of submitting a share.
pub struct Generated {
    /// The attempt's status.
    pub status: GenerateRootStatus,
    /// The token, once it is created: XORed with the one-time password in unpadded base64, or as a
    /// PGP message in base64.
    pub encoded: Option<Secret<String>>,
}

fn status_of(attempt: Option<&Attempt>, required: u8) -> GenerateRootStatus {
    let Some(attempt) = attempt else {
        return GenerateRootStatus {
            required,
            ..GenerateRootStatus::default()
        };
    };
    GenerateRootStatus {
        started: true,
        nonce: attempt.given.nonce.clone(),
        progress: attempt.given.progress(),
        required,
        fingerprint: attempt.cover.fingerprint(),
    }
}

/// Validates the caller's one-time password, or generates one if it is empty. A generated password
/// is also returned as the second value, for the response.
fn otp_of(given: Secret<String>) -> Result<(Secret<String>, Option<Secret<String>>), Error> {
    let length = TokenId::ISSUED_CHARS;
    if given.expose().is_empty() {
        let mut text = String::with_capacity(length);
        push_base62(&mut SystemRandom, length, &mut text);
        let otp = Secret::new(text);
        return Ok((otp.clone(), Some(otp)));
    }
    if ![length, LEGACY_OTP_CHARS].contains(&given.expose().len()) || !given.expose().is_ascii() {
        let message = format!("otp must be {length} ASCII characters, the same length as a token");
        return Err(Error::invalid_argument(message));
    }
    Ok((given, None))
}

/// XORs a token with a one-time password of the same length.
fn encode(token: &TokenId, otp: &Secret<String>) -> Secret<String> {
    let pairs = token.expose().bytes().zip(otp.expose().bytes());
    let mixed: Zeroizing<Vec<u8>> = Zeroizing::new(pairs.map(|(a, b)| a ^ b).collect());
    Secret::new(STANDARD_NO_PAD.encode(mixed.as_slice()))
}

impl Attempts {
    /// Starts a generate-root attempt. Returns a generated one-time password if neither a password
    /// nor a PGP key was given.
    ///
    /// # Errors
    /// The password has the wrong length, the key is unusable, both are given, or an attempt is in
    /// progress.
    pub async fn start_generate_root(
        &self,
        otp: Secret<String>,
        pgp_key: Vec<u8>,
        requester: &Requester<'_>,
    ) -> Result<(GenerateRootStatus, Option<Secret<String>>), Error> {
        let required = self.shares_needed(requester).await?;
        if !otp.expose().is_empty() && !pgp_key.is_empty() {
            let message = "only one of otp and pgp_key can be set";
            return Err(Error::invalid_argument(message));
        }
        let now = UnixMillis::new(self.state.node.cluster_time_ms());
        let (cover, made) = match pgp::key_of("pgp_key", pgp_key, now).await? {
            Some(key) => (Cover::Pgp(Arc::new(key)), None),
            None => {
                let (otp, made) = otp_of(otp)?;
                (Cover::Otp(otp), made)
            }
        };
        let mut held = self.held();
        if held
            .token
            .as_ref()
            .is_some_and(|attempt| !attempt.given.gives_way_to(requester))
        {
            return Err(under_way());
        }
        let attempt = held.token.insert(Attempt {
            given: Given::begun_by(requester),
            cover,
        });
        tracing::info!("root token generation started");
        Ok((status_of(Some(attempt), required), made))
    }

    /// Returns the status of the generate-root attempt.
    ///
    /// # Errors
    /// The state cannot be read.
    pub async fn generate_root_status(
        &self,
        requester: &Requester<'_>,
    ) -> Result<GenerateRootStatus, Error> {
        let required = self.shares_needed(requester).await?;
        let mut status = status_of(self.held().token.as_ref(), required);
        if !requester.permitted {
            // The nonce would allow cancelling the attempt.
            status.nonce.clear();
        }
        Ok(status)
    }

    /// Cancels the attempt. Succeeds if there is none.
    ///
    /// # Errors
    /// The caller is not allowed to cancel it.
    pub fn cancel_generate_root(
        &self,
        nonce: &str,
        requester: &Requester<'_>,
    ) -> Result<(), Error> {
        let mut held = self.held();
        if let Some(attempt) = &held.token {
            attempt.given.check_cancel(requester, nonce)?;
            held.token = None;
            tracing::info!("root token generation cancelled");
        }
        Ok(())
    }

    /// Submits a share. The share that reaches the threshold creates the token.
    ///
    /// # Errors
    /// There is no attempt, the nonce is wrong, the share is invalid, or the shares do not
    /// reconstruct the key.
    pub async fn update_generate_root(
        &self,
        share: Share,
        nonce: &str,
        requester: &Requester<'_>,
    ) -> Result<Generated, Error> {
        let in_force = self.shares_in_force(requester).await?;
        let required = in_force.threshold;
        let (mut status, complete) = {
            let mut held = self.held();
            let attempt = held.token.as_mut().ok_or_else(no_attempt)?;
            in_force.check(&share)?;
            let complete = attempt.given.add(share, nonce, required)?;
            let cover = attempt.cover.clone();
            let status = status_of(Some(attempt), required);
            (status, complete.map(|given| (given, cover)))
        };
        let Some((given, cover)) = complete else {
            return Ok(Generated {
                status,
                encoded: None,
            });
        };
        let (attempts, begun) = (self.clone(), nonce.to_owned());
        let made = tokio::spawn(async move {
            let made = attempts.make_root_token(&given, &cover).await;
            let mut held = attempts.held();
            if let Some(attempt) = &mut held.token
                && attempt.given.nonce == begun
            {
                match &made {
                    Ok(_) => held.token = None,
                    Err(_) => attempt.given.judged(),
                }
            }
            made
        });
        let Ok(made) = made.await else {
            // Discard the attempt, which could otherwise neither accept shares nor be cancelled.
            let mut held = self.held();
            held.token.take_if(|attempt| attempt.given.nonce == nonce);
            return Err(Error::internal("root token generation failed unexpectedly"));
        };
        status.progress = required;
        Ok(Generated {
            status,
            encoded: Some(made?),
        })
    }

    /// Creates a root token and returns it encoded. Encoding happens before the commit, so that an
    /// encoding failure cannot leave a token that nobody received.
    async fn make_root_token(
        &self,
        given: &[Share],
        cover: &Cover,
    ) -> Result<Secret<String>, Error> {
        let deadline = Instant::now() + Duration::from_millis(REKEY_COMMIT_MS_MAX);
        let bounds = self.state.ttl.load_full();
        let mut made = None;
        let committed = self.state.commit(deadline, |pinned, view, keys| {
            Quorum::prove(view, given)?;
            let context = pinned.context(view, keys, &bounds, &(), None);
            let mut plan =
                token::create_root(context, Some(cover.issue_token()), &mut SystemRandom)?;
            quota::settle(view, &mut plan.txn, &mut SystemRandom)?;
            let encoded = cover.encode(&plan.response.id)?;
            made = Some((plan.response, encoded));
            Ok(Some(plan.txn))
        });
        let committed = committed.await;
        let Some((response, encoded)) = made else {
            return Err(committed.err().unwrap_or_else(no_attempt));
        };
        match committed {
            Ok(_) => {}
            Err(error) if error.applied != Applied::Maybe => return Err(error),
            Err(_) if self.is_there(&response.id, deadline).await => {}
            Err(_) => return Err(in_doubt(&response.info)),
        }
        let accessor = response.info.accessor.as_ref().map(Accessor::as_str);
        tracing::warn!(
            accessor,
            "generated a root token with a threshold of key shares"
        );
        Ok(encoded)
    }

    /// Waits until a token whose commit had an unknown outcome is visible. Returns false at the
    /// deadline.
    async fn is_there(&self, id: &TokenId, deadline: Instant) -> bool {
        while Instant::now() < deadline {
            if let Ok((view, _)) = self.state.node.read(Consistency::Quorum, deadline).await
                && let Some(keys) = self.state.keys.get()
            {
                let state = StateView(view);
                let view = View::new(&state, &keys.barrier);
                let found = view.get::<Tokens>(&keys.barrier.token_hash(id));
                if found.is_ok_and(|found| found.is_some()) {
                    return true;
                }
            }
            sleep(LOOK_AGAIN_AFTER).await;
        }
        false
    }
}

/// Returns the error for an unknown commit outcome. The token was never returned, so the error
/// names its accessor.
fn in_doubt(made: &token::TokenInfo) -> Error {
    let accessor = made.accessor.as_ref().map_or("", Accessor::as_str);
    tracing::error!(
        accessor,
        "a root token may have been created but was not returned; revoke it by its accessor"
    );
    Error {
        fact: Some(("accessor", accessor.to_owned())),
        message: format!(
            "the active node was lost: a root token may have been created but was not \
             returned; revoke it by its accessor {accessor}"
        ),
        ..Error::active_node_lost(Applied::Maybe)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_hides_the_token_and_shows_it_again() {
        let token = TokenId::issue(&mut SystemRandom);
        assert_eq!(token.expose().len(), TokenId::ISSUED_CHARS);
        let mut text = String::new();
        push_base62(&mut SystemRandom, TokenId::ISSUED_CHARS, &mut text);
        let otp = Secret::new(text);
        let encoded = encode(&token, &otp);
        let bytes = STANDARD_NO_PAD.decode(encoded.expose()).unwrap();
        let decoded = bytes.iter().zip(otp.expose().bytes()).map(|(a, b)| a ^ b);
        assert_eq!(decoded.collect::<Vec<_>>(), token.expose().as_bytes());
    }

    #[test]
    fn the_token_is_as_long_as_the_one_time_password_of_either_release() {
        let cover =
            |length| otp_of(Secret::new("x".repeat(length))).map(|(otp, _)| Cover::Otp(otp));
        for length in [TokenId::ISSUED_CHARS, LEGACY_OTP_CHARS] {
            let token = cover(length).unwrap().issue_token();
            assert_eq!(token.expose().len(), length);
        }
        for length in [27, 29, 33] {
            assert!(cover(length).is_err());
        }
    }
}
