//! Runs a tidy in bounded steps. Its progress is stored with each step, so any node reports it, and
//! the next active node continues it.

use tenure_core::{
    request_error::RequestError, state::ExpirationHolds, types::limits::PAGE_ROWS_MAX,
};

use super::{
    Revocation, entries,
    tidy_settings::{
        ACME, ACME_BUFFER, CERT_STORE, ENABLED, EXPIRED_ISSUERS, INTERVAL, ISSUER_ASSOCIATIONS,
        ISSUER_BUFFER, PAGE_SIZE, PAUSE, REVOKED_BUFFER, REVOKED_CERTS, SAFETY_BUFFER,
        TidySettings,
    },
};
use crate::{
    fields::Field,
    records::{PeekedRecord, Record},
    request::{Request, Scope},
    secrets::pki::{
        acme, issuers,
        store::{Config, StoredCertificate},
    },
};

const NAME: &str = "tidy";

/// One step of a phase. Returns the next cursor, or `None` if the phase is complete.
type Phase = fn(&mut TidyRun, &mut Request<'_>) -> Result<Option<Vec<u8>>, RequestError>;

/// The phases, each with its status message. A stored run holds an index into this list. CRL
/// entries come first, so that a cancelled run leaves no entry without its revocation record.
const PHASES: [(&str, Phase); 5] = [
    ("Tidying CRLs", TidyRun::tidy_crls),
    ("Tidying revoked certificates", TidyRun::tidy_revocations),
    ("Tidying the certificate store", TidyRun::tidy_certificates),
    ("Tidying issuers", TidyRun::tidy_issuers),
    ("Tidying ACME accounts", TidyRun::tidy_accounts),
];

/// The running or most recent tidy.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct TidyRun {
    #[prost(message, required, tag = "1")]
    pub settings: TidySettings,
    #[prost(uint64, tag = "2")]
    pub started_at_ms: u64,
    /// Absent while the tidy is running.
    #[prost(uint64, optional, tag = "3")]
    pub finished_at_ms: Option<u64>,
    #[prost(bool, tag = "4")]
    pub is_cancelled: bool,
    /// An index into [`PHASES`].
    #[prost(uint32, tag = "5")]
    phase: u32,
    /// The position within the phase.
    #[prost(bytes = "vec", tag = "6")]
    cursor: Vec<u8>,
    #[prost(uint64, tag = "7")]
    examined: u64,
    #[prost(uint64, tag = "8")]
    pub deleted_certificates: u64,
    #[prost(uint64, tag = "9")]
    pub deleted_revocations: u64,
    #[prost(uint64, tag = "10")]
    pub missing_issuers: u64,
    #[prost(uint64, tag = "11")]
    pub deleted_accounts: u64,
}

impl Record for TidyRun {
    const KIND: u8 = 22;
}

impl TidyRun {
    pub fn new(scope: &Scope<'_>, settings: TidySettings) -> Self {
        Self {
            settings,
            started_at_ms: scope.context.now.get(),
            ..Self::default()
        }
    }

    pub fn load(scope: &Scope<'_>) -> Result<Option<Self>, RequestError> {
        scope.get(NAME)
    }

    pub fn save(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        request.put(NAME, self)
    }

    pub fn is_running(&self) -> bool {
        self.finished_at_ms.is_none()
    }

    fn phase(&self) -> Option<(&'static str, Phase)> {
        PHASES.get(usize::try_from(self.phase).ok()?).copied()
    }

    /// Returns what the tidy is doing, if it is running.
    pub fn message(&self) -> Option<&'static str> {
        self.phase()
            .filter(|_| self.is_running())
            .map(|(message, _)| message)
    }

    /// Returns the time, in Unix seconds, before which a certificate must have expired. It is the
    /// same for all steps, so that the phases agree.
    fn cutoff(&self, buffer: &Field) -> u64 {
        (self.started_at_ms / 1_000).saturating_sub(self.settings.get(buffer))
    }

    /// Returns the next page of records.
    fn page<R: Record>(
        &mut self,
        request: &Request<'_>,
    ) -> Result<Vec<PeekedRecord<R>>, RequestError> {
        let size = usize::try_from(self.settings.get(&PAGE_SIZE)).unwrap_or(usize::MAX);
        let rows = request.peek_page(None, &self.cursor, size.min(PAGE_ROWS_MAX))?;
        self.examined += u64::try_from(rows.len()).unwrap_or_default();
        Ok(rows)
    }

    fn tidy_crls(&mut self, request: &mut Request<'_>) -> Result<Option<Vec<u8>>, RequestError> {
        if self.settings.is_on(&REVOKED_CERTS) {
            entries::remove_expired(request, &self.cursor, self.cutoff(&REVOKED_BUFFER))
        } else {
            Ok(None)
        }
    }

    fn tidy_revocations(
        &mut self,
        request: &mut Request<'_>,
    ) -> Result<Option<Vec<u8>>, RequestError> {
        let deletes = self.settings.is_on(&REVOKED_CERTS);
        let counts = self.settings.is_on(&ISSUER_ASSOCIATIONS);
        if !deletes && !counts {
            return Ok(None);
        }

        let config = Config::load(request)?;
        let mut next = None;
        for row in self.page::<Revocation>(request)? {
            if counts && !config.issuers.contains_key(&row.record.issuer_id) {
                self.missing_issuers += 1;
            }
            if deletes && row.record.not_after < self.cutoff(&REVOKED_BUFFER) {
                request.delete::<Revocation>(&row.name);
                self.deleted_revocations += 1;
                // A revoked issuer can have the serial number of another certificate.
                let stored = request.get::<StoredCertificate>(&row.name)?;
                if stored.is_some_and(|stored| stored.not_after == row.record.not_after) {
                    request.delete::<StoredCertificate>(&row.name);
                    self.deleted_certificates += u64::from(self.settings.is_on(&CERT_STORE));
                }
            }
            next = Some(row.cursor);
        }

        Ok(next)
    }

    fn tidy_certificates(
        &mut self,
        request: &mut Request<'_>,
    ) -> Result<Option<Vec<u8>>, RequestError> {
        if !self.settings.is_on(&CERT_STORE) {
            return Ok(None);
        }
        let mut next = None;
        let cutoff = self.cutoff(&SAFETY_BUFFER);
        let revoked_cutoff = self.cutoff(&REVOKED_BUFFER);
        for row in self.page::<StoredCertificate>(request)? {
            next = Some(row.cursor);
            if row.record.not_after >= cutoff.max(revoked_cutoff) {
                continue;
            }
            let is_revoked = request.get::<Revocation>(&row.name)?.is_some();
            if row.record.not_after < if is_revoked { revoked_cutoff } else { cutoff } {
                request.delete::<StoredCertificate>(&row.name);
                self.deleted_certificates += 1;
            }
        }
        Ok(next)
    }

    fn tidy_issuers(&mut self, request: &mut Request<'_>) -> Result<Option<Vec<u8>>, RequestError> {
        if !self.settings.is_on(&EXPIRED_ISSUERS) {
            return Ok(None);
        }
        let config = Config::load(request)?;
        let mut expired = Vec::new();
        for issuer in config.all_issuers(request)? {
            let is_expired = issuer.parse()?.not_after < self.cutoff(&ISSUER_BUFFER);
            if is_expired && issuer.id != config.default_issuer {
                expired.push(issuer.id);
            }
        }
        if !expired.is_empty() {
            issuers::delete_issuers(request, &expired)?;
        }
        Ok(None)
    }

    fn tidy_accounts(
        &mut self,
        request: &mut Request<'_>,
    ) -> Result<Option<Vec<u8>>, RequestError> {
        if !self.settings.is_on(&ACME) {
            return Ok(None);
        }
        let mut rows = self.page::<acme::Account>(request)?;
        let ids = rows.iter().map(|row| row.name.as_str());
        self.deleted_accounts += acme::delete_idle(request, ids, self.cutoff(&ACME_BUFFER))?;
        Ok(rows.pop().map(|last| last.cursor))
    }
}

/// Returns a new automatic tidy, if one is due after the run that finished at `last_ms`.
fn start_automatic(scope: &Scope<'_>, last_ms: u64) -> Result<Option<TidyRun>, RequestError> {
    let settings = TidySettings::load_automatic(scope)?;
    let due_ms = last_ms.saturating_add(settings.get(&INTERVAL).saturating_mul(1_000));
    let is_due = settings.is_on(&ENABLED)
        && scope.context.now.get() >= due_ms
        // After a snapshot restore, expiration is paused until an operator resumes it.
        && scope.context.view.get::<ExpirationHolds>(&())?.is_none();
    Ok(is_due.then(|| TidyRun::new(scope, settings)))
}

/// Runs one step of the current tidy, or of an automatic tidy that is due. Returns whether another
/// step can follow at once.
pub(super) fn step(request: &mut Request<'_>) -> Result<bool, RequestError> {
    let run = match TidyRun::load(request)? {
        Some(run) if run.is_running() => Some(run),
        last => start_automatic(
            request,
            last.and_then(|run| run.finished_at_ms).unwrap_or(0),
        )?,
    };
    let Some(mut run) = run else {
        return Ok(false);
    };

    let now = request.context.now.get();
    let pause_ms = run.examined.saturating_mul(run.settings.get(&PAUSE));
    if pause_ms > now.saturating_sub(run.started_at_ms) {
        return Ok(false);
    }

    // Phases without work need no commit of their own.
    loop {
        let Some((_, phase)) = run.phase() else {
            run.finished_at_ms = Some(now);
            break;
        };
        match phase(&mut run, request)? {
            Some(cursor) => {
                run.cursor = cursor;
                break;
            }
            None => (run.phase, run.cursor) = (run.phase + 1, Vec::new()),
        }
    }

    run.save(request)?;
    Ok(run.is_running())
}
