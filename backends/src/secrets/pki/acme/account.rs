//! Accounts, and the requests with which clients manage theirs.

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::json;
use tenure_core::{request_error::RequestError, state::Urgency};

use super::{
    binding,
    config::AcmeConfig,
    directory::{Directory, json_response},
    message::WebKey,
    payload,
    problem::{
        ACCOUNT_DOES_NOT_EXIST, ACCOUNT_ENDED, BINDING_REQUIRED, MALFORMED, Problem, RATE_LIMITED,
        UNAUTHORIZED,
    },
    signed::{Signed, Signer, Summary},
};
use crate::{
    backend::RawBody,
    limits::ACME_ACCOUNTS_MAX,
    records::Record,
    request::{Request, Scope},
};

pub(super) const VALID: &str = "valid";
/// Ended by its client, for good.
pub(super) const DEACTIVATED: &str = "deactivated";
/// Ended by an operator, who can undo that.
pub(super) const REVOKED: &str = "revoked";

const ID_BYTES: usize = 16;

/// An account, stored under its ID. Orders never write it, so that they do not conflict with the
/// account's other requests.
#[derive(Clone, prost::Message)]
pub(in crate::secrets::pki) struct Account {
    /// A hash of the directory and the key, so that a key finds its account without an index.
    #[prost(string, tag = "1")]
    pub(super) id: String,
    /// The [`Directory::path`] of the only directory that accepts it.
    #[prost(string, tag = "2")]
    pub(super) directory: String,
    /// The public key, as [`crate::jose::jws::PublicKey`] holds it.
    #[prost(bytes = "vec", tag = "3")]
    pub(super) key: Vec<u8>,
    #[prost(string, tag = "4")]
    pub(super) thumbprint: String,
    #[prost(string, tag = "5")]
    pub(super) status: String,
    #[prost(string, repeated, tag = "6")]
    pub(super) contacts: Vec<String>,
    /// The ID of the binding that it used, or empty.
    #[prost(string, tag = "7")]
    pub(super) binding: String,
    /// Unix seconds.
    #[prost(uint64, tag = "8")]
    pub(super) created: u64,
    /// When it was deactivated or revoked, in Unix seconds, or 0.
    #[prost(uint64, tag = "9")]
    pub(super) ended: u64,
}

impl Record for Account {
    const KIND: u8 = 24;
}

/// The number of the mount's accounts.
#[derive(prost::Message)]
pub(super) struct AccountCount {
    #[prost(uint64, tag = "1")]
    count: u64,
}

impl Record for AccountCount {
    const KIND: u8 = 25;
}

impl AccountCount {
    const NAME: &str = "accounts";

    pub fn load(scope: &Scope<'_>) -> Result<u64, RequestError> {
        Ok(scope.get::<Self>(Self::NAME)?.unwrap_or_default().count)
    }

    pub fn save(request: &mut Request<'_>, count: u64) -> Result<(), RequestError> {
        request.put(Self::NAME, &Self { count })
    }
}

impl Account {
    fn new(scope: &Scope<'_>, directory: &Directory, key: &WebKey) -> Self {
        let hash = digest(
            &SHA256,
            &[directory.path.as_bytes(), &[0], &key.key.0].concat(),
        );
        Self {
            id: hex::encode(hash.as_ref().get(..ID_BYTES).unwrap_or_default()),
            directory: directory.path.clone(),
            key: key.key.0.clone(),
            thumbprint: key.thumbprint.clone(),
            status: VALID.to_owned(),
            created: scope.context.now.as_seconds(),
            ..Self::default()
        }
    }

    fn check_status(&self) -> Result<(), Problem> {
        match self.status.as_str() {
            VALID => Ok(()),
            status => Err(ACCOUNT_ENDED.because(format!("the account is {status}"))),
        }
    }

    /// Fails unless the account may make requests.
    pub(super) fn check_usable(&self, config: &AcmeConfig) -> Result<(), Problem> {
        self.check_status()?;
        if self.binding.is_empty() && config.all_accounts_need_binding() {
            return Err(BINDING_REQUIRED.because(
                "eab_policy now requires an external account binding, and this account has none; \
                 delete the client's stored account, and register with a binding from new-eab",
            ));
        }
        Ok(())
    }

    /// Changes the status. The caller saves the account.
    pub(super) fn set_status(&mut self, request: &mut Request<'_>, status: &str) {
        status.clone_into(&mut self.status);
        self.ended = 0;
        if status != VALID {
            self.ended = request.context.now.as_seconds();
            request.txn.mark_urgent(Urgency::Revocation);
        }
    }

    fn to_response(&self, http_status: u16, directory: &Directory) -> RawBody {
        let object = json!({"status": self.status, "contact": self.contacts});
        RawBody {
            location: directory.url(&format!("account/{}", self.id)),
            ..json_response(http_status, &object)
        }
    }
}

pub(super) fn create(
    request: &mut Request<'_>,
    signed: &Signed,
    summary: &mut Summary,
) -> Result<RawBody, Problem> {
    let Signer::Key(key) = &signed.signer else {
        return Err(MALFORMED.because("the header must have jwk instead of kid"));
    };
    let (directory, payload) = (&signed.directory, &signed.payload);
    let only_finds = payload["onlyReturnExisting"] == true;

    let new = Account::new(request, directory, key);
    let (mut account, http_status) = match request.get::<Account>(&new.id)? {
        Some(known) => {
            summary.insert("account".to_owned(), known.id.as_str().into());
            known.check_status()?;
            // Clients that register again send the binding that they have already used.
            if only_finds || known.check_usable(&directory.config).is_ok() {
                return Ok(known.to_response(200, directory));
            }
            (known, 200)
        }
        None if only_finds => {
            return Err(ACCOUNT_DOES_NOT_EXIST.because("the key has no account in this directory"));
        }
        None => {
            let contacts = payload::contacts(payload)?.unwrap_or_default();
            count_new_account(request)?;
            (Account { contacts, ..new }, 201)
        }
    };

    let proof = &payload["externalAccountBinding"];
    if !proof.is_null() {
        account.binding = binding::spend(request, directory, proof, key)?;
        summary.insert("binding".to_owned(), account.binding.as_str().into());
    } else if directory.config.new_accounts_need_binding() {
        return Err(BINDING_REQUIRED.because(
            "the account needs an external account binding; an operator can create one at new-eab \
             in this directory, or change eab_policy in config/acme",
        ));
    }

    summary.insert("account".to_owned(), account.id.as_str().into());
    request.put(&account.id, &account)?;
    Ok(account.to_response(http_status, directory))
}

fn count_new_account(request: &mut Request<'_>) -> Result<(), Problem> {
    let count = AccountCount::load(request)?;
    if count >= ACME_ACCOUNTS_MAX {
        return Err(RATE_LIMITED.because(format!(
            "a mount can have at most {ACME_ACCOUNTS_MAX} accounts; an operator can delete idle \
             ones with tidy_acme"
        )));
    }
    Ok(AccountCount::save(request, count + 1)?)
}

pub(super) fn update(
    request: &mut Request<'_>,
    signed: &Signed,
    _: &mut Summary,
) -> Result<RawBody, Problem> {
    let stored = signed.account()?;
    if stored.id != request.segment("account") {
        return Err(UNAUTHORIZED.because("the request is signed by another account"));
    }

    let mut account = stored.clone();
    if signed.payload["status"] == DEACTIVATED {
        account.set_status(request, DEACTIVATED);
    } else if let Some(contacts) = payload::contacts(&signed.payload)? {
        account.contacts = contacts;
    }

    if account.status != stored.status || account.contacts != stored.contacts {
        request.put(&account.id, &account)?;
    }
    Ok(account.to_response(200, &signed.directory))
}
