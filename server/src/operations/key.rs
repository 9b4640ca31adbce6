//! `KeyService` calls. `Administer` defines the permissions that they need. A listener may also
//! allow rekey and generate-root calls without a token.

use tenure_core::{
    barrier::shamir::Share,
    seal::{
        WriteRotationConfig, delete_shares_backup, key_status, rotate, rotation_config,
        shares_backup, write_rotation_config,
    },
    token::{Administer, Permit, Shares, Step},
    types::{Secret, TokenId, Ttl},
};
use tenure_proto::v1;

use super::convert::{duration, timestamp, ttl};
use crate::{
    error::Error,
    pipeline::{
        Access, Call, Effect, EffectContext, Planned, Ration, Scope, UnauthenticatedEndpoint,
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
        Ok(Planned {
            txn: rotate(permit, &mut SystemRandom)?,
            answer: v1::RotateResponse {},
        })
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
        Ok(Planned::answer(v1::GetKeyStatusResponse {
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
        Ok(Planned::answer(v1::GetRotationConfigResponse {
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
            interval: self.interval.map(|_| interval.asked().unwrap_or(Ttl::ZERO)),
        })
    }

    fn plan(
        &self,
        permit: &Permit<'_, WriteRotationConfig>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        Ok(Planned {
            txn: write_rotation_config(permit, &mut SystemRandom)?,
            answer: v1::WriteRotationConfigResponse {},
        })
    }
}

impl Call for v1::GetRekeyBackupRequest {
    const ACCESS: Access = Access::Read;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        target(self.target).map(|of| Administer::Rekey(of, Step::ShowBackup))
    }

    fn plan(
        &self,
        permit: &Permit<'_, Administer>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let kept = shares_backup(permit, target(self.target)?)?;
        let shares = kept.shares.into_iter().map(|share| v1::EncryptedShare {
            pgp_fingerprint: share.fingerprint,
            message: share.message,
        });
        Ok(Planned::answer(v1::GetRekeyBackupResponse {
            nonce: kept.nonce,
            shares: shares.collect(),
        }))
    }
}

impl Call for v1::DeleteRekeyBackupRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        target(self.target).map(|of| Administer::Rekey(of, Step::DeleteBackup))
    }

    fn plan(
        &self,
        permit: &Permit<'_, Administer>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        Ok(Planned {
            txn: delete_shares_backup(permit, target(self.target)?)?,
            answer: v1::DeleteRekeyBackupResponse {},
        })
    }
}

fn target(number: i32) -> Result<Shares, Error> {
    match v1::RekeyTarget::try_from(number) {
        Ok(v1::RekeyTarget::Unspecified | v1::RekeyTarget::Root) => Ok(Shares::Root),
        Ok(v1::RekeyTarget::Recovery) => Ok(Shares::Recovery),
        Err(_) => Err(Error::invalid_argument("target: unknown value")),
    }
}

fn count(field: &str, number: u32) -> Result<u8, Error> {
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
        verification_nonce: status.proof_nonce,
        pgp_fingerprints: status.fingerprints,
        backup: status.backup,
    })
}

fn proof_status(status: VerificationStatus) -> Option<v1::RekeyVerificationStatus> {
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

/// Implements a rekey or generate-root call. A token's policies or the listener authorize it, and
/// the active node executes it.
macro_rules! of_quorum {
    (
        $request:ident -> $answer:ident, $unauthenticated:ident, $ration:expr,
        |$ask:ident| $action:expr, |$call:ident, $attempts:ident, $by:ident| $act:expr
    ) => {
        impl Call for v1::$request {
            const ACCESS: Access = Access::Write;
            type Action = Administer;
            const UNAUTHENTICATED: Option<UnauthenticatedEndpoint> =
                Some(UnauthenticatedEndpoint::$unauthenticated);

            fn ration(&self) -> Option<Ration<'_>> {
                let $ask = self;
                let _ = $ask;
                $ration
            }

            fn action(&self) -> Result<Administer, Error> {
                let $ask = self;
                let _ = $ask;
                Ok($action)
            }

            fn effect<'a>(&'a self, on: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
                let ($call, $attempts, $by) = (self, &on.instance.attempts, &on.requester);
                Some(Box::pin(async move {
                    let done: Result<Self::Answer, Error> = $act;
                    done.map(Some)
                }))
            }
        }
    };
}

of_quorum!(
    StartRekeyRequest -> StartRekeyResponse, Rekey, Some(Ration::Attempt),
    |call| Administer::Rekey(target(call.target)?, Step::Start),
    |call, attempts, by| {
        let plan = RekeyPlan {
            shares: count("shares", call.shares)?,
            threshold: count("threshold", call.threshold)?,
            verify: call.require_verification,
            pgp_keys: call.pgp_keys.clone(),
            backup: call.backup,
        };
        let status = attempts.start_rekey(target(call.target)?, plan, by).await?;
        Ok(v1::StartRekeyResponse { status: rekey_status(status) })
    }
);

of_quorum!(
    GetRekeyRequest -> GetRekeyResponse, Rekey, None,
    |call| Administer::Rekey(target(call.target)?, Step::Show),
    |call, attempts, by| {
        let status = attempts.rekey_status(target(call.target)?, by).await?;
        Ok(v1::GetRekeyResponse { status: rekey_status(status) })
    }
);

of_quorum!(
    UpdateRekeyRequest -> UpdateRekeyResponse, Rekey, Some(Ration::Share(&call.share)),
    |call| Administer::Rekey(target(call.target)?, Step::Update),
    |call, attempts, by| {
        let of = target(call.target)?;
        let made = attempts.update_rekey(of, share(&call.share), &call.nonce, by).await?;
        let shares = made.shares.iter().flatten().map(|share| share.expose().clone());
        Ok(v1::UpdateRekeyResponse {
            complete: made.shares.is_some(),
            shares: shares.collect(),
            in_doubt: made.in_doubt,
            status: rekey_status(made.status),
        })
    }
);

of_quorum!(
    CancelRekeyRequest -> CancelRekeyResponse, Rekey, None,
    |call| Administer::Rekey(target(call.target)?, Step::Cancel),
    |call, attempts, by| {
        attempts.cancel_rekey(target(call.target)?, &call.nonce, by)?;
        Ok(v1::CancelRekeyResponse {})
    }
);

of_quorum!(
    GetRekeyVerificationRequest -> GetRekeyVerificationResponse, Rekey,
    None,
    |call| Administer::Rekey(target(call.target)?, Step::ShowProof),
    |call, attempts, by| {
        let status = proof_status(attempts.rekey_verification(target(call.target)?, by));
        Ok(v1::GetRekeyVerificationResponse { status })
    }
);

of_quorum!(
    VerifyRekeyRequest -> VerifyRekeyResponse, Rekey, Some(Ration::Share(&call.share)),
    |call| Administer::Rekey(target(call.target)?, Step::Prove),
    |call, attempts, _by| {
        let of = target(call.target)?;
        let (status, complete) =
            attempts.prove_rekey(of, share(&call.share), &call.nonce).await?;
        Ok(v1::VerifyRekeyResponse { status: proof_status(status), complete })
    }
);

of_quorum!(
    ResetRekeyVerificationRequest -> ResetRekeyVerificationResponse, Rekey, None,
    |call| Administer::Rekey(target(call.target)?, Step::ResetProof),
    |call, attempts, by| {
        let status = attempts.reset_rekey_proof(target(call.target)?, &call.nonce, by)?;
        Ok(v1::ResetRekeyVerificationResponse { status: proof_status(status) })
    }
);

of_quorum!(
    StartGenerateRootRequest -> StartGenerateRootResponse, GenerateRoot,
    Some(Ration::Attempt),
    |_call| Administer::GenerateRoot(Step::Start),
    |call, attempts, by| {
        let otp = Secret::new(call.otp.clone());
        let key = call.pgp_key.clone();
        let (status, otp) = attempts.start_generate_root(otp, key, by).await?;
        Ok(v1::StartGenerateRootResponse {
            status: root_status(status),
            otp: otp.map_or_else(String::new, |otp| otp.expose().clone()),
        })
    }
);

of_quorum!(
    GetGenerateRootRequest -> GetGenerateRootResponse, GenerateRoot, None,
    |_call| Administer::GenerateRoot(Step::Show),
    |_call, attempts, by| {
        let status = attempts.generate_root_status(by).await?;
        Ok(v1::GetGenerateRootResponse { status: root_status(status) })
    }
);

of_quorum!(
    UpdateGenerateRootRequest -> UpdateGenerateRootResponse, GenerateRoot,
    Some(Ration::Share(&call.share)),
    |call| Administer::GenerateRoot(Step::Update),
    |call, attempts, by| {
        let made = attempts.update_generate_root(share(&call.share), &call.nonce, by).await?;
        Ok(v1::UpdateGenerateRootResponse {
            complete: made.encoded.is_some(),
            encoded_token: made.encoded.map_or_else(String::new, |token| token.expose().clone()),
            status: root_status(made.status),
        })
    }
);

of_quorum!(
    CancelGenerateRootRequest -> CancelGenerateRootResponse, GenerateRoot,
    None,
    |_call| Administer::GenerateRoot(Step::Cancel),
    |call, attempts, by| {
        attempts.cancel_generate_root(&call.nonce, by)?;
        Ok(v1::CancelGenerateRootResponse {})
    }
);
