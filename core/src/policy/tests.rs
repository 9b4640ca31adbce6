//! Policy tests: individual cases, and comparison with an unindexed reference implementation.

mod bounds;
mod classes;
mod decide;
mod format;
mod manage;
mod names;
mod namespaces;
mod parameters;
mod parse;
mod properties;
mod reference;
mod subscriptions;
mod templates;

use super::*;
use crate::types::UnixMillis;

/// Compiles an ACL from policy texts.
fn acl(texts: &[&str]) -> Acl {
    let policies: Vec<_> = texts.iter().map(|text| parse(text).unwrap()).collect();
    Acl::compile(
        &policies.iter().collect::<Vec<_>>(),
        None,
        UnixMillis::new(0),
    )
}

fn allows(acl: &Acl, operation: Operation, path: &str) -> bool {
    acl.decide(path, operation, None).allowed()
}
