//! The cluster's own state checks. They must raise no alarm on their own, and a bug in the hash must
//! neither stop the cluster nor take a correct node out of service.

use std::{cell::Cell, time::Duration};

use tenure_proto::v1;
use tokio::time::sleep;

use crate::{
    client::Client,
    world::{random, world},
};

/// A bug in the hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HashBug {
    Random,
    DiffersOn(usize),
}

/// The bug that a run has injected.
#[derive(Default)]
pub struct StateChecks {
    /// Remains set until a check has passed again.
    bug: Cell<Option<HashBug>>,
    is_fixed: Cell<bool>,
}

impl StateChecks {
    pub fn inject_bug(&self) {
        let world = world();
        let bug = random().pick(&[
            HashBug::Random,
            HashBug::DiffersOn(world.any_node()),
            HashBug::DiffersOn(world.last_active.get()),
        ]);

        world.trace(format_args!("HASH BUG {bug:?}"));
        world.count("fault", "wrong hash");
        self.bug.set(Some(bug));
    }

    pub fn fix_bug(&self) {
        self.is_fixed.set(true);
    }

    pub fn may_withdraw(&self, node: usize) -> bool {
        self.bug.get() == Some(HashBug::DiffersOn(node))
    }

    pub fn wrong_digest(&self, node: usize) -> Option<Vec<u8>> {
        let mut digest = vec![0; 32];

        match self.bug.get().filter(|_| !self.is_fixed.get())? {
            HashBug::Random => random().fill(&mut digest),
            HashBug::DiffersOn(faulty) if faulty == node => {}
            HashBug::DiffersOn(_) => return None,
        }
        Some(digest)
    }

    /// Ends the run if a node reaches a path that the injected bug does not explain.
    pub fn check_path(&self, node: usize, path: &str) {
        let is_false_alarm = match path {
            "state check failed" | "state check repeated" => self.bug.get().is_none(),
            "suspect leader hands over" => !self.may_withdraw(node),
            _ => false,
        };

        if is_false_alarm {
            world().fail(format_args!("false alarm on n{node}: {path}"));
        }
    }

    /// Runs checks until one passes. The first may have begun during the faults.
    pub async fn verify(&self, client: &Client) {
        while run_check(client).await.verdict != "passed" {}

        self.bug.set(None);
    }
}

async fn run_check(client: &Client) -> v1::StateCheck {
    let id = client.insist(&v1::StartStateCheckRequest {}).await.id;

    loop {
        sleep(Duration::from_millis(250)).await;

        let checks = client.insist(&v1::GetStateCheckRequest {}).await;
        if let Some(last) = checks.last.filter(|last| last.id >= id) {
            return last;
        }
    }
}
