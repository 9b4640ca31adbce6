//! The scope of a watch: the caller's own leases, a prefix, one token, or all leases. Each lease's
//! removal is reported once.

use std::collections::BTreeMap;

use tenure_client::proto::WatchRequest;
use tenure_client::proto::lease_event::Subject;

use super::{grant_lease, open_watch, read_events, summaries, summarize, watch};
use crate::{TestResult, create_token, run, stable_cluster, token_request};

/// Allows a token to watch and manage its own leases.
const OWN_LEASES_POLICY: &str = r#"path "sys/leases/watch/*" { capabilities = ["read"] }
path "sys/leases/*" { capabilities = ["update", "list"] }"#;

/// Number of leases that are looked up as soon as their event arrives.
const GRANTS: usize = 20;

/// Grants, renewals, revocations and expiries are each delivered once and in order, on every node,
/// and only to authorized watchers.
#[test]
fn watch_delivers_only_authorized_events() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        root.write_policy("watcher", OWN_LEASES_POLICY).await?;
        let request = tenure_client::proto::CreateTokenRequest {
            policies: vec!["watcher".into()],
            ..token_request("one")
        };
        let (owner, accessor) = create_token(&root, request.clone()).await?;
        let (other_owner, _) = create_token(&root, request).await?;
        for index in 0..3 {
            let base = format!("scopes/{index}");
            let node = cluster.node(index)?;
            let (owner, other_owner) =
                (node.client_with_token(&owner), node.client_with_token(&other_owner));
            let mut own_watch = open_watch(watch(&owner, &base, None)).await?;
            let mut root_watch =
                open_watch(watch(&cluster.root_at((index + 1) % 3)?, &base, None)).await?;
            let by_token = WatchRequest { accessor: accessor.clone(), ..WatchRequest::default() };
            let mut token_watch =
                open_watch(cluster.root_at((index + 2) % 3)?.watch(by_token.clone())).await?;
            let error = other_owner
                .watch(by_token)
                .next()
                .await
                .err()
                .ok_or("watching another token succeeded without sudo")?;
            ensure!(error.reason() == Some("SUDO_REQUIRED"), "{error}");

            let own_lease = grant_lease(&owner, &format!("{base}/mine"), 3600).await?;
            let other_lease = grant_lease(&other_owner, &format!("{base}/theirs"), 3600).await?;
            let sibling = grant_lease(&owner, &format!("{base}-beside"), 3600).await?;
            owner.renew_lease(&own_lease, None).await?;
            owner.revoke_lease(&own_lease).await?;
            let expiring_lease = grant_lease(&owner, &format!("{base}/brief"), 1).await?;
            let own_events = read_events(&mut own_watch, 5).await?;
            for event in [0, 1, 3].map(|at| &own_events[at]) {
                ensure!(event.owner_accessor == accessor, "{event:?}");
            }
            let expected = [
                format!("granted {own_lease}"),
                format!("renewed {own_lease}"),
                format!("revoked {own_lease}"),
                format!("granted {expiring_lease}"),
                format!("expired {expiring_lease}"),
            ];
            ensure!(summaries(&own_events) == expected, "{:?}", summaries(&own_events));
            let all_events = summaries(&read_events(&mut root_watch, 6).await?);
            ensure!(all_events[1] == format!("granted {other_lease}"), "{all_events:?}");
            let token_events = summaries(&read_events(&mut token_watch, 6).await?);
            ensure!(token_events[1] == format!("granted {sibling}"), "{token_events:?}");
        }
        Ok(())
    });
}

/// Once any node delivers an event, its change is readable through every node. Fails if events are
/// committed before the change.
#[test]
fn delivered_event_is_readable_on_every_node() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        for index in 0..3 {
            let prefix = format!("told/{index}");
            let mut grant_watch =
                open_watch(watch(&cluster.root_at(index)?, &prefix, None)).await?;
            let (client, path) = (cluster.client()?, prefix.clone());
            let grants = tokio::spawn(async move {
                for number in 0..GRANTS {
                    grant_lease(&client, &format!("{path}/{number}"), 3600).await?;
                }
                TestResult::Ok(())
            });
            let mut received = 0;
            while received < GRANTS {
                let seen = read_events(&mut grant_watch, 1).await?;
                received += seen.len();
                for event in &seen {
                    let Some(Subject::LeaseId(id)) = &event.subject else {
                        bail!("{}", summarize(event));
                    };
                    for node in 0..3 {
                        let read = cluster.root_at(node)?.lookup_lease(id).await;
                        read.map_err(|error| {
                            format!("{} at node {node}: {error}", summarize(event))
                        })?;
                    }
                }
            }
            grants.await??;
        }
        Ok(())
    });
}

/// Revoking a prefix or a token tree immediately emits one event for the tombstone, the record that
/// marks the whole prefix or tree as revoked until it is cleaned up. Each lease's removal is then
/// reported once, also to its owner.
#[test]
fn tombstones_are_reported_once() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        root.write_policy("watcher", OWN_LEASES_POLICY).await?;
        let request = tenure_client::proto::CreateTokenRequest {
            policies: vec!["watcher".into(), "service".into()],
            ..token_request("parent")
        };
        let (parent, parent_accessor) = create_token(&root, request.clone()).await?;
        let (child, _) =
            create_token(&cluster.node(0)?.client_with_token(&parent), request.clone()).await?;
        let (owner, _) = create_token(&root, request).await?;
        let (child, owner) = (
            cluster.node(1)?.client_with_token(&child),
            cluster.node(2)?.client_with_token(&owner),
        );
        let mut root_watch = open_watch(watch(&cluster.root_at(1)?, "", None)).await?;
        let mut own_watch = open_watch(watch(&owner, "fleet", None)).await?;
        let (mut fleet, mut tree) = (Vec::new(), Vec::new());
        for number in 0..300 {
            fleet.push(grant_lease(&owner, &format!("fleet/{number}"), 3600).await?);
        }
        for number in 0..40 {
            tree.push(grant_lease(&child, &format!("tree/{number}"), 3600).await?);
        }
        root.revoke_prefix("fleet").await?;
        root.revoke_token(&parent).await?;
        // Expect 340 grants, 2 tombstones and 340 removals. The owner's watch sees 300 grants
        // and 300 removals.
        let seen = summaries(&read_events(&mut root_watch, 682).await?);
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        seen.iter().for_each(|event| *counts.entry(event).or_default() += 1);
        for id in fleet.iter().chain(&tree) {
            for expected in [format!("granted {id}"), format!("revoked {id}")] {
                ensure!(counts.get(expected.as_str()) == Some(&1), "{expected}: not once");
            }
        }
        let position_of = |expected: &str| seen.iter().position(|event| event == expected);
        let (prefix, token) = (
            position_of("revoked prefix fleet"),
            position_of(&format!("revoked token {parent_accessor}")),
        );
        let first_removal = seen.iter().position(|event| event.starts_with("revoked fleet"));
        ensure!(
            prefix.is_some() && token.is_some() && prefix < first_removal,
            "{prefix:?} {token:?} {first_removal:?}"
        );
        let own_watch = summaries(&read_events(&mut own_watch, 600).await?);
        ensure!(own_watch.iter().all(|event| event.contains(" fleet/")), "a foreign event");
        let removals = own_watch.iter().filter(|event| event.starts_with("revoked ")).count();
        ensure!(removals == 300, "{removals} removals");
        Ok(())
    });
}
