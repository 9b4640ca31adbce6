//! The operator's key shares: unsealing, rekeying, and the rule that the node that acknowledged a
//! rekey never goes back to the replaced share. The key always has a single share.

use std::{cell::RefCell, collections::BTreeMap, time::Duration};

use tenure_proto::v1;
use tokio::time::sleep;

use crate::{
    client::{Client, DEADLINE},
    world::{random, world},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

type Share = Vec<u8>;

/// A rekey that a node has executed and acknowledged.
#[derive(Clone)]
struct Rekey {
    replaced: Share,
    new: Share,
}

/// What the operator knows about the shares.
#[derive(Default)]
pub struct Shares {
    initial: RefCell<Share>,
    /// The last acknowledged share, and those of later rekeys whose outcome is unknown.
    possible: RefCell<Vec<Share>>,
    /// The last rekey of each node that still has its disk.
    acknowledged: RefCell<BTreeMap<usize, Rekey>>,
}

impl Shares {
    pub fn set_initial(&self, share: Share) {
        self.possible.replace(vec![share.clone()]);
        self.initial.replace(share);
    }

    /// Records that a node has lost its disk.
    pub fn forget(&self, node: usize) {
        self.acknowledged.borrow_mut().remove(&node);
    }

    fn pick(&self) -> Share {
        random().pick(&self.possible.borrow())
    }

    /// Returns whether the share is current, and the node cannot have missed that.
    fn must_accept(&self, node: usize, share: &Share) -> bool {
        let acknowledged = self.acknowledged.borrow();
        let knows = *share == *self.initial.borrow()
            || acknowledged.get(&node).is_some_and(|one| one.new == *share);
        knows && self.possible.borrow().iter().eq([share])
    }

    /// Submits a share that may be current. Returns whether the node is unsealed, or never will be.
    pub async fn unseal(&self, client: &Client, node: usize) -> bool {
        let share = self.pick();
        let request = unseal_request(share.clone());
        let reply = client.call(node, "", &request, DEADLINE, true).await;
        let is_rejected = matches!(reply.reason(), "WRONG_SHARES" | "INVALID_SHARE");
        if is_rejected && self.must_accept(node, &share) {
            world().fail(format_args!("n{node} rejected the current key share"));
        }
        if reply.reason() == "FENCED" {
            return true;
        }

        let status = reply.result.ok().and_then(|response| response.status);
        status.is_some_and(|status| !status.sealed)
    }

    /// Submits the share that the node's last rekey replaced, if there was one, and ends the run if
    /// it unseals the node. No other share may have been submitted since the node started.
    pub async fn submit_replaced(&self, client: &Client, node: usize) {
        let Some(rekey) = self.acknowledged.borrow().get(&node).cloned() else {
            return;
        };
        let fail_if_unsealed = |status: Option<v1::SealStatus>| {
            if status.is_some_and(|status| !status.sealed) {
                world().fail(format_args!(
                    "n{node} unsealed with the share that it had replaced"
                ));
            }
        };
        let check_status = async || {
            let request = v1::GetSealStatusRequest::default();
            let reply = client.call(node, "", &request, DEADLINE, true).await;
            reply.result.map(|reply| fail_if_unsealed(reply.status))
        };
        while check_status().await.is_err() {
            sleep(POLL_INTERVAL).await;
        }
        // A node can be unsealed long before it responds, and seal itself again.
        let poll = async {
            loop {
                sleep(POLL_INTERVAL).await;
                let _ = check_status().await;
            }
        };
        let request = unseal_request(rekey.replaced);
        tokio::select! {
            reply = client.call(node, "", &request, DEADLINE, true) => {
                fail_if_unsealed(reply.result.ok().and_then(|reply| reply.status));
            }
            () = poll => {}
        }
        world().count("path", "replaced key share submitted");
    }

    /// Replaces the share, through `node`. Returns `None` unless that was acknowledged. The new
    /// share is verified, so that it cannot be lost with a response.
    pub async fn rekey(&self, client: &Client, node: usize) -> Option<()> {
        let activations = || world().counted("path", "node activated");
        let (root, activations_before, replaced) = (client.root(), activations(), self.pick());
        let cancel = v1::CancelRekeyRequest::default();
        client.send_to(node, &root, &cancel).await.result.ok()?;
        let start = v1::StartRekeyRequest {
            shares: 1,
            threshold: 1,
            require_verification: true,
            ..Default::default()
        };
        let started = client.send_to(node, &root, &start).await.result.ok()?;
        let update = v1::UpdateRekeyRequest {
            share: replaced.clone(),
            nonce: started.status?.nonce,
            ..Default::default()
        };
        let updated = client.send_to(node, &root, &update).await.result.ok()?;
        let new = updated.shares.concat();
        let verify = v1::VerifyRekeyRequest {
            share: new.clone(),
            nonce: updated.status?.verification_nonce,
            ..Default::default()
        };
        self.possible.borrow_mut().push(new.clone());
        let verified = client.send_to(node, &root, &verify).await.result.ok()?;
        verified.complete.then_some(())?;
        self.possible.replace(vec![new.clone()]);
        if activations() == activations_before {
            let (active, rekey) = (world().last_active.get(), Rekey { replaced, new });
            self.acknowledged.borrow_mut().insert(active, rekey);
        }
        Some(())
    }
}

fn unseal_request(share: Share) -> v1::UnsealRequest {
    v1::UnsealRequest {
        share,
        ..Default::default()
    }
}
