//! Tokens and leases that are renewed, revoked and looked up around the time they expire.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep_until};

use super::{
    Load, Workload,
    calls::{Lease, Token},
};
use crate::{
    liveness::Traffic,
    model::Effect,
    world::{model, random, world},
};

enum Target {
    Token(Token),
    Lease(Lease),
}

pub fn start(load: &'static Load) {
    load.every(Workload::Expiry, 200..=1_200, race_with_expiry);
}

async fn race_with_expiry(load: &Load) -> Option<()> {
    let ttl_ms = match world().plan.traffic() {
        // The next expiry is a write too, and would soon end the quiet.
        Some(Traffic::Quiet) => random().pick(&[2_000, 4_000, 4_000]),
        _ => random().pick(&[1_000, 1_000, 2_000]),
    };
    let mut extended_at = Instant::now();
    let target = if random().chance(60) {
        Target::Token(load.create_token(None, Some(ttl_ms)).await?)
    } else {
        // The owner may expire first.
        let owner = load
            .create_token(None, random().pick(&[None, Some(2_000)]))
            .await?;
        extended_at = Instant::now();
        Target::Lease(load.grant_lease(&owner, Some(ttl_ms)).await?)
    };
    let mut was_renewed = false;
    for _ in 0..random().between(1..=3) {
        // How close a call must come to meet the expiry depends on the latency of the run.
        let expiry = extended_at + Duration::from_millis(ttl_ms);
        let spread_ms = random().pick(&[30, 100, 300]);
        let before = || expiry - random().millis(0..=spread_ms);
        let after = |ms_max| expiry + random().millis(0..=ms_max);
        extended_at = before();
        let renew = async {
            load.stop
                .run_until_cancelled(sleep_until(extended_at))
                .await?;
            was_renewed |= target.renew(load).await == Effect::Applied;
            Some(target.look_up(load).await)
        };
        let look_up = async |at| {
            load.stop.run_until_cancelled(sleep_until(at)).await?;
            Some(target.look_up(load).await)
        };
        let revoke = async |at| {
            load.stop.run_until_cancelled(sleep_until(at)).await?;
            Some(target.revoke(load).await)
        };
        let revocations = random().chance(15).then(|| revoke(before()));
        let lookups = [after(20), after(spread_ms)].map(look_up);
        tokio::join!(renew, join_all(lookups), join_all(revocations));
        if target.is_known_invalid() {
            break;
        }
    }
    was_renewed.then_some(())
}

impl Target {
    async fn look_up(&self, load: &Load) -> bool {
        match self {
            Self::Token(token) => load.look_up_token(world().any_node(), token).await,
            Self::Lease(lease) => load.look_up_lease(world().any_node(), lease).await,
        }
    }

    async fn renew(&self, load: &Load) -> Effect {
        match self {
            Self::Token(token) => load.renew_token(token).await,
            Self::Lease(lease) => load.renew_lease(lease).await,
        }
    }

    async fn revoke(&self, load: &Load) -> bool {
        match self {
            Self::Token(token) => load.revoke_token(token).await,
            Self::Lease(lease) => load.revoke_lease(lease).await,
        };
        self.look_up(load).await
    }

    fn is_known_invalid(&self) -> bool {
        model().lifetimes.is_known_invalid(match self {
            Self::Token(token) => token.subject,
            Self::Lease(lease) => lease.subject,
        })
    }
}
