//! Orders. Each is one record with its authorizations, which no other order reuses.

use std::collections::BTreeMap;

use serde_json::json;
use tenure_core::{
    random::push_base62,
    request_error::RequestError,
    types::{RecordId, UnixMillis},
};

use super::{
    authorization::{Authorization, Status},
    directory::{Directory, json_response},
    finalize::Issuance,
    payload,
    problem::{NOT_FOUND, Problem, RATE_LIMITED},
    renewal::CertificateId,
    signed::{Signed, Summary},
};
use crate::{
    backend::RawBody,
    expiring::Expiring,
    limits::{ACME_OPEN_ORDERS_MAX, ACME_ORDER_SECONDS},
    records::Record,
    request::{Request, Scope},
    secrets::pki::validity::format_time,
};

/// The length of a challenge's token. RFC 8555 requires 128 random bits.
const TOKEN_CHARS: usize = 32;

/// An order, stored under its ID in the group of its account. No other account can find it.
#[derive(prost::Message)]
pub(super) struct Order {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    account: String,
    /// Unix seconds.
    #[prost(uint64, tag = "3")]
    pub expires: u64,
    #[prost(message, repeated, tag = "4")]
    pub authorizations: Vec<Authorization>,
    /// The ID of the certificate that it renews (RFC 9773), or empty.
    #[prost(string, tag = "5")]
    replaces: String,
    /// The serial number of its certificate, or empty.
    #[prost(string, tag = "6")]
    pub serial: String,
}

impl Record for Order {
    const KIND: u8 = 27;
}

impl Expiring for Order {
    fn expires_at(&self) -> Option<UnixMillis> {
        Some(UnixMillis::new(self.expires.saturating_mul(1_000)))
    }
}

/// What an account has in use, stored under its ID.
#[derive(prost::Message)]
pub(super) struct Activity {
    /// The expiry time of each pending or ready order, by ID.
    #[prost(btree_map = "string, uint64", tag = "1")]
    open_orders: BTreeMap<String, u64>,
    /// When its last order or certificate expires, in Unix seconds.
    #[prost(uint64, tag = "2")]
    pub active_until: u64,
}

impl Record for Activity {
    const KIND: u8 = 28;
}

impl Activity {
    pub fn load(scope: &Scope<'_>, account: &str) -> Result<Self, RequestError> {
        let mut activity: Self = scope.get(account)?.unwrap_or_default();
        let now = scope.context.now.as_seconds();
        activity.open_orders.retain(|_, expires| *expires > now);
        Ok(activity)
    }
}

impl Order {
    /// Returns an order of the account that signed the request.
    pub fn load(scope: &Scope<'_>, signed: &Signed, id: &str) -> Result<Self, Problem> {
        let order = scope.get_live((&signed.account()?.id, id))?;
        order.ok_or_else(|| NOT_FOUND.because("the account has no such order, or it has expired"))
    }

    pub fn save(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        request.put((&self.account, &self.id), self)
    }

    /// Stops counting the order as open. Its account stays in use until the Unix time `until`.
    pub fn close(&self, request: &mut Request<'_>, until: u64) -> Result<(), RequestError> {
        let mut activity = Activity::load(request, &self.account)?;
        activity.open_orders.remove(&self.id);
        activity.active_until = activity.active_until.max(until);
        request.put(&self.account, &activity)
    }

    /// Returns the names in lower case.
    pub fn names(&self) -> Vec<String> {
        let names = self.authorizations.iter();
        names.map(|one| one.name.to_ascii_lowercase()).collect()
    }

    pub fn status(&self) -> &'static str {
        let statuses = || self.authorizations.iter().map(Authorization::status);
        if !self.serial.is_empty() {
            "valid"
        } else if statuses().all(|status| status == Status::Valid) {
            "ready"
        } else if statuses().all(|status| matches!(status, Status::Valid | Status::Pending)) {
            "pending"
        } else {
            "invalid"
        }
    }

    pub fn to_response(&self, http_status: u16, directory: &Directory) -> RawBody {
        let location = directory.url(&format!("order/{}", self.id));
        let identifiers = self.authorizations.iter();
        let identifiers = identifiers.map(|one| json!({"type": "dns", "value": one.name}));
        let authorizations = (0..self.authorizations.len())
            .map(|index| directory.url(&format!("authorization/{}.{index}", self.id)));

        let mut object = json!({
            "status": self.status(),
            "expires": format_time(self.expires),
            "identifiers": Vec::from_iter(identifiers),
            "authorizations": Vec::from_iter(authorizations),
            "finalize": format!("{location}/finalize"),
        });
        if !self.replaces.is_empty() {
            object["replaces"] = self.replaces.as_str().into();
        }
        if !self.serial.is_empty() {
            object["certificate"] = format!("{location}/cert").into();
        }
        if let Some(error) = self.authorizations.iter().find_map(Authorization::error) {
            object["error"] = error;
        }

        RawBody {
            location,
            ..json_response(http_status, &object)
        }
    }
}

pub(super) fn create(
    request: &mut Request<'_>,
    signed: &Signed,
    summary: &mut Summary,
) -> Result<RawBody, Problem> {
    let account = &signed.account()?.id;
    let names = payload::order_names(&signed.payload)?;
    summary.insert("names".to_owned(), json!(names));
    let replaces = payload::text(&signed.payload, "replaces")?;
    if !replaces.is_empty() {
        CertificateId::parse(replaces)?;
    }

    // The client learns of a problem with the role or the issuer before it sets up any challenge.
    Issuance::prepare(request, &signed.directory, &names)?.leaf(request)?;

    let mut activity = Activity::load(request, account)?;
    if activity.open_orders.len() >= ACME_OPEN_ORDERS_MAX {
        return Err(RATE_LIMITED.because(format!(
            "an account can have at most {ACME_OPEN_ORDERS_MAX} unfinished orders; complete some, \
             or deactivate their authorizations"
        )));
    }

    let authorizations = names.into_iter().map(|name| {
        let mut token = String::new();
        push_base62(request.random, TOKEN_CHARS, &mut token);
        Authorization::new(name, token)
    });
    let order = Order {
        authorizations: authorizations.collect(),
        id: RecordId::issue(request.random).to_string(),
        account: account.clone(),
        expires: request.context.now.as_seconds() + ACME_ORDER_SECONDS,
        replaces: replaces.to_owned(),
        serial: String::new(),
    };

    activity.open_orders.insert(order.id.clone(), order.expires);
    activity.active_until = activity.active_until.max(order.expires);
    request.put(account, &activity)?;
    request.put_expiring((account, &order.id), &order)?;
    Ok(order.to_response(201, &signed.directory))
}

pub(super) fn read(
    request: &mut Request<'_>,
    signed: &Signed,
    _: &mut Summary,
) -> Result<RawBody, Problem> {
    let order = Order::load(request, signed, request.segment("order"))?;
    Ok(order.to_response(200, &signed.directory))
}

/// Deletes one page of expired orders. Returns whether more may remain.
pub(in crate::secrets::pki) fn delete_expired_orders(
    request: &mut Request<'_>,
) -> Result<bool, RequestError> {
    Ok(!request.delete_expired::<Order>()?.next_page.is_empty())
}
