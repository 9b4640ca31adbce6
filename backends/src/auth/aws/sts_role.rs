//! `config/sts/{account_id}`: the IAM roles that Tenure assumes to look up principals in other AWS
//! accounts.

use tenure_core::request_error::RequestError;

use super::principal::Principal;
use crate::{
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    records::Record,
    request::{Request, Scope},
};

const ACCOUNT: &str = "account_id";

record! {
    /// The role to assume in one account, stored under the account's ID.
    #[derive(Clone, PartialEq)]
    pub(super) struct StsRole {
        /// ARN of an IAM role in the account. It must trust the credentials in config/client, and
        /// allow iam:GetUser and iam:GetRole.
        #[prost(string, tag = 1)]
        pub arn: String = Text.named("sts_role");
        /// External ID to pass when assuming the role.
        #[prost(string, tag = 2)]
        pub external_id: String = Text;
    }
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
    Ok(role.ok_or(NOT_FOUND)?.to_reply())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let account = request.segment(ACCOUNT);
    let mut role = request.get(account)?.unwrap_or_else(StsRole::with_defaults);
    role.update(request)?;
    let is_valid =
        |found: Principal| found.is_role && found.session.is_empty() && found.account == account;
    if !Principal::parse(&role.arn).is_some_and(is_valid) {
        let problem = "must be the ARN of an IAM role in the account that the path names";
        return Err(RequestError::argument(StsRole::FIELD.arn.name, problem));
    }
    request.put(account, &role)?;
    Ok(Reply::default())
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let account = request.segment(ACCOUNT);
    request.delete::<StsRole>(account);
    Ok(Reply::default())
}
