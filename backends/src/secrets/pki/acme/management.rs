//! Lets operators list, revoke and tidy accounts.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{
    account::{Account, AccountCount, DEACTIVATED, REVOKED, VALID},
    order::Activity,
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    records,
    request::Request,
    secrets::pki::validity::format_time,
};

const STATUS: Field = Field::new(
    "status",
    FieldKind::Choice(&[VALID, REVOKED]),
    "`revoked` rejects the account's requests, and `valid` accepts them again.",
)
.required();

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::List,
        "acme/mgmt/account/keyid",
        list,
        "List the ACME accounts.",
    ),
    Endpoint::new(
        Verb::Read,
        "acme/mgmt/account/keyid/{keyid}",
        read,
        "Read an ACME account.",
    ),
    Endpoint {
        fields: &[STATUS],
        ..Endpoint::new(
            Verb::Write,
            "acme/mgmt/account/keyid/{keyid}",
            write,
            "Revoke or reinstate an ACME account. Its certificates stay valid.",
        )
    },
];

fn describe(account: &Account) -> Value {
    json!({
        "key_id": account.id,
        "status": account.status,
        "contacts": account.contacts,
        "directory": account.directory,
        "created_time": format_time(account.created),
        "revoked_time": match account.ended {
            0 => String::new(),
            ended => format_time(ended),
        },
        "eab": match account.binding.as_str() {
            "" => json!({}),
            id => json!({"eab_id": id}),
        },
    })
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut key_info = BTreeMap::new();
    let reply = request.list_filtered::<Account>(None, |row| {
        key_info.insert(
            row.name.clone(),
            describe(&records::decode(row)?).to_string(),
        );
        Ok(true)
    })?;
    Ok(Reply { key_info, ..reply })
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let account = request.get(request.segment("keyid"))?.ok_or(NOT_FOUND)?;
    Ok(Reply::json(describe(&account).to_string()))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let account = request.get::<Account>(request.segment("keyid"))?;
    let mut account =
        account.ok_or_else(|| RequestError::invalid("no ACME account has this ID"))?;

    match request.text(&STATUS)?.unwrap_or_default().as_str() {
        "" => {
            return Err(RequestError::argument(
                STATUS.name,
                "must be valid or revoked",
            ));
        }
        VALID if account.status == DEACTIVATED => {
            let problem = "the account's client has deactivated it, which cannot be undone";
            return Err(RequestError::argument(STATUS.name, problem));
        }
        status if account.status == status || account.status == DEACTIVATED => {}
        status => {
            account.set_status(request, status);
            request.put(&account.id, &account)?;
        }
    }
    Ok(Reply::json(describe(&account).to_string()))
}

/// Deletes those of the accounts that have no binding, and whose orders and certificates all expired
/// before `cutoff`, in Unix seconds. Returns how many it deleted.
pub(in crate::secrets::pki) fn delete_idle<'i>(
    request: &mut Request<'_>,
    ids: impl Iterator<Item = &'i str>,
    cutoff: u64,
) -> Result<u64, RequestError> {
    let mut deleted = 0;
    for id in ids {
        let account = request.get::<Account>(id)?;
        if account.is_some_and(|account| account.binding.is_empty() && account.created < cutoff)
            && Activity::load(request, id)?.active_until < cutoff
        {
            request.delete::<Account>(id);
            request.delete::<Activity>(id);
            deleted += 1;
        }
    }

    if deleted > 0 {
        let count = AccountCount::load(request)?;
        AccountCount::save(request, count.saturating_sub(deleted))?;
    }
    Ok(deleted)
}
