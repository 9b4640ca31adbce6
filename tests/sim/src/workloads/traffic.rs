//! The load of a liveness run: writers, and a client that must be served beside them. None of them
//! uses the root token, for which the server reserves capacity.

use std::{rc::Rc, time::Duration};

use futures_util::future::join_all;
use tenure_proto::{Rpc, v1};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::{
    Load,
    calls::{Lease, Token, duration},
    put_request,
};
use crate::{
    client::{Client, DEADLINE},
    liveness::{CALL_TIME_MAX, Traffic},
    world::{random, world},
};

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The number of addresses and tokens of a crowd, which keeps each below its share of the limits.
const CROWD_ADDRESSES: usize = 8;
const LATE_RENEWALS_PER_SECOND: u64 = 25;

/// A kind of ordinary write.
#[derive(Clone, Copy, Debug)]
enum Write {
    Secret,
    /// A token that soon expires.
    Token,
    /// A lease that soon expires.
    Lease,
    /// A token that is renewed once, just before it expires.
    RenewedToken,
}

/// A client with its own address and token.
struct Writer {
    client: Client,
    token: Token,
    write: Write,
    /// The node that it calls, unless it calls all.
    node: Option<usize>,
}

impl Load {
    /// Starts the traffic, which lasts until `stop` is cancelled.
    pub async fn start_traffic(&'static self, traffic: Traffic, stop: &CancellationToken) {
        let addresses = match traffic {
            Traffic::Quiet => return,
            Traffic::Bursts | Traffic::Steady(_) | Traffic::LateRenewals => 1,
            Traffic::Heavy(_) => CROWD_ADDRESSES,
        };
        let write = match traffic {
            Traffic::LateRenewals => Write::RenewedToken,
            // An expiry is a write too, and would end the silence.
            Traffic::Bursts if random().chance(60) => Write::Secret,
            _ => random().pick(&[Write::Secret, Write::Token, Write::Lease]),
        };
        world().trace(format_args!("the writers send {write:?}"));

        let (active, standby) = (world().last_active.get(), world().any_standby());
        let node = random().pick(&[None, Some(active), Some(active), Some(standby)]);
        let writers = join_all((0..addresses).map(async |_| {
            Rc::new(Writer {
                client: Client::new(),
                token: self.insist_on_lease().await.owner,
                write,
                node,
            })
        }));

        let probes = match traffic {
            Traffic::Bursts => 0,
            _ => world().plan.length.div_duration_f64(PROBE_INTERVAL) as usize,
        };
        let leases = join_all((0..probes).map(|_| self.insist_on_lease()));
        let (writers, leases) = tokio::join!(writers, leases);

        let spawn = |task| {
            let task = stop.clone().run_until_cancelled_owned(task);
            self.spawn(async { task.await.unwrap_or_default() });
        };
        spawn(Box::pin(self.probe(leases)) as std::pin::Pin<Box<dyn Future<Output = ()>>>);
        match traffic {
            Traffic::Quiet => {}
            Traffic::Bursts => spawn(Box::pin(Rc::clone(&writers[0]).write_in_bursts())),
            Traffic::LateRenewals => {
                let writer = Rc::clone(&writers[0]);
                spawn(Box::pin(
                    self.write_steadily(writer, LATE_RENEWALS_PER_SECOND),
                ));
            }
            Traffic::Steady(rate) => {
                spawn(Box::pin(self.write_steadily(Rc::clone(&writers[0]), rate)));
            }
            Traffic::Heavy(clients) => (writers.iter().cycle().take(clients))
                .for_each(|writer| spawn(Box::pin(Rc::clone(writer).write_repeatedly()))),
        }
    }

    /// Creates a lease and the token that owns it.
    async fn insist_on_lease(&self) -> Lease {
        loop {
            if let Some(owner) = self.create_token(None, None).await
                && let Some(lease) = self.grant_lease(&owner, None).await
            {
                return lease;
            }
        }
    }

    /// Reads, renews and revokes one lease or its token after another.
    async fn probe(&'static self, leases: Vec<Lease>) {
        for lease in leases {
            sleep(PROBE_INTERVAL).await;
            // A failover adds to the run's length.
            while !world().promise.is_active() {
                sleep(PROBE_INTERVAL).await;
            }

            self.spawn(async move {
                self.look_up_lease(world().any_node(), &lease).await;
                if random().chance(50) {
                    self.renew_lease(&lease).await;
                    self.revoke_lease(&lease).await;
                } else {
                    self.renew_token(&lease.owner).await;
                    self.revoke_self(&lease.owner).await;
                }
            });
        }
    }

    /// Starts `rate` writes per second, whether or not earlier ones have finished.
    async fn write_steadily(&self, writer: Rc<Writer>, rate: u64) {
        let mut interval = tokio::time::interval(Duration::from_millis(1_000 / rate));
        loop {
            interval.tick().await;
            let writer = Rc::clone(&writer);
            self.spawn(async move {
                writer.write().await;
            });
        }
    }
}

impl Writer {
    async fn write_repeatedly(self: Rc<Self>) {
        loop {
            sleep(random().millis(0..=1_000)).await;
            while self.write().await {}
        }
    }

    /// Some of the silences are long enough to show a follower that never gets the last writes.
    async fn write_in_bursts(self: Rc<Self>) {
        loop {
            let spread_ms = random().pick(&[0, 20, 100]);
            let writes = (0..random().between(3..=24)).map(async |_| {
                sleep(random().millis(0..=spread_ms)).await;
                self.write().await
            });
            join_all(writes).await;

            sleep(random().millis(300..=1_000)).await;
            if random().chance(40) {
                sleep(CALL_TIME_MAX).await;
            }
        }
    }

    async fn create_and_renew_late(&self) -> Option<()> {
        const TTL_MS: u64 = 3_000;
        let renew_at = Instant::now() + random().millis(TTL_MS - 300..=TTL_MS - 50);
        let create = v1::CreateTokenRequest {
            ttl: duration(Some(TTL_MS)),
            ..Default::default()
        };
        let token = self
            .send_as(&self.token.id, &create)
            .await?
            .auth?
            .client_token;

        sleep_until(renew_at).await;
        let increment = duration(random().pick(&[Some(TTL_MS), None]));
        self.send_as(&token, &v1::RenewSelfRequest { increment })
            .await
            .map(drop)
    }

    /// Returns whether the write succeeded.
    async fn write(&self) -> bool {
        let (path, ttl) = (format!("load/{}", world().unique()), duration(Some(1_000)));
        match self.write {
            Write::Secret => self.send(&put_request(&path, "1")).await,
            Write::RenewedToken => self.create_and_renew_late().await.is_some(),
            Write::Token => {
                let request = v1::CreateTokenRequest {
                    ttl,
                    ..Default::default()
                };
                self.send(&request).await
            }
            Write::Lease => {
                let request = v1::GrantLeaseRequest {
                    path,
                    ttl,
                    ..Default::default()
                };
                self.send(&request).await
            }
        }
    }

    async fn send(&self, request: &impl Rpc) -> bool {
        self.send_as(&self.token.id, request).await.is_some()
    }

    async fn send_as<R: Rpc>(&self, token: &str, request: &R) -> Option<R::Answer> {
        let node = self.node.filter(|node| !world().promise.excludes(*node));
        let node = node.unwrap_or_else(|| world().any_node());
        let call = self.client.call(node, token, request, DEADLINE * 3, true);
        call.await.result.ok()
    }
}
