//! Tokens and leases that exist before a snapshot, and are revoked before and during its restore.
//! The model rejects one that is valid again afterwards, and one that is lost without a revocation.

use std::time::Duration;

use futures_util::future::join_all;
use tenure_proto::v1;
use tokio::time::sleep;

use super::{POLICY, calls::duration};
use crate::{
    client::{Client, DEADLINE, abbreviate},
    model::{Effect, Span, Subject},
    world::{model, random, world},
};

/// The number of tokens. Each has a lease, and a batch token as its child.
const TOKENS: usize = 12;

/// The credentials in the snapshot.
pub struct Credentials(Vec<Family>);

struct Family {
    token: Credential,
    batch: Credential,
    lease: Credential,
}

struct Credential {
    id: String,
    subject: Subject,
}

impl Credential {
    fn new(kind: &str, id: String, parent: Option<&Self>) -> Self {
        let name = format!("saved {kind} {}", abbreviate(&id));
        let parent = parent.map(|parent| parent.subject);
        let span = Span::new(world().now(), world().now());
        let subject = model().lifetimes.created(name, parent, None, span);
        Self { id, subject }
    }
}

impl Credentials {
    pub async fn create(client: &Client) -> Self {
        Self(join_all((0..TOKENS).map(|_| Family::create(client))).await)
    }

    /// Revokes the first credentials, before the restore begins.
    pub async fn revoke_before(&self, client: &Client) {
        let revocations = self.0[..3].iter().map(async |family| {
            while family.revoke(client).await != Effect::Applied {
                sleep(Duration::from_millis(100)).await;
            }
        });
        join_all(revocations).await;
    }

    /// Revokes most of the others, spread over a period that starts now.
    pub async fn revoke_during(&self, client: &Client) {
        let period_ms = random().pick(&[30, 150, 600]);
        let revocations = self.0[3..TOKENS - 1].iter().map(async |family| {
            sleep(random().millis(0..=period_ms)).await;
            family.revoke(client).await;
        });
        join_all(revocations).await;
    }

    /// Tells the model which credentials each node accepts.
    pub async fn look_up(&self, client: &Client) {
        for node in 0..world().plan.nodes {
            join_all(self.0.iter().map(|family| family.look_up(client, node))).await;
        }
    }
}

impl Family {
    async fn create(client: &Client) -> Self {
        let mut request = v1::CreateTokenRequest {
            policies: vec![POLICY.to_owned()],
            ttl: duration(None),
            ..Default::default()
        };
        let auth = client.insist(&request).await.auth.unwrap_or_default();
        let token = Credential::new("token", auth.client_token, None);

        request.set_type(v1::TokenType::Batch);
        let auth = insist_as(client, &token, &request).await.auth;
        let id = auth.unwrap_or_default().client_token;
        let batch = Credential::new("batch token", id, Some(&token));

        let request = v1::GrantLeaseRequest {
            path: format!("saved/{}", world().unique()),
            ttl: duration(None),
            ..Default::default()
        };
        let id = insist_as(client, &token, &request).await.lease_id;
        let lease = Credential::new("lease", id, Some(&token));

        Self {
            token,
            batch,
            lease,
        }
    }

    /// Makes one attempt to revoke the token, or the lease by its prefix.
    async fn revoke(&self, client: &Client) -> Effect {
        let root = client.root();
        let (credential, span, effect) = if random().chance(70) {
            let token = self.token.id.clone();
            let reply = client.send(&root, &v1::RevokeTokenRequest { token }).await;
            (&self.token, reply.span, reply.effect())
        } else {
            let request = v1::RevokePrefixRequest {
                prefix: super::calls::lease_path(&self.lease.id).to_owned(),
                ..Default::default()
            };
            let reply = client.send(&root, &request).await;
            (&self.lease, reply.span, reply.effect())
        };

        model().lifetimes.revoked(credential.subject, span, effect);
        effect
    }

    async fn look_up(&self, client: &Client, node: usize) {
        let request = v1::LookupSelfRequest {};
        for token in [&self.token, &self.batch] {
            observe(client, node, &token.id, &request, token).await;
        }

        let lease_id = self.lease.id.clone();
        let request = v1::LookupLeaseRequest { lease_id };
        observe(client, node, &client.root(), &request, &self.lease).await;
    }
}

async fn insist_as<R: tenure_proto::Rpc>(
    client: &Client,
    caller: &Credential,
    request: &R,
) -> R::Answer {
    loop {
        match client.send(&caller.id, request).await.result {
            Ok(response) => return response,
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Repeats a lookup until the node says whether the credential is valid.
async fn observe<R: tenure_proto::Rpc>(
    client: &Client,
    node: usize,
    caller: &str,
    request: &R,
    credential: &Credential,
) {
    loop {
        let reply = client.call(node, caller, request, DEADLINE, true).await;
        if let "" | "INVALID_TOKEN" | "LEASE_NOT_FOUND" = reply.reason() {
            let is_valid = reply.result.is_ok();
            return model()
                .lifetimes
                .saw(credential.subject, reply.span, is_valid);
        }
        sleep(Duration::from_millis(100)).await;
    }
}
