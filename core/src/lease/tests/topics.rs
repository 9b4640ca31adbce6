//! Tests that a watch shares a topic with the events that it delivers, and with few others.

use super::*;
use crate::{
    event::{EventTopic, WatchFilter, WatchLeases, WatchedTokens, page},
    state::{Event, EventSubject, View},
    token::TokenTarget,
};

const OPERATOR: &str = r#"path "sys/leases/*" { capabilities = ["read", "update"] }"#;

fn wakes(event: &Event, topics: &[EventTopic<'_>]) -> bool {
    let mut is_shared = false;
    event.for_each_topic(|topic| is_shared |= topics.contains(&topic));
    is_shared
}

#[test]
fn an_event_wakes_the_watches_that_it_matches() {
    let (mut cluster, root) = TestCluster::with_root(3);
    cluster.write_policy("operator", OPERATOR);
    let parent = cluster.child(&root, "operator");
    let child = cluster.child(&parent, "operator");
    let other = cluster.child(&root, "operator");

    let (mut filters, mut lists) = (Vec::new(), Vec::new());
    for prefix in [None, Some("db"), Some("db/a"), Some("db/a/b"), Some("d")] {
        for ends_only in [false, true] {
            let watch = |readable| WatchLeases {
                prefix: prefix.map(path),
                accessor: None,
                readable,
                names_tokens: false,
                ends_only,
            };
            for (caller, readable) in [(&root, false), (&child, false), (&child, true)] {
                let filter = cluster.read(|context| {
                    let caller = identify(context, caller)?;
                    WatchFilter::open(&authorize(context, &caller, watch(readable))?)
                });
                filters.push(filter.unwrap());
            }
            let ids = [Some(child.clone())];
            let list = cluster.read(|context| WatchedTokens::open(context, &watch(false), &ids));
            lists.push(list.unwrap());
        }
    }

    for owner in [&child, &other] {
        for lease_path in ["db/a", "db/ab", "web"] {
            let id = cluster.grant_default(owner, lease_path);
            (cluster.renew_lease(owner, &id, TtlRequest::Default)).unwrap();
            cluster.revoke_lease(owner, &id).unwrap();
        }
    }
    cluster.grant_default(&other, "db/a");
    cluster.revoke_leases(&root, "db/a").unwrap();
    for token in [other, parent] {
        cluster.revoke(&root, TokenTarget::Id(token)).unwrap();
    }
    cluster.revoke_path(&root, "auth/token/create").unwrap();

    let rows = page(&View::root(&cluster.store, &cluster.barrier), 0, 99).unwrap();
    let events: Vec<Event> = rows.into_iter().flat_map(|(_, events)| events).collect();
    assert!(events.len() > 20, "{events:?}");
    for event in &events {
        for filter in &filters {
            let is_woken = wakes(event, &filter.topics());
            assert!(is_woken || !filter.may_match(event), "{event:?} {filter:?}");
        }
        for list in &lists {
            let is_woken = wakes(event, &list.topics());
            assert_eq!(is_woken, list.may_match(event), "{event:?} {list:?}");
        }
        // The second watch is that of the child's own leases, under any path.
        assert_eq!(
            wakes(event, &filters[1].topics()),
            filters[1].may_match(event)
        );
        if let EventSubject::Lease(_) = event.subject {
            for filter in filters.iter().step_by(3) {
                assert_eq!(wakes(event, &filter.topics()), filter.may_match(event));
            }
        }
    }
}
