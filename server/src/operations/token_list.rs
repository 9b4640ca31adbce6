//! The `TokenService` calls that list and count tokens.

use std::time::Duration;

use tenure_core::{
    barrier::AccessorHash,
    token::{self, ListTokens, Permit, ScanCursor, TokenFilter, TreePosition},
    types::{Accessor, PolicyName, UnixMillis},
};
use tenure_proto::v1;
use tokio::time::Instant;

use super::{
    convert::{page_rows, page_start, page_token},
    descendants::{self, Omissions},
    token_info::{groups, summary},
    token_role::role_name,
};
use crate::{
    error::Error,
    pipeline::{Access, Call, ListCall, ListHooks, Planned, Scope},
};

impl Call for v1::ListAccessorsRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = ListTokens;

    fn action(&self) -> Result<ListTokens, Error> {
        Ok(ListTokens)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListTokens>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        if !self.ancestor.is_empty() {
            return Ok(Planned::read_only(list_subtree(self, permit)?));
        }
        let after = page_start(&self.page_token, AccessorHash::from_slice)?;
        let limit = page_rows(self.page_size);
        let page = token::list(
            permit,
            &token_filter(self)?,
            after.as_ref(),
            limit,
            &stopwatch(),
        )?;
        Ok(Planned::read_only(v1::ListAccessorsResponse {
            tokens: page.tokens.into_iter().map(summary).collect(),
            next_page_token: page_token(page.next.as_ref().map(|next| next.as_bytes().as_slice())),
            warnings: descendants::omitted(permit)?,
        }))
    }
}

pagination!(v1::ListAccessorsRequest, tokens, |token| token.accessor.clone(); {
    /// A full list has only the accessors, as in Vault and OpenBao.
    fn reduce(&self, page: &mut Self::Answer) {
        for token in &mut page.tokens {
            *token = v1::TokenSummary {
                accessor: std::mem::take(&mut token.accessor),
                ..v1::TokenSummary::default()
            };
        }
    }
});

impl ListCall for v1::CountTokensRequest {}

impl Call for v1::CountTokensRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = ListTokens;

    fn action(&self) -> Result<ListTokens, Error> {
        Ok(ListTokens)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListTokens>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let after = page_start(&self.page_token, |bytes| {
            ScanCursor::parse(permit.context().namespace(), bytes)
        })?;
        let (tokens, next) = token::scan(
            permit,
            self.include_child_namespaces,
            after.as_ref(),
            &stopwatch(),
        )?;

        let omissions = match after {
            None => Omissions::find(permit, self.include_child_namespaces)?,
            Some(_) => Omissions::default(),
        };

        Ok(Planned::read_only(v1::CountTokensResponse {
            groups: groups(&tokens),
            next_page_token: page_token(next.as_ref().map(ScanCursor::as_bytes)),
            warnings: omissions.warnings,
            includes_child_namespaces: self.include_child_namespaces,
            denied_namespaces: omissions.denied,
        }))
    }
}

/// Starts the stopwatch that limits one page of a scan.
pub(super) fn stopwatch() -> impl Fn() -> Duration {
    let started = Instant::now();
    move || started.elapsed()
}

/// Returns a page of the tokens in one subtree.
fn list_subtree(
    call: &v1::ListAccessorsRequest,
    permit: &Permit<'_, ListTokens>,
) -> Result<v1::ListAccessorsResponse, Error> {
    let root = Accessor::parse(&call.ancestor)
        .ok_or_else(|| Error::invalid_argument("ancestor: invalid accessor"))?;
    let after = page_start(&call.page_token, TreePosition::from_slice)?;
    let limit = page_rows(call.page_size);
    let page = token::tree(permit, &root, &token_filter(call)?, after, limit)?;
    let next = page.next.map(|next| next.to_bytes());
    Ok(v1::ListAccessorsResponse {
        tokens: page.tokens.into_iter().map(summary).collect(),
        next_page_token: page_token(next.as_deref()),
        warnings: Vec::new(),
    })
}

fn token_filter(call: &v1::ListAccessorsRequest) -> Result<TokenFilter, Error> {
    let role = match call.role.as_str() {
        "" => None,
        role => Some(role_name("role", role)?),
    };
    let policy = match call.policy.as_str() {
        "" => None,
        name => Some(
            PolicyName::parse(name)
                .map_err(|error| Error::invalid_argument(format!("policy: {error}")))?,
        ),
    };
    let before = call
        .expires_before
        .as_ref()
        .map(to_unix_millis)
        .transpose()?;

    Ok(TokenFilter {
        role,
        policy,
        include_identity_policies: call.include_identity_policies,
        name_prefix: call.display_name_prefix.clone(),
        orphan: call.orphan,
        expires_before: before,
    })
}

/// Converts a timestamp, clamping times before the epoch to the epoch.
fn to_unix_millis(at: &prost_types::Timestamp) -> Result<UnixMillis, Error> {
    let invalid = || Error::invalid_argument("expires_before: invalid timestamp");
    let seconds = u64::try_from(at.seconds.max(0)).map_err(|_| invalid())?;
    let ms = u64::try_from(at.nanos).map_err(|_| invalid())? / 1_000_000;
    seconds
        .checked_mul(1_000)
        .and_then(|all| all.checked_add(ms))
        .map(UnixMillis::new)
        .ok_or_else(invalid)
}
