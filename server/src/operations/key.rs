//! `KeyService` calls. `Administer` defines the permissions that they need. A listener may also
//! allow rekey and generate-root calls without a token.

use tenure_core::{
    barrier::shamir::Share,
    seal::{
        WriteRotationConfig, delete_shares_backup, key_status, rotate, rotation_config,
        shares_backup, write_rotation_config,
    },
    token::{Administer, Permit, QuorumStep, ShareKind},
    types::{Secret, TokenId, Ttl},
};
use tenure_proto::v1;

use super::convert::{duration, timestamp, ttl};
use crate::{
    error::Error,
    pipeline::{
        Access, Call, Effect, EffectContext, Planned, Scope, ShareCharge, UnauthenticatedEndpoint,
    },
    random::SystemRandom,
    seal::{GenerateRootStatus, RekeyPlan, RekeyStatus, VerificationStatus},
};

impl Call for v1::RotateRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::Rotate)
    }

    fn plan(
        &self,
        permit: &Permit<'_, Administer>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        Ok(Planned::new(
            rotate(permit, &mut SystemRandom)?,
            v1::RotateResponse {},
        ))
    }
}

impl Call for v1::GetKeyStatusRequest {
    const ACCESS: Access = Access::Read;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::ShowKeyStatus)
    }

    fn plan(
        &self,
        permit: &Permit<'_, Administer>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let status = key_status(permit)?;
        Ok(Planned::read_only(v1::GetKeyStatusResponse {
            term: status.term,
            install_time: Some(timestamp(status.created)),
            operations: status.operations,
        }))
    }
}

impl Call for v1::GetRotationConfigRequest {
    const ACCESS: Access = Access::Read;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::ShowRotationConfig)
    }

    fn plan(
        &self,
        permit: &Permit<'_, Administer>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let config = rotation_config(permit)?;
        Ok(Planned::read_only(v1::GetRotationConfigResponse {
            enabled: config.enabled,
            max_operations: config.max_operations,
            interval: config.interval.map(duration),
        }))
    }
}

impl Call for v1::WriteRotationConfigRequest {
    const ACCESS: Access = Access::Write;
    type Action = WriteRotationConfig;

    fn action(&self) -> Result<WriteRotationConfig, Error> {
        let interval = ttl("interval", self.interval.as_ref())?;
        Ok(WriteRotationConfig {
            enabled: self.enabled,
            max_operations: self.max_operations,
            // An explicit zero disables the interval, while an absent one keeps the current value.
            interval: self
                .interval
                .map(|_| interval.requested().unwrap_or(Ttl::ZERO)),
        })
    }

    fn plan(
        &self,
        permit: &Permit<'_, WriteRotationConfig>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        Ok(Planned::new(
            write_rotation_config(permit, &mut SystemRandom)?,
            v1::WriteRotationConfigResponse {},
        ))
    }
}

impl Call for v1::GetRekeyBackupRequest {
    const ACCESS: Access = Access::Read;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        parse_share_kind(self.target)
            .map(|shares| Administer::Rekey(shares, QuorumStep::ShowBackup))
    }

    fn plan(
        &self,
        permit: &Permit<'_, Administer>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let backup = shares_backup(permit, parse_share_kind(self.target)?)?;
        let shares = backup.shares.into_iter().map(|share| v1::EncryptedShare {
            pgp_fingerprint: share.fingerprint,
            message: share.message,
        });
        Ok(Planned::read_only(v1::GetRekeyBackupResponse {
            nonce: backup.nonce,
            shares: shares.collect(),
        }))
    }
}

impl Call for v1::DeleteRekeyBackupRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        parse_share_kind(self.target)
            .map(|shares| Administer::Rekey(shares, QuorumStep::DeleteBackup))
    }

    fn plan(
        &self,
        permit: &Permit<'_, Administer>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        Ok(Planned::new(
            delete_shares_backup(permit, parse_share_kind(self.target)?)?,
            v1::DeleteRekeyBackupResponse {},
        ))
    }
}

fn parse_share_kind(number: i32) -> Result<ShareKind, Error> {
    match v1::RekeyTarget::try_from(number) {
        Ok(v1::RekeyTarget::Unspecified | v1::RekeyTarget::Root) => Ok(ShareKind::Root),
        Ok(v1::RekeyTarget::Recovery) => Ok(ShareKind::Recovery),
        Err(_) => Err(Error::invalid_argument("target: unknown value")),
    }
}

fn parse_share_count(field: &str, number: u32) -> Result<u8, Error> {
    u8::try_from(number)
        .map_err(|_| Error::invalid_argument(format!("{field}: must be at most 255")))
}

/// Wraps the bytes of a key share. The attempt validates their length.
fn share(bytes: &[u8]) -> Share {
    Secret::new(bytes.to_vec())
}

fn rekey_status(status: RekeyStatus) -> Option<v1::RekeyStatus> {
    Some(v1::RekeyStatus {
        started: status.started,
        nonce: status.nonce,
        shares: status.shares.into(),
        threshold: status.threshold.into(),
        progress: status.progress.into(),
        required: status.required.into(),
        verification_required: status.verify,
        verification_nonce: status.verification_nonce,
        pgp_fingerprints: status.fingerprints,
        backup: status.backup,
    })
}

fn verification_status(status: VerificationStatus) -> Option<v1::RekeyVerificationStatus> {
    Some(v1::RekeyVerificationStatus {
        started: status.started,
        nonce: status.nonce,
        shares: status.shares.into(),
        threshold: status.threshold.into(),
        progress: status.progress.into(),
    })
}

fn root_status(status: GenerateRootStatus) -> Option<v1::GenerateRootStatus> {
    Some(v1::GenerateRootStatus {
        started: status.started,
        nonce: status.nonce,
        progress: status.progress.into(),
        required: status.required.into(),
        otp_length: u32::try_from(TokenId::ISSUED_CHARS).unwrap_or(u32::MAX),
        pgp_fingerprint: status.fingerprint,
    })
}

/// Implements a rekey or generate-root call. The call is authorized by the token's policies, or by
/// a listener that allows it without a token. The active node executes it.
///
/// The arguments are the request and response types, the group of endpoints that a listener can
/// allow, how the call counts against the key share rate limit, the action to authorize, and the
/// body. The body receives the request, the node's rekey and generate-root attempts, and the
/// requester.
macro_rules! key_share_call {
    (
        $request:ident -> $response:ident, $unauthenticated:ident, $charge:expr,
        |$this:ident| $action:expr, |$call:ident, $attempts:ident, $requester:ident| $effect:expr
    ) => {
        impl Call for v1::$request {
            const ACCESS: Access = Access::Write;
            type Action = Administer;
            const UNAUTHENTICATED: Option<UnauthenticatedEndpoint> =
                Some(UnauthenticatedEndpoint::$unauthenticated);

            fn share_charge(&self) -> Option<ShareCharge<'_>> {
                let $this = self;
                let _ = $this;
                $charge
            }

            fn action(&self) -> Result<Administer, Error> {
                let $this = self;
                let _ = $this;
                Ok($action)
            }

            fn effect<'a>(
                &'a self,
                context: &'a EffectContext<'a>,
            ) -> Option<Effect<'a, Self::Answer>> {
                let ($call, $attempts, $requester) =
                    (self, &context.instance.attempts, &context.requester);
                Some(Box::pin(async move {
                    let result: Result<Self::Answer, Error> = $effect;
                    result.map(Some)
                }))
            }
        }
    };
}

key_share_call!(
    StartRekeyRequest -> StartRekeyResponse, Rekey, Some(ShareCharge::Attempt),
    |call| Administer::Rekey(parse_share_kind(call.target)?, QuorumStep::Start),
    |call, attempts, requester| {
        let plan = RekeyPlan {
            shares: parse_share_count("shares", call.shares)?,
            threshold: parse_share_count("threshold", call.threshold)?,
            verify: call.require_verification,
            pgp_keys: call.pgp_keys.clone(),
            backup: call.backup,
        };
        let status = attempts.start_rekey(parse_share_kind(call.target)?, plan, requester).await?;
        Ok(v1::StartRekeyResponse { status: rekey_status(status) })
    }
);

key_share_call!(
    GetRekeyRequest -> GetRekeyResponse, Rekey, None,
    |call| Administer::Rekey(parse_share_kind(call.target)?, QuorumStep::Show),
    |call, attempts, requester| {
        let status = attempts.rekey_status(parse_share_kind(call.target)?, requester).await?;
        Ok(v1::GetRekeyResponse { status: rekey_status(status) })
    }
);

key_share_call!(
    UpdateRekeyRequest -> UpdateRekeyResponse, Rekey, Some(ShareCharge::Share(&call.share)),
    |call| Administer::Rekey(parse_share_kind(call.target)?, QuorumStep::Update),
    |call, attempts, requester| {
        let kind = parse_share_kind(call.target)?;
        let update = attempts
            .update_rekey(kind, share(&call.share), &call.nonce, call.prepare, requester)
            .await?;
        let shares = update.shares.iter().flatten().map(|share| share.expose().clone());
        Ok(v1::UpdateRekeyResponse {
            complete: update.shares.is_some(),
            shares: shares.collect(),
            in_doubt: update.in_doubt,
            prepared: update.prepared,
            status: rekey_status(update.status),
        })
    }
);

key_share_call!(
    CancelRekeyRequest -> CancelRekeyResponse, Rekey, None,
    |call| Administer::Rekey(parse_share_kind(call.target)?, QuorumStep::Cancel),
    |call, attempts, requester| {
        attempts.cancel_rekey(parse_share_kind(call.target)?, &call.nonce, requester)?;
        Ok(v1::CancelRekeyResponse {})
    }
);

key_share_call!(
    GetRekeyVerificationRequest -> GetRekeyVerificationResponse, Rekey,
    None,
    |call| Administer::Rekey(parse_share_kind(call.target)?, QuorumStep::ShowVerification),
    |call, attempts, requester| {
        let status = verification_status(attempts.rekey_verification(parse_share_kind(call.target)?, requester));
        Ok(v1::GetRekeyVerificationResponse { status })
    }
);

key_share_call!(
    VerifyRekeyRequest -> VerifyRekeyResponse, Rekey, Some(ShareCharge::Share(&call.share)),
    |call| Administer::Rekey(parse_share_kind(call.target)?, QuorumStep::Verify),
    |call, attempts, _requester| {
        let kind = parse_share_kind(call.target)?;
        let (status, complete) =
            attempts.verify_rekey(kind, share(&call.share), &call.nonce).await?;
        Ok(v1::VerifyRekeyResponse { status: verification_status(status), complete })
    }
);

key_share_call!(
    ResetRekeyVerificationRequest -> ResetRekeyVerificationResponse, Rekey, None,
    |call| Administer::Rekey(parse_share_kind(call.target)?, QuorumStep::ResetVerification),
    |call, attempts, requester| {
        let status = attempts.restart_rekey_verification(parse_share_kind(call.target)?, &call.nonce, requester)?;
        Ok(v1::ResetRekeyVerificationResponse { status: verification_status(status) })
    }
);

key_share_call!(
    StartGenerateRootRequest -> StartGenerateRootResponse, GenerateRoot,
    Some(ShareCharge::Attempt),
    |_call| Administer::GenerateRoot(QuorumStep::Start),
    |call, attempts, requester| {
        let otp = Secret::new(call.otp.clone());
        let key = call.pgp_key.clone();
        let (status, otp) = attempts.start_generate_root(otp, key, requester).await?;
        Ok(v1::StartGenerateRootResponse {
            status: root_status(status),
            otp: otp.map_or_else(String::new, |otp| otp.expose().clone()),
        })
    }
);

key_share_call!(
    GetGenerateRootRequest -> GetGenerateRootResponse, GenerateRoot, None,
    |_call| Administer::GenerateRoot(QuorumStep::Show),
    |_call, attempts, requester| {
        let status = attempts.generate_root_status(requester).await?;
        Ok(v1::GetGenerateRootResponse { status: root_status(status) })
    }
);

key_share_call!(
    UpdateGenerateRootRequest -> UpdateGenerateRootResponse, GenerateRoot,
    Some(ShareCharge::Share(&call.share)),
    |call| Administer::GenerateRoot(QuorumStep::Update),
    |call, attempts, requester| {
        let update = attempts.update_generate_root(share(&call.share), &call.nonce, requester).await?;
        Ok(v1::UpdateGenerateRootResponse {
            complete: update.encoded.is_some(),
            encoded_token: update.encoded.map_or_else(String::new, |token| token.expose().clone()),
            status: root_status(update.status),
        })
    }
);

key_share_call!(
    CancelGenerateRootRequest -> CancelGenerateRootResponse, GenerateRoot,
    None,
    |_call| Administer::GenerateRoot(QuorumStep::Cancel),
    |call, attempts, requester| {
        attempts.cancel_generate_root(&call.nonce, requester)?;
        Ok(v1::CancelGenerateRootResponse {})
    }
);
