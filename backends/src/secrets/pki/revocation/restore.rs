//! Keeps revoked certificates and issuers revoked in a restore.

use tenure_core::request_error::RequestError;

use super::{
    Revocation,
    crl::CrlSignatures,
    entries::{Chunk, NewEntry},
    sha256,
};
use crate::{
    restore::{MountRestore, RecordChange},
    secrets::pki::store::{Issuer, StoredCertificate},
};

pub(in crate::secrets::pki) fn correct(
    mount: &mut MountRestore<'_, '_>,
) -> Result<(), RequestError> {
    // The later revocations of a deleted mount were deleted with it.
    if mount.is_deleted {
        return Ok(());
    }

    mount.for_each_change::<Revocation>(None, |mount, change| {
        // Tidy has deleted the revocation of an expired certificate.
        if change.live.is_none() {
            return Ok(());
        }

        mount.out.report.certificates += 1;
        mount.copy::<StoredCertificate>(&change.name)?;
        mount.keep_live(&change)
    })?;

    // The CRLs continue from their live entries and numbers, because clients keep the highest number.
    mount.keep_all_live::<NewEntry>()?;
    mount.keep_all_live::<Chunk>()?;
    mount.keep_all_live::<CrlSignatures>()?;

    mount.for_each_change(None, keep_issuer_revoked)
}

fn keep_issuer_revoked(
    mount: &mut MountRestore<'_, '_>,
    mut change: RecordChange<Issuer>,
) -> Result<(), RequestError> {
    let Some(mut issuer) = change.saved.take().filter(|saved| saved.revoked_at_ms == 0) else {
        return Ok(());
    };

    issuer.revoked_at_ms = match &change.live {
        Some(live) => live.revoked_at_ms,
        // A revocation outlives its issuer.
        None => {
            let certificate = issuer.parse()?;
            Revocation::load(&mount.live, &certificate.serial)?
                .filter(|found| {
                    found.fingerprint.is_empty()
                        || found.fingerprint == sha256(certificate.signed.body)
                })
                .map_or(0, |found| found.revoked_at_ms)
        }
    };
    if issuer.revoked_at_ms == 0 {
        return Ok(());
    }

    issuer.issues_certificates = false;
    mount.replace(&change, &issuer)
}
