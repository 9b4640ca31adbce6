//! The calls on tokens and leases that several workloads make. Each reports its outcome to the model.

use std::time::Duration;

use futures_util::future::join_all;
use tenure_proto::v1;
use tokio::time::sleep;

use super::{Load, POLICY};
use crate::{
    client::{Reply, abbreviate},
    model::{Effect, Span, Subject},
    world::{model, random, world},
};

/// The prefix of the leases whose events are checked.
pub const LEASE_PREFIX: &str = "sim";
/// A TTL that no run reaches.
const LONG_TTL_MS: u64 = 86_400_000;
/// The server puts this before a token's display name.
const DISPLAY_NAME_PREFIX: &str = "token-";

#[derive(Clone)]
pub struct Token {
    pub id: String,
    pub subject: Subject,
    pub ttl_ms: Option<u64>,
}

#[derive(Clone)]
pub struct Lease {
    pub id: String,
    pub path: String,
    pub subject: Subject,
    pub owner: Token,
    pub ttl_ms: Option<u64>,
}

pub fn duration(ttl_ms: Option<u64>) -> Option<prost_types::Duration> {
    let ttl = Duration::from_millis(ttl_ms.unwrap_or(LONG_TTL_MS));
    ttl.try_into().ok()
}

/// Returns the number that follows `prefix` in a name that a client chose.
pub fn parse_number(name: &str, prefix: &str) -> u64 {
    let number = name.strip_prefix(prefix).and_then(|rest| rest.parse().ok());
    number.unwrap_or_else(|| world().fail(format_args!("no client created {name}")))
}

/// Returns the path that a lease was granted at.
pub fn lease_path(id: &str) -> &str {
    id.rsplit_once('/').map_or(id, |(path, _)| path)
}

/// Records what a reply says about the caller's own token.
pub fn record_caller<T>(caller: &Token, reply: &Reply<T>) {
    match reply.reason() {
        "" => model().lifetimes.saw(caller.subject, reply.span, true),
        "INVALID_TOKEN" => model().lifetimes.saw(caller.subject, reply.span, false),
        _ => {}
    }
}

/// Records what a reply says about a lease that it names. Returns whether it said anything.
fn record_lease<T>(lease: &Lease, reply: &Reply<T>) -> bool {
    record_caller(&lease.owner, reply);
    if reply.reason() == "LEASE_NOT_FOUND" {
        model().lifetimes.saw(lease.subject, reply.span, false);
    }
    matches!(reply.reason(), "" | "LEASE_NOT_FOUND" | "INVALID_TOKEN")
}

pub fn record_renewal(lease: &Lease, span: Span, effect: Effect) {
    model().lifetimes.renewed(lease.subject, span, effect);
    model().events.renewed(&lease.path, effect);
}

impl Load {
    /// Asks `parent`, or the root token, to create a token. Its display name identifies the request.
    pub(super) async fn send_creation(
        &self,
        parent: Option<&Token>,
        mut request: v1::CreateTokenRequest,
    ) -> Option<(v1::Auth, Span)> {
        let number = world().unique();
        request.display_name = number.to_string();
        // A batch token commits nothing, so each attempt gets another one.
        let is_repeatable = random().chance(70) && request.r#type() != v1::TokenType::Batch;
        if is_repeatable {
            request.request_id = number.to_string();
        }
        let caller = parent.map_or_else(|| self.client.root(), |parent| parent.id.clone());
        let record = |reply: &Reply<_>| {
            parent.into_iter().for_each(|one| record_caller(one, reply));
            model().creations.attempted(number, reply.effect());
        };
        let sent = self.send_with_retries(&caller, &request, is_repeatable, record);
        let (response, span) = sent.await?;
        Some((response.auth?, span))
    }

    /// Checks that each existing token was created by a request of its own.
    pub(super) async fn check_token_list(&self) {
        let mut list = v1::ListAccessorsRequest {
            display_name_prefix: DISPLAY_NAME_PREFIX.to_owned(),
            ..Default::default()
        };
        let mut requests = Vec::new();
        loop {
            let page = self.client.insist(&list).await;
            let names = page.tokens.iter().map(|token| &token.display_name);
            requests.extend(names.map(|name| parse_number(name, DISPLAY_NAME_PREFIX)));
            list.page_token = page.next_page_token;
            if list.page_token.is_empty() {
                break;
            }
        }
        let checked = model().creations.check_list(requests);
        checked.unwrap_or_else(|problem| world().fail(problem));
    }

    /// Creates a child of `parent`, or of the root token.
    pub(super) async fn create_token(
        &self,
        parent: Option<&Token>,
        ttl_ms: Option<u64>,
    ) -> Option<Token> {
        self.create_token_with(parent, ttl_ms, Default::default())
            .await
    }

    /// Like [`Self::create_token`], with the other fields of `request`.
    pub(super) async fn create_token_with(
        &self,
        parent: Option<&Token>,
        ttl_ms: Option<u64>,
        request: v1::CreateTokenRequest,
    ) -> Option<Token> {
        let request = v1::CreateTokenRequest {
            policies: vec![POLICY.to_owned()],
            ttl: duration(ttl_ms),
            ..request
        };
        let (auth, span) = self.send_creation(parent, request).await?;
        let id = auth.client_token;
        let (name, parent) = (
            format!("token {}", abbreviate(&id)),
            parent.map(|one| one.subject),
        );
        let subject = model().lifetimes.created(name, parent, ttl_ms, span);
        let token = Token {
            id,
            subject,
            ttl_ms,
        };
        self.tokens.borrow_mut().push(token.clone());
        Some(token)
    }

    /// Returns whether the node said if the token is valid.
    pub(super) async fn look_up_token(&self, node: usize, token: &Token) -> bool {
        let request = v1::LookupSelfRequest {};
        let reply = self.client.send_to(node, &token.id, &request).await;
        record_caller(token, &reply);
        matches!(reply.reason(), "" | "INVALID_TOKEN")
    }

    /// Looks up a token on all nodes at once.
    pub(super) async fn look_up_everywhere(&self, token: &Token) {
        join_all((0..world().plan.nodes).map(|node| self.look_up_token(node, token))).await;
    }

    pub(super) async fn renew_token(&self, token: &Token) -> Effect {
        let increment = duration(token.ttl_ms);
        let request = v1::RenewSelfRequest { increment };
        let reply = self.client.send(&token.id, &request).await;
        record_caller(token, &reply);
        (model().lifetimes).renewed(token.subject, reply.span, reply.effect());
        reply.effect()
    }

    pub(super) async fn revoke_token(&self, token: &Token) -> Effect {
        let request = v1::RevokeTokenRequest {
            token: token.id.clone(),
        };
        let reply = self.client.send(&self.client.root(), &request).await;
        (model().lifetimes).revoked(token.subject, reply.span, reply.effect());
        reply.effect()
    }

    pub(super) async fn revoke_self(&self, token: &Token) -> Effect {
        let reply = self.client.send(&token.id, &v1::RevokeSelfRequest {}).await;
        record_caller(token, &reply);
        (model().lifetimes).revoked(token.subject, reply.span, reply.effect());
        reply.effect()
    }

    pub(super) async fn grant_lease(&self, owner: &Token, ttl_ms: Option<u64>) -> Option<Lease> {
        let path = format!("{LEASE_PREFIX}/{}", world().unique());
        let request = v1::GrantLeaseRequest {
            path: path.clone(),
            ttl: duration(ttl_ms),
            request_id: path.clone(),
            ..Default::default()
        };
        let record = |reply: &Reply<_>| {
            record_caller(owner, reply);
            model().events.attempted(&path, reply.effect());
        };
        model().events.requested(&path, world().now());
        let (response, span) = self
            .send_with_retries(&owner.id, &request, true, record)
            .await?;
        let name = format!("lease {path}");
        let subject = (model().lifetimes).created(name, Some(owner.subject), ttl_ms, span);
        let lease = Lease {
            id: response.lease_id,
            owner: owner.clone(),
            path,
            subject,
            ttl_ms,
        };
        self.leases.borrow_mut().push(lease.clone());
        Some(lease)
    }

    /// Returns whether the node said if the lease is valid.
    pub(super) async fn look_up_lease(&self, node: usize, lease: &Lease) -> bool {
        let request = v1::LookupLeaseRequest {
            lease_id: lease.id.clone(),
        };
        let reply = self.client.send_to(node, &lease.owner.id, &request).await;
        if reply.result.is_ok() {
            model().lifetimes.saw(lease.subject, reply.span, true);
        }
        record_lease(lease, &reply)
    }

    pub(super) async fn renew_lease(&self, lease: &Lease) -> Effect {
        let request = v1::RenewLeaseRequest {
            lease_id: lease.id.clone(),
            increment: duration(lease.ttl_ms),
        };
        let reply = self.client.send(&lease.owner.id, &request).await;
        record_lease(lease, &reply);
        record_renewal(lease, reply.span, reply.effect());
        reply.effect()
    }

    /// Revokes a lease by its ID, or by its path.
    pub(super) async fn revoke_lease(&self, lease: &Lease) -> Effect {
        let (span, effect) = if random().chance(30) {
            let request = v1::RevokePrefixRequest {
                prefix: lease.path.clone(),
                ..Default::default()
            };
            let reply = self.client.send(&self.client.root(), &request).await;
            (reply.span, reply.effect())
        } else {
            let request = v1::RevokeLeaseRequest {
                lease_id: lease.id.clone(),
                ..Default::default()
            };
            let reply = self.client.send(&lease.owner.id, &request).await;
            record_lease(lease, &reply);
            (reply.span, reply.effect())
        };
        model().lifetimes.revoked(lease.subject, span, effect);
        effect
    }

    /// Finds out whether a token is valid.
    pub(super) async fn settle_token(&self, token: &Token) {
        while !self.look_up_token(world().any_node(), token).await {
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Finds out whether a lease is valid.
    pub(super) async fn settle_lease(&self, lease: &Lease) {
        while !self.look_up_lease(world().any_node(), lease).await {
            sleep(Duration::from_millis(100)).await;
        }
    }
}
