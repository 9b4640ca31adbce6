//! `KeyService` calls.

use tenure_proto::v1::{self, RekeyTarget};

use crate::{call::Client, error::Error, retry::Idempotency};

/// Unwraps a response's status, which is required.
fn require_status<T>(status: Option<T>) -> Result<T, Error> {
    status.ok_or_else(|| Error::protocol("the server's response has no status"))
}

fn update_request(target: RekeyTarget, nonce: &str, share: &[u8]) -> v1::UpdateRekeyRequest {
    v1::UpdateRekeyRequest {
        target: target.into(),
        share: share.to_vec(),
        nonce: nonce.to_owned(),
        prepare: false,
    }
}

impl Client {
    /// Adds a barrier key, which encrypts all later writes.
    pub async fn rotate(&self) -> Result<(), Error> {
        self.invoke(v1::RotateRequest {}).await?;
        Ok(())
    }

    /// Returns the status of the current barrier key.
    pub async fn key_status(&self) -> Result<v1::GetKeyStatusResponse, Error> {
        self.invoke(v1::GetKeyStatusRequest {}).await
    }

    /// Returns the settings for automatic key rotation.
    pub async fn rotation_config(&self) -> Result<v1::GetRotationConfigResponse, Error> {
        let request = v1::GetRotationConfigRequest {};
        self.invoke(request).await
    }

    /// Updates the settings for automatic key rotation. Omitted fields keep their values.
    pub async fn write_rotation_config(
        &self,
        request: v1::WriteRotationConfigRequest,
    ) -> Result<(), Error> {
        self.invoke_as(Idempotency::Repeatable, request).await?;
        Ok(())
    }

    /// Starts a rekey, which replaces the key shares.
    pub async fn start_rekey(
        &self,
        request: v1::StartRekeyRequest,
    ) -> Result<v1::RekeyStatus, Error> {
        require_status(self.invoke(request).await?.status)
    }

    /// Returns the progress of a rekey.
    pub async fn rekey_status(&self, target: RekeyTarget) -> Result<v1::RekeyStatus, Error> {
        let request = v1::GetRekeyRequest {
            target: target.into(),
        };
        require_status(self.invoke(request).await?.status)
    }

    /// Submits one of the current key shares. The response to the last one contains the new shares.
    /// Save them, because they are returned only once.
    pub async fn update_rekey(
        &self,
        target: RekeyTarget,
        nonce: &str,
        share: &[u8],
    ) -> Result<v1::UpdateRekeyResponse, Error> {
        self.invoke(update_request(target, nonce, share)).await
    }

    /// Like [`Client::update_rekey`], but does not put new shares into effect. If the response has
    /// `prepared` set, store its shares, and then call `update_rekey` with the same arguments.
    pub async fn prepare_rekey(
        &self,
        target: RekeyTarget,
        nonce: &str,
        share: &[u8],
    ) -> Result<v1::UpdateRekeyResponse, Error> {
        let request = v1::UpdateRekeyRequest {
            prepare: true,
            ..update_request(target, nonce, share)
        };
        self.invoke(request).await
    }

    /// Cancels a rekey. The nonce is required if the client has no token.
    pub async fn cancel_rekey(&self, target: RekeyTarget, nonce: &str) -> Result<(), Error> {
        let request = v1::CancelRekeyRequest {
            target: target.into(),
            nonce: nonce.to_owned(),
        };
        self.invoke(request).await?;
        Ok(())
    }

    /// Returns the progress of verifying the new shares.
    pub async fn rekey_verification(
        &self,
        target: RekeyTarget,
    ) -> Result<v1::RekeyVerificationStatus, Error> {
        let request = v1::GetRekeyVerificationRequest {
            target: target.into(),
        };
        require_status(self.invoke(request).await?.status)
    }

    /// Submits one of the new shares for verification.
    pub async fn verify_rekey(
        &self,
        target: RekeyTarget,
        nonce: &str,
        share: &[u8],
    ) -> Result<v1::VerifyRekeyResponse, Error> {
        let request = v1::VerifyRekeyRequest {
            target: target.into(),
            share: share.to_vec(),
            nonce: nonce.to_owned(),
        };
        self.invoke(request).await
    }

    /// Restarts the verification of the new shares.
    pub async fn reset_rekey_verification(
        &self,
        target: RekeyTarget,
        nonce: &str,
    ) -> Result<v1::RekeyVerificationStatus, Error> {
        let request = v1::ResetRekeyVerificationRequest {
            target: target.into(),
            nonce: nonce.to_owned(),
        };
        require_status(self.invoke(request).await?.status)
    }

    /// Returns the encrypted shares that a rekey backed up.
    pub async fn rekey_backup(
        &self,
        target: RekeyTarget,
    ) -> Result<v1::GetRekeyBackupResponse, Error> {
        let request = v1::GetRekeyBackupRequest {
            target: target.into(),
        };
        self.invoke(request).await
    }

    /// Deletes the backup of encrypted shares.
    pub async fn delete_rekey_backup(&self, target: RekeyTarget) -> Result<(), Error> {
        let request = v1::DeleteRekeyBackupRequest {
            target: target.into(),
        };
        self.invoke_as(Idempotency::Repeatable, request).await?;
        Ok(())
    }

    /// Starts generating a root token. If `otp` is empty, the server generates a one-time password.
    pub async fn start_generate_root(
        &self,
        otp: &str,
    ) -> Result<v1::StartGenerateRootResponse, Error> {
        self.start_generate_root_with(v1::StartGenerateRootRequest {
            otp: otp.to_owned(),
            ..v1::StartGenerateRootRequest::default()
        })
        .await
    }

    /// Like [`Client::start_generate_root`], but also accepts a PGP key instead of a one-time
    /// password.
    pub async fn start_generate_root_with(
        &self,
        request: v1::StartGenerateRootRequest,
    ) -> Result<v1::StartGenerateRootResponse, Error> {
        self.invoke(request).await
    }

    /// Returns the progress of root token generation.
    pub async fn generate_root_status(&self) -> Result<v1::GenerateRootStatus, Error> {
        let request = v1::GetGenerateRootRequest {};
        require_status(self.invoke(request).await?.status)
    }

    /// Submits one of the current key shares. Reaching the threshold generates the root token.
    pub async fn update_generate_root(
        &self,
        nonce: &str,
        share: &[u8],
    ) -> Result<v1::UpdateGenerateRootResponse, Error> {
        let request = v1::UpdateGenerateRootRequest {
            share: share.to_vec(),
            nonce: nonce.to_owned(),
        };
        self.invoke(request).await
    }

    /// Cancels root token generation. The nonce is required if the client has no token.
    pub async fn cancel_generate_root(&self, nonce: &str) -> Result<(), Error> {
        let request = v1::CancelGenerateRootRequest {
            nonce: nonce.to_owned(),
        };
        self.invoke(request).await?;
        Ok(())
    }

    /// Returns whether recovery unseal is enabled, and the progress of enabling it.
    pub async fn recovery_unseal_status(&self) -> Result<v1::RecoveryUnsealStatus, Error> {
        let request = v1::GetRecoveryUnsealRequest {};
        require_status(self.invoke(request).await?.status)
    }

    /// Starts enabling recovery unseal, which lets a quorum of recovery key holders decrypt the
    /// cluster's data without the seal provider.
    pub async fn start_recovery_unseal_setup(&self) -> Result<v1::RecoveryUnsealStatus, Error> {
        let request = v1::StartRecoveryUnsealSetupRequest {};
        require_status(self.invoke(request).await?.status)
    }

    /// Submits one recovery key share. Reaching the threshold enables recovery unseal.
    pub async fn update_recovery_unseal_setup(
        &self,
        nonce: &str,
        share: &[u8],
    ) -> Result<v1::RecoveryUnsealStatus, Error> {
        let request = v1::UpdateRecoveryUnsealSetupRequest {
            share: share.to_vec(),
            nonce: nonce.to_owned(),
        };
        require_status(self.invoke(request).await?.status)
    }

    /// Cancels the attempt to enable recovery unseal.
    pub async fn cancel_recovery_unseal_setup(&self) -> Result<(), Error> {
        let request = v1::CancelRecoveryUnsealSetupRequest {};
        self.invoke(request).await?;
        Ok(())
    }

    /// Disables recovery unseal, which replaces the root key.
    pub async fn disable_recovery_unseal(&self) -> Result<(), Error> {
        let request = v1::DisableRecoveryUnsealRequest {};
        self.invoke(request).await?;
        Ok(())
    }
}
