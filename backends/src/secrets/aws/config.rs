//! How AWS is called, and how long leases live.

use serde_json::json;
use tenure_core::{
    refusal::Refusal,
    types::{Secret, Ttl},
};

use super::{creds, rotation::Rotation};
use crate::{
    aws::{AwsAccount, AwsCall, AwsEndpoint, AwsKeys, AwsQuestion},
    backend::Reply,
    fields::{Field, FieldKind},
    json,
    limits::{AWS_RETRIES_DEFAULT, AWS_RETRIES_MAX},
    records::Record,
    refusals::NOT_FOUND,
    request::{Request, Scope},
};

const ACCESS_KEY: Field = Field::new(
    "access_key",
    FieldKind::Text,
    "Id of the access key of a user who may make and delete others. None: the keys that the node finds, in its \
     environment, in AWS's files, or from the machine or pod that it runs on.",
);
const SECRET_KEY: Field = Field::new(
    "secret_key",
    FieldKind::Text,
    "The secret that belongs to access_key.",
)
.secret();
const REGION: Field = Field::new(
    "region",
    FieldKind::Text,
    "Region of the calls: it also tells which part of AWS is called.",
);
pub(crate) const IAM_ENDPOINT: Field = Field::new(
    "iam_endpoint",
    FieldKind::Text,
    "Where IAM is, if not at AWS's own address.",
);
pub(crate) const STS_ENDPOINT: Field = Field::new(
    "sts_endpoint",
    FieldKind::Text,
    "Where STS is, if not at AWS's own address.",
);
pub(crate) const STS_REGION: Field = Field::new(
    "sts_region",
    FieldKind::Text,
    "Region of the calls of STS; none: as region says.",
);
pub(crate) const RETRIES: Field = Field::new(
    "max_retries",
    FieldKind::Text,
    "How often a call is made again that AWS had no time for; -1: as usual.",
);
const TEMPLATE: Field = Field::new(
    "username_template",
    FieldKind::Text,
    "A template in Go's language that makes the names of new users and sessions.",
);

pub(super) const ROOT_FIELDS: &[Field] = &[
    ACCESS_KEY,
    SECRET_KEY,
    REGION,
    IAM_ENDPOINT,
    STS_ENDPOINT,
    STS_REGION,
    RETRIES,
    TEMPLATE,
];

const LEASE: Field = Field::new(
    "lease",
    FieldKind::Duration,
    "How long a lease lives; 0: as long as the mount says.",
)
.required();
const LEASE_MAX: Field = Field::new(
    "lease_max",
    FieldKind::Duration,
    "How long it lives at most, renewals included; 0: as long as the mount says.",
)
.required();

pub(super) const LEASE_FIELDS: &[Field] = &[LEASE, LEASE_MAX];

/// How AWS is called.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub(super) struct Root {
    #[prost(string, tag = "1")]
    pub access_key: String,
    #[prost(string, tag = "2")]
    pub secret_key: String,
    #[prost(string, tag = "3")]
    region: String,
    #[prost(string, tag = "4")]
    iam_endpoint: String,
    #[prost(string, tag = "5")]
    sts_endpoint: String,
    #[prost(string, tag = "6")]
    sts_region: String,
    /// `None`: as usual.
    #[prost(uint32, optional, tag = "7")]
    retries_max: Option<u32>,
    /// Empty: the usual one.
    #[prost(string, tag = "8")]
    username_template: String,
}

impl Record for Root {
    const KIND: u8 = 0;
}

impl Root {
    /// What is configured; nothing is as good as a configuration that says nothing.
    pub fn of(scope: &Scope<'_>) -> Result<Self, Refusal> {
        Ok(scope.get::<Self>("")?.unwrap_or_default())
    }

    /// The same with another key.
    pub fn with_key(&self, id: &str, secret: &str) -> Self {
        Self {
            access_key: id.to_owned(),
            secret_key: secret.to_owned(),
            ..self.clone()
        }
    }

    pub fn template(&self) -> &str {
        match self.username_template.as_str() {
            "" => creds::DEFAULT_TEMPLATE,
            template => template,
        }
    }

    /// Who calls AWS, and where.
    pub fn account(&self) -> AwsAccount {
        let sts_region = match self.sts_region.as_str() {
            "" => &self.region,
            region => region,
        };
        AwsAccount {
            keys: match self.access_key.as_str() {
                "" => None,
                id => Some(AwsKeys {
                    id: id.to_owned(),
                    secret: Secret::new(self.secret_key.clone()),
                    session_token: None,
                }),
            },
            iam: AwsEndpoint::iam(&self.region, &self.iam_endpoint),
            sts: AwsEndpoint::sts(sts_region, &self.sts_endpoint),
            retries_max: self.retries_max.unwrap_or(AWS_RETRIES_DEFAULT),
        }
    }
}

/// How long the leases on users live. A time of 0 says nothing.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Lease {
    #[prost(uint64, tag = "1")]
    default_s: u64,
    #[prost(uint64, tag = "2")]
    max_s: u64,
}

impl Record for Lease {
    const KIND: u8 = 1;
}

impl Lease {
    /// The usual life and the longest one.
    pub fn of(scope: &Scope<'_>) -> Result<(Option<Ttl>, Option<Ttl>), Refusal> {
        let lease = scope.get::<Self>("")?.unwrap_or_default();
        Ok((lifetime(lease.default_s), lifetime(lease.max_s)))
    }
}

/// A time of 0 says nothing.
pub(super) fn lifetime(seconds: u64) -> Option<Ttl> {
    let ttl = Ttl::from_seconds(seconds).ok();
    ttl.filter(|ttl| !ttl.is_zero())
}

pub(super) fn read_root(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let root = request.get::<Root>("")?.ok_or(NOT_FOUND)?;
    let shown = json!({
        ACCESS_KEY.name: root.access_key,
        REGION.name: root.region,
        IAM_ENDPOINT.name: root.iam_endpoint,
        STS_ENDPOINT.name: root.sts_endpoint,
        STS_REGION.name: root.sts_region,
        RETRIES.name: shown_retries(root.retries_max),
        TEMPLATE.name: root.template(),
    });
    Ok(Reply::json(shown.to_string()))
}

pub(super) fn write_root(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let mut root = Root::of(request)?;
    let before = root.access_key.clone();
    change_keys(
        request,
        (&ACCESS_KEY, &mut root.access_key),
        (&SECRET_KEY, &mut root.secret_key),
    )?;
    for (field, kept) in [
        (&REGION, &mut root.region),
        (&STS_REGION, &mut root.sts_region),
    ] {
        change_region(request, field, kept)?;
    }
    let mut warnings = Vec::new();
    for (field, kept) in [
        (&IAM_ENDPOINT, &mut root.iam_endpoint),
        (&STS_ENDPOINT, &mut root.sts_endpoint),
    ] {
        warnings.extend(change_address(request, field, kept)?);
    }
    if let Some(retries) = retries(request)? {
        root.retries_max = retries;
    }
    if let Some(template) = request.text(&TEMPLATE)? {
        root.username_template = template;
        creds::check_template(TEMPLATE.name, root.template(), request)?;
    }
    if root.access_key != before {
        check_account(request, &root)?;
        // What it knows is about the keys of somebody else.
        request.delete::<Rotation>("");
    }
    request.put("", &root)?;
    Ok(Reply {
        warnings,
        ..Reply::default()
    })
}

/// Refuses a key of another account while users are there: nobody would end them.
fn check_account(request: &Request<'_>, root: &Root) -> Result<(), Refusal> {
    let Some(of_users) = creds::account_of_users(request)? else {
        return Ok(());
    };
    // The old key isn't asked: it may be gone. The new one may have been made a moment ago.
    let own = request.ask_aws(AwsCall {
        account: root.account(),
        asked: AwsQuestion::NewKeys,
    })?;
    match own.get("Account") == Some(of_users.as_str()) {
        true => Ok(()),
        false => Err(Refusal::argument(
            ACCESS_KEY.name,
            "users that were made in another account are still there: revoke their leases first",
        )),
    }
}

/// Takes over an access key with its secret: neither is of use without the other.
pub(crate) fn change_keys(
    request: &Request<'_>,
    (id_field, id): (&Field, &mut String),
    (secret_field, secret): (&Field, &mut String),
) -> Result<(), Refusal> {
    let (new_id, new_secret) = (request.text(id_field)?, request.text(secret_field)?);
    if let Some(new_id) = new_id {
        if new_id != *id && new_secret.is_none() {
            secret.clear();
        }
        *id = new_id;
    }
    if let Some(new_secret) = new_secret {
        *secret = new_secret;
    }
    let is_graphic = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
    for (field, text) in [(id_field, &*id), (secret_field, &*secret)] {
        if !is_graphic(text) {
            return Err(Refusal::argument(field.name, "no key has such characters"));
        }
    }
    match (id.is_empty(), secret.is_empty()) {
        (true, false) => Err(Refusal::argument(
            id_field.name,
            "a secret needs its access key",
        )),
        (false, true) => Err(Refusal::argument(
            secret_field.name,
            "an access key needs its secret",
        )),
        _ => Ok(()),
    }
}

/// Takes over a region, which is a part of addresses.
pub(crate) fn change_region(
    request: &Request<'_>,
    field: &Field,
    kept: &mut String,
) -> Result<(), Refusal> {
    let Some(region) = request.text(field)? else {
        return Ok(());
    };
    let is_good = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if region.len() > 64 || !region.chars().all(is_good) {
        let problem = "a region is small letters, digits and dashes";
        return Err(Refusal::argument(field.name, problem));
    }
    *kept = region;
    Ok(())
}

/// Takes over the address of a service, and warns of plain text that leaves the machine.
pub(crate) fn change_address(
    request: &Request<'_>,
    field: &Field,
    kept: &mut String,
) -> Result<Option<String>, Refusal> {
    let Some(url) = request.text(field)? else {
        return Ok(None);
    };
    // A host alone is meant as AWS's own clients mean it.
    let url = match url.is_empty() || url.contains("://") {
        true => url,
        false => format!("https://{url}"),
    };
    let is_plain = url.starts_with("http://");
    let host = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let host = host.map(|rest| rest.strip_suffix('/').unwrap_or(rest));
    let is_host = |host: &str| {
        let is_good = |c: char| c.is_ascii_alphanumeric() || "-.:[]_".contains(c);
        !host.is_empty() && host.chars().all(is_good)
    };
    if !url.is_empty() && !host.is_some_and(is_host) {
        let problem = "https:// and a host, perhaps with a port";
        return Err(Refusal::argument(field.name, problem));
    }
    let address = host.and_then(|host| host.parse::<std::net::SocketAddr>().ok());
    let is_local = address.is_some_and(|address| address.ip().is_loopback());
    *kept = url;
    Ok((is_plain && !is_local).then(|| {
        format!(
            "{}: its answers cross the network in plain text, and whoever can change them is believed",
            field.name
        )
    }))
}

/// How often to try again: `Some(None)` is the usual number.
pub(crate) fn retries(request: &Request<'_>) -> Result<Option<Option<u32>>, Refusal> {
    let Some(text) = request.text(&RETRIES)? else {
        return Ok(None);
    };
    if text == "-1" || text.is_empty() {
        return Ok(Some(None));
    }
    let number = text
        .parse()
        .ok()
        .filter(|number| *number <= AWS_RETRIES_MAX);
    let problem = format!("a number from 0 to {AWS_RETRIES_MAX}, or -1");
    let number = number.ok_or_else(|| Refusal::argument(RETRIES.name, problem))?;
    Ok(Some(Some(number)))
}

pub(crate) fn shown_retries(retries: Option<u32>) -> i64 {
    retries.map_or(-1, i64::from)
}

pub(super) fn read_lease(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let lease = request.get::<Lease>("")?.ok_or(NOT_FOUND)?;
    let time = |seconds| json::go_duration(Some(lifetime(seconds).unwrap_or(Ttl::ZERO)));
    let shown = json!({ LEASE.name: time(lease.default_s), LEASE_MAX.name: time(lease.max_s) });
    Ok(Reply::json(shown.to_string()))
}

pub(super) fn write_lease(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let mut lease = Lease::default();
    for (field, seconds) in [
        (&LEASE, &mut lease.default_s),
        (&LEASE_MAX, &mut lease.max_s),
    ] {
        if request.is_negative(field) {
            return Err(Refusal::argument(field.name, "not below zero"));
        }
        *seconds = request.duration(field)?.map_or(0, Ttl::as_seconds);
    }
    if lease.max_s > 0 && lease.default_s > lease.max_s {
        return Err(Refusal::argument(LEASE.name, "longer than lease_max"));
    }
    request.put("", &lease)?;
    Ok(Reply::default())
}
