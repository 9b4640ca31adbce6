//! The foreground load (`LookupLoad`): token lookups that run alongside a benchmark, at a fixed
//! rate through all nodes. Latency is measured from each lookup's scheduled time, so a stall counts
//! against every lookup that it delays.

use std::{
    cell::RefCell,
    fmt,
    rc::Rc,
    time::{Duration, Instant},
};

use hdrhistogram::Histogram;
use tenure_tests::server_cluster::Outcome;
use tokio::{
    task::JoinSet,
    time::{MissedTickBehavior, interval},
};

use crate::{
    client::SystemClient,
    limits::{FOREGROUND_CLIENTS, LATENCY_US_MAX},
    system::System,
};

/// A running lookup load, which stops when dropped.
pub struct LookupLoad {
    stats: Rc<LookupStats>,
    _clients: JoinSet<()>,
}

struct LookupStats {
    latency: RefCell<Histogram<u64>>,
    first_error: RefCell<Option<String>>,
}

/// Lookup latency percentiles.
#[derive(Clone, Copy, Debug)]
pub struct Latency {
    /// Median latency in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile latency in milliseconds.
    pub p99_ms: f64,
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.2} / {:.1}", self.p50_ms, self.p99_ms)
    }
}

impl LookupLoad {
    /// Starts `rate` lookups per second of the system's token pool. Must run in a `LocalSet`.
    ///
    /// # Errors
    /// Fails if a connection cannot be established.
    pub async fn start<S: System>(system: &S, rate: u32) -> Outcome<Self> {
        let latency = Histogram::new_with_bounds(1, LATENCY_US_MAX, 3);
        let stats = Rc::new(LookupStats {
            latency: RefCell::new(latency.map_err(|error| error.to_string())?),
            first_error: RefCell::default(),
        });

        let period = Duration::from_secs(FOREGROUND_CLIENTS as u64) / rate.max(1);
        let mut clients = JoinSet::new();
        for number in 0..FOREGROUND_CLIENTS {
            let node = number % system.nodes().max(1);
            let pool = system.pool();
            for mut client in system.connect(node, 1).await? {
                let stats = Rc::clone(&stats);
                let pool = Rc::clone(&pool);

                // Stagger the clients.
                let start_delay = period * u32::try_from(number).unwrap_or(0)
                    / u32::try_from(FOREGROUND_CLIENTS).unwrap_or(1);
                clients.spawn_local(async move {
                    tokio::time::sleep(start_delay).await;
                    let mut ticks = interval(period);
                    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
                    let mut finished = Instant::now();

                    for token in pool
                        .iter()
                        .cycle()
                        .skip(number * pool.len() / FOREGROUND_CLIENTS)
                    {
                        let due = ticks.tick().await.into_std();
                        // Do not count the timer's own lateness against the server.
                        let began = if finished > due { due } else { Instant::now() };
                        if let Err(error) = client.lookup_self(token).await {
                            stats.first_error.borrow_mut().get_or_insert(error);
                        }

                        finished = Instant::now();
                        let latency_us = (finished - began).as_micros();
                        let latency_us = u64::try_from(latency_us).unwrap_or(u64::MAX).max(1);
                        stats.latency.borrow_mut().saturating_record(latency_us);
                    }
                });
            }
        }

        Ok(Self {
            stats,
            _clients: clients,
        })
    }

    /// Returns the latency since the previous call, and resets it.
    ///
    /// # Errors
    /// Fails if a lookup has failed.
    pub fn take_latency(&self) -> Outcome<Latency> {
        if let Some(error) = self.stats.first_error.borrow_mut().take() {
            return Err(format!("a concurrent token lookup failed: {error}"));
        }
        let mut latency = self.stats.latency.borrow_mut();
        let quantile = |q: f64| latency.value_at_quantile(q) as f64 / 1_000.0;
        let summary = Latency {
            p50_ms: quantile(0.5),
            p99_ms: quantile(0.99),
        };
        latency.reset();
        Ok(summary)
    }
}
