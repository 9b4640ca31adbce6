//! Namespaces that are deleted while they are in use, and created again. All have a secret with the
//! same name, whose history the model keeps by namespace ID.
//!
//! A call of unknown outcome can arrive after a namespace has been replaced by a namesake. Everything
//! that a namesake must lack is therefore written with the old namespace's own token.

use std::time::Duration;

use tenure_proto::{Rpc, v1};
use tokio::time::sleep;

use super::{
    Load, Workload,
    calls::{Token, duration, record_caller},
    kv, policy_request,
};
use crate::{
    client::{Client, DEADLINE, abbreviate},
    model::{Effect, Span, Subject, Write},
    world::{model, random, world},
};

/// The namespace that is never deleted. The others are its children or its siblings.
const RESIDENT: &str = "resident";
const ADMIN: &str = "admin";
const SECRET: &str = kv::KEYS[0];
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub async fn start(load: &'static Load) {
    let resident: &'static Tenant = Box::leak(Box::new(Tenant::create(load, "", RESIDENT).await));

    load.every(Workload::Tenants, 600..=2_400, move |load| {
        replace_tenant(load, resident)
    });
    load.spawn(async move {
        load.stop.cancelled().await;
        resident.settle().await;
    });
}

async fn replace_tenant(load: &'static Load, resident: &Tenant) -> Option<()> {
    let parent = random().pick(&["", RESIDENT]);
    let name = format!("team-{}", world().unique());
    let creation = Tenant::create(load, parent, &name);
    let tenant = load.stop.run_until_cancelled(creation).await?;

    tokio::join!(
        tenant.write_and_read(),
        resident.write_and_read(),
        tenant.check_denied_in(&resident.client),
        tenant.check_denied_in(load.client),
    );

    let deletion = delete_in_use(load, &tenant).await;
    if deletion == Deletion::Rejected {
        tenant.settle().await;
        return None;
    }
    tenant.wait_until_deleted().await;

    if deletion == Deletion::Acknowledged && !load.stop.is_cancelled() {
        load.spawn(async move { check_namesake(load, &tenant, parent).await });
    }
    Some(())
}

/// Deletes a namespace while its administrator writes a secret, creates an orphan token, and may
/// create a child namespace.
async fn delete_in_use(load: &Load, tenant: &Tenant) -> Deletion {
    let delete = async {
        load.wait(0..=60).await;
        let deletion = tenant.delete().await;
        load.probe_everywhere(async |node| load.look_up_token(node, &tenant.admin).await)
            .await;
        deletion
    };
    let create_child = async {
        load.wait(0..=120).await;
        random().chance(30) && tenant.send(&creation_request("child")).await.is_some()
    };
    let (deletion, has_child, orphan, ()) = tokio::join!(
        delete,
        create_child,
        tenant.create_orphan(load),
        tenant.write_and_read()
    );

    if has_child && deletion != Deletion::Rejected {
        world().fail(format_args!(
            "{} was deleted although it has a child",
            tenant.name
        ));
    }
    if let Some(orphan) = orphan {
        load.look_up_everywhere(&orphan).await;
    }
    deletion
}

/// Creates a deleted namespace again. An inherited mount would fail the creation, and an inherited
/// secret the model.
async fn check_namesake(load: &Load, deleted: &Tenant, parent: &str) {
    let namesake = Tenant::create(load, parent, &deleted.name).await;
    if namesake.id == deleted.id {
        world().fail(format_args!("{} has its old ID again", deleted.name));
    }

    tokio::join!(
        namesake.settle(),
        deleted.check_denied_in(&namesake.client),
        load.look_up_everywhere(&deleted.admin),
    );
    world().count("path", "namespace created again");
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Deletion {
    Acknowledged,
    /// Acknowledged after an attempt of unknown outcome, which could still delete a namesake.
    Repeated,
    /// The namespace has a child.
    Rejected,
}

struct Tenant {
    name: String,
    id: String,
    /// The namespace's lifetime, which is the parent of its tokens' lifetimes.
    subject: Subject,
    admin: Token,
    client: Client,
    /// A client in the parent namespace.
    parent: Client,
}

impl Tenant {
    /// Creates a namespace with an administrator and a kv mount.
    async fn create(load: &Load, parent: &str, name: &str) -> Self {
        let path = format!("{parent}/{name}");
        let client = load.client.in_namespace(path.trim_start_matches('/'));
        let parent = load.client.in_namespace(parent);

        let start = world().now();
        let created = parent.insist(&creation_request(name)).await;
        let id = created.namespace.unwrap_or_default().id;

        let policy = policy_request(ADMIN, "*", r#""create", "read", "update", "sudo""#);
        let token = token_request();
        let (_, issued) = tokio::join!(client.insist(&policy), client.insist(&token));

        let span = Span::new(start, world().now());
        let subject = model()
            .lifetimes
            .created(format!("namespace {id}"), None, None, span);
        let tenant = Self {
            name: name.to_owned(),
            admin: record_token(load, issued, subject, span),
            id,
            subject,
            client,
            parent,
        };

        while tenant.send(&kv::mount_request()).await.is_none() {
            sleep(RETRY_INTERVAL).await;
        }
        tenant
    }

    /// Makes one attempt as the administrator.
    async fn send<R: Rpc>(&self, request: &R) -> Option<(R::Answer, Span)> {
        let reply = self.client.send(&self.admin.id, request).await;
        record_caller(&self.admin, &reply);
        Some((reply.result.ok()?, reply.span))
    }

    async fn create_orphan(&self, load: &Load) -> Option<Token> {
        let request = v1::CreateTokenRequest {
            no_parent: true,
            r#type: random()
                .pick(&[v1::TokenType::Service, v1::TokenType::Batch])
                .into(),
            ..token_request()
        };

        load.wait(0..=60).await;
        let (issued, span) = self.send(&request).await?;
        Some(record_token(load, issued, self.subject, span))
    }

    async fn write_and_read(&self) {
        let value = world().unique();
        let request = kv::put_request(SECRET, &value.to_string());
        let reply = self.client.send(&self.admin.id, &request).await;

        record_caller(&self.admin, &reply);
        let write = Write {
            value,
            follows: None,
        };
        model()
            .sequences
            .attempted(&self.id, write, reply.span, reply.effect());
        if let Ok(written) = reply.result {
            model()
                .sequences
                .saw(&self.id, reply.span, written.version, Some(value));
        }

        self.read().await;
    }

    /// Returns whether the node reported the secret or its absence.
    async fn read(&self) -> bool {
        let reply = self
            .client
            .send(&self.admin.id, &kv::get_request(SECRET))
            .await;
        record_caller(&self.admin, &reply);

        let Some((span, version, value)) = kv::observation(reply) else {
            return false;
        };
        model().sequences.saw(&self.id, span, version, value);
        true
    }

    async fn settle(&self) {
        while !self.read().await {
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Checks that the administrator cannot read the secret of the client's namespace.
    async fn check_denied_in(&self, other: &Client) {
        let reply = other.send(&self.admin.id, &kv::get_request(SECRET)).await;

        if let Some((span, ..)) = kv::observation(reply) {
            world().fail(format_args!(
                "{}'s token read another namespace in {span}",
                self.name
            ));
        }
    }

    /// Repeats the deletion until it is acknowledged or rejected.
    async fn delete(&self) -> Deletion {
        let request = v1::DeleteNamespaceRequest {
            name: self.name.clone(),
        };
        let root = self.parent.root();
        let mut on_success = Deletion::Acknowledged;

        loop {
            let reply = self.parent.send(&root, &request).await;
            model()
                .lifetimes
                .revoked(self.subject, reply.span, reply.effect());

            match (reply.effect(), reply.reason()) {
                (Effect::Applied, _) => return on_success,
                (_, "NAMESPACE_HAS_CHILDREN") => return Deletion::Rejected,
                (Effect::Unknown, _) => on_success = Deletion::Repeated,
                (Effect::NotApplied, _) => {}
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// The workloads cannot finish before this returns, which limits the time of a deletion.
    async fn wait_until_deleted(&self) {
        let request = v1::ReadNamespaceRequest {
            name: self.name.clone(),
        };
        let root = self.parent.root();

        loop {
            let node = world().any_node();
            let reply = self
                .parent
                .call(node, &root, &request, DEADLINE, true)
                .await;
            let is_deleted = match reply.result {
                // A delayed attempt to create the namespace may have created a namesake.
                Ok(found) => found.namespace.unwrap_or_default().id != self.id,
                Err(failure) => failure.reason == "NAMESPACE_NOT_FOUND",
            };

            if is_deleted {
                return;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

fn creation_request(name: &str) -> v1::WriteNamespaceRequest {
    v1::WriteNamespaceRequest {
        name: name.to_owned(),
        ..Default::default()
    }
}

fn token_request() -> v1::CreateTokenRequest {
    v1::CreateTokenRequest {
        policies: vec![ADMIN.to_owned()],
        ttl: duration(None),
        ..Default::default()
    }
}

/// Adds a token of a namespace to the model, and to those that are looked up at the end of the run.
fn record_token(
    load: &Load,
    issued: v1::CreateTokenResponse,
    namespace: Subject,
    span: Span,
) -> Token {
    let id = issued.auth.unwrap_or_default().client_token;
    let name = format!("token {}", abbreviate(&id));
    let subject = model().lifetimes.created(name, Some(namespace), None, span);

    let token = Token {
        id,
        subject,
        ttl_ms: None,
    };
    load.tokens.borrow_mut().push(token.clone());
    token
}
