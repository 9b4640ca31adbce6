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
    seal::ShareQuorum,
    state::{Tokens, View},
    token,
    types::{Accessor, Secret, TokenId, UnixMillis},
};
use tenure_edge::listen::Applied;
use tenure_raft::reads::Consistency;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::{
    activation::COMMIT_POLL_INTERVAL,
    collector::{ShareCollector, attempt_in_progress, no_attempt},
    registry::Attempts,
    slots::{GenerateRootAttempt, TokenProtection},
};
use crate::{
    error::Error, limits::REKEY_COMMIT_MS_MAX, random::SystemRandom, requester::Requester,
    seal::pgp, state::StateView,
};

/// Length of the one-time passwords that the CLI of the first release generates.
const LEGACY_OTP_CHARS: usize = 32;

impl TokenProtection {
    fn fingerprint(&self) -> String {
        match self {
            Self::Otp(_) => String::new(),
            Self::Pgp(key) => key.fingerprint().to_owned(),
        }
    }

    /// Creates the token ID. With a one-time password, the ID gets the password's length, because
    /// clients cannot decode it otherwise.
    fn issue_token(&self) -> TokenId {
        match self {
            Self::Otp(otp) => TokenId::issue_with_length(otp.expose().len(), &mut SystemRandom),
            Self::Pgp(_) => TokenId::issue(&mut SystemRandom),
        }
    }

    fn encode(&self, token: &TokenId) -> Result<Secret<String>, Error> {
        match self {
            Self::Otp(otp) => Ok(encode_with_otp(token, otp)),
            Self::Pgp(key) => {
                let message = key
                    .encrypt(token.expose().as_bytes())
                    .map_err(|error| Error::internal(error.to_string()))?;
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
pub struct GenerateRootUpdate {
    /// The attempt's status.
    pub status: GenerateRootStatus,
    /// The token, once it is created: XORed with the one-time password in unpadded base64, or as a
    /// PGP message in base64.
    pub encoded: Option<Secret<String>>,
}

fn attempt_status(attempt: Option<&GenerateRootAttempt>, required: u8) -> GenerateRootStatus {
    let Some(attempt) = attempt else {
        return GenerateRootStatus {
            required,
            ..GenerateRootStatus::default()
        };
    };
    GenerateRootStatus {
        started: true,
        nonce: attempt.collector.nonce.clone(),
        progress: attempt.collector.progress(),
        required,
        fingerprint: attempt.protection.fingerprint(),
    }
}

/// Validates the caller's one-time password, or generates one if it is empty. A generated password
/// is also returned as the second value, for the response.
fn resolve_otp(
    otp_input: Secret<String>,
) -> Result<(Secret<String>, Option<Secret<String>>), Error> {
    let length = TokenId::ISSUED_CHARS;
    if otp_input.expose().is_empty() {
        let mut text = String::with_capacity(length);
        push_base62(&mut SystemRandom, length, &mut text);
        let otp = Secret::new(text);
        return Ok((otp.clone(), Some(otp)));
    }
    if ![length, LEGACY_OTP_CHARS].contains(&otp_input.expose().len())
        || !otp_input.expose().is_ascii()
    {
        let message = format!("otp must be {length} ASCII characters, the same length as a token");
        return Err(Error::invalid_argument(message));
    }
    Ok((otp_input, None))
}

/// XORs a token with a one-time password of the same length.
fn encode_with_otp(token: &TokenId, otp: &Secret<String>) -> Secret<String> {
    let pairs = token.expose().bytes().zip(otp.expose().bytes());
    let xored: Zeroizing<Vec<u8>> = Zeroizing::new(pairs.map(|(a, b)| a ^ b).collect());
    Secret::new(STANDARD_NO_PAD.encode(xored.as_slice()))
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
        let (protection, generated) = match pgp::parse_key("pgp_key", pgp_key, now).await? {
            Some(key) => (TokenProtection::Pgp(Arc::new(key)), None),
            None => {
                let (otp, generated) = resolve_otp(otp)?;
                (TokenProtection::Otp(otp), generated)
            }
        };

        let mut slots = self.lock_slots();
        if slots
            .token
            .as_ref()
            .is_some_and(|attempt| !attempt.collector.can_be_replaced_by(requester))
        {
            return Err(attempt_in_progress());
        }

        let attempt = slots.token.insert(GenerateRootAttempt {
            collector: ShareCollector::started_by(requester),
            protection,
        });
        tracing::info!("root token generation started");
        Ok((attempt_status(Some(attempt), required), generated))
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
        let mut status = attempt_status(self.lock_slots().token.as_ref(), required);
        if !requester.is_authorized {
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
        let mut slots = self.lock_slots();
        if let Some(attempt) = &slots.token {
            attempt.collector.check_cancel(requester, nonce)?;
            slots.token = None;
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
    ) -> Result<GenerateRootUpdate, Error> {
        let current = self.current_shares(requester).await?;
        let required = current.threshold;
        let (mut status, complete) = {
            let mut slots = self.lock_slots();
            let attempt = slots.token.as_mut().ok_or_else(no_attempt)?;
            current.check(&share)?;
            let complete = attempt.collector.add(share, nonce, required)?;
            let protection = attempt.protection.clone();
            let status = attempt_status(Some(attempt), required);
            (status, complete.map(|shares| (shares, protection)))
        };

        let Some((shares, protection)) = complete else {
            return Ok(GenerateRootUpdate {
                status,
                encoded: None,
            });
        };

        let attempts = self.clone();
        let attempt_nonce = nonce.to_owned();
        let generated = tokio::spawn(async move {
            let generated = attempts.create_root_token(&shares, &protection).await;
            let mut slots = attempts.lock_slots();
            if let Some(attempt) = &mut slots.token
                && attempt.collector.nonce == attempt_nonce
            {
                match &generated {
                    Ok(_) => slots.token = None,
                    Err(_) => attempt.collector.finish_processing(),
                }
            }
            generated
        });

        let Ok(generated) = generated.await else {
            // The task panicked and left the attempt marked as processing. Discard the attempt,
            // which could otherwise neither accept shares nor be cancelled.
            let mut slots = self.lock_slots();
            slots
                .token
                .take_if(|attempt| attempt.collector.nonce == nonce);
            return Err(Error::internal("root token generation failed unexpectedly"));
        };

        status.progress = required;
        Ok(GenerateRootUpdate {
            status,
            encoded: Some(generated?),
        })
    }

    /// Creates a root token and returns it encoded. Encoding happens before the commit, so that an
    /// encoding failure cannot leave a token that nobody received.
    async fn create_root_token(
        &self,
        shares: &[Share],
        protection: &TokenProtection,
    ) -> Result<Secret<String>, Error> {
        let deadline = Instant::now() + Duration::from_millis(REKEY_COMMIT_MS_MAX);
        let mut generated = None;
        let committed = self.state.commit(deadline, |context| {
            ShareQuorum::verify(context.view, shares)?;
            let mut plan =
                token::create_root(context, Some(protection.issue_token()), &mut SystemRandom)?;
            quota::update_lease_counts(context, &mut plan.txn, &mut SystemRandom)?;
            let encoded = protection.encode(&plan.response.id)?;
            generated = Some((plan.response, encoded));
            Ok(Some(plan.txn))
        });
        let committed = committed.await;

        let Some((response, encoded)) = generated else {
            return Err(committed.err().unwrap_or_else(no_attempt));
        };
        match committed {
            Ok(_) => {}
            Err(error) if error.applied != Applied::Maybe => return Err(error),
            Err(_) if self.wait_for_token(&response.id, deadline).await => {}
            Err(_) => return Err(commit_in_doubt_error(&response.info)),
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
    async fn wait_for_token(&self, id: &TokenId, deadline: Instant) -> bool {
        while Instant::now() < deadline {
            if let Ok((view, _)) = self.state.node.read(Consistency::Quorum, deadline).await
                && let Some(keys) = self.state.keys.get()
            {
                let state = StateView(view);
                let view = View::root(&state, &keys.barrier);
                let found = view.get::<Tokens>(&keys.barrier.token_hash(id));
                if found.is_ok_and(|found| found.is_some()) {
                    return true;
                }
            }
            sleep(COMMIT_POLL_INTERVAL).await;
        }
        false
    }
}

/// Returns the error for an unknown commit outcome. The token was never returned, so the error
/// names its accessor.
fn commit_in_doubt_error(generated: &token::TokenInfo) -> Error {
    let accessor = generated.accessor.as_ref().map_or("", Accessor::as_str);
    tracing::error!(
        accessor,
        "a root token may have been created but was not returned; revoke it by its accessor"
    );
    Error {
        metadata: Some(("accessor", accessor.to_owned())),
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
    fn otp_encoding_round_trips() {
        let token = TokenId::issue(&mut SystemRandom);
        assert_eq!(token.expose().len(), TokenId::ISSUED_CHARS);
        let mut text = String::new();
        push_base62(&mut SystemRandom, TokenId::ISSUED_CHARS, &mut text);
        let otp = Secret::new(text);
        let encoded = encode_with_otp(&token, &otp);
        let bytes = STANDARD_NO_PAD.decode(encoded.expose()).unwrap();
        let decoded = bytes.iter().zip(otp.expose().bytes()).map(|(a, b)| a ^ b);
        assert_eq!(decoded.collect::<Vec<_>>(), token.expose().as_bytes());
    }

    #[test]
    fn the_token_is_as_long_as_the_one_time_password_of_either_release() {
        let protection = |length| {
            resolve_otp(Secret::new("x".repeat(length))).map(|(otp, _)| TokenProtection::Otp(otp))
        };
        for length in [TokenId::ISSUED_CHARS, LEGACY_OTP_CHARS] {
            let token = protection(length).unwrap().issue_token();
            assert_eq!(token.expose().len(), length);
        }
        for length in [27, 29, 33] {
            assert!(protection(length).is_err());
        }
    }
}
