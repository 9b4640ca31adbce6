//! `config/sts/{account_id}`: the IAM roles that Tenure assumes to look up principals in other AWS
//! accounts.

use serde_json::json;
use tenure_core::{cluster_version, request_error::RequestError, types::ClusterVersion};

use super::principal::Principal;
use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    records::Record,
    request::{Request, Scope},
};

const ACCOUNT: &str = "account_id";

const ROLE: Field = Field::new(
    "sts_role",
    FieldKind::Text,
    "ARN of an IAM role in the account. It must trust the credentials in config/client, and \
     allow iam:GetUser and iam:GetRole.",
);
const EXTERNAL_ID: Field = Field::new(
    "external_id",
    FieldKind::Text,
    "External ID to pass when assuming the role.",
);

pub(super) const FIELDS: &[Field] = &[ROLE, EXTERNAL_ID];

/// The role to assume in one account, stored under the account's ID.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StsRole {
    #[prost(string, tag = "1")]
    pub arn: String,
    #[prost(string, tag = "2")]
    pub external_id: String,
}

impl Record for StsRole {
    const KIND: u8 = 2;
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<StsRole>(scope.segment(ACCOUNT))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<StsRole>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = request.get::<StsRole>(request.segment(ACCOUNT))?;
    let role = role.ok_or(NOT_FOUND)?;
    let data = json!({ ROLE.name: role.arn, EXTERNAL_ID.name: role.external_id });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    cluster_version::require(request.context.view, ClusterVersion::V3, "config/sts")?;
    let account = request.segment(ACCOUNT);
    let mut role = request.get::<StsRole>(account)?.unwrap_or_default();
    for (field, stored) in [
        (&ROLE, &mut role.arn),
        (&EXTERNAL_ID, &mut role.external_id),
    ] {
        if let Some(text) = request.text(field)? {
            *stored = text;
        }
    }
    let is_valid =
        |found: Principal| found.is_role && found.session.is_empty() && found.account == account;
    if !Principal::parse(&role.arn).is_some_and(is_valid) {
        let problem = "must be the ARN of an IAM role in the account that the path names";
        return Err(RequestError::argument(ROLE.name, problem));
    }
    request.put(account, &role)?;
    Ok(Reply::default())
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let account = request.segment(ACCOUNT);
    request.delete::<StsRole>(account);
    Ok(Reply::default())
}
