//! What the server gets from `tenure_platform` in a simulation.

use std::{
    backtrace::Backtrace,
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::pending,
    io,
    time::Duration,
};

use tenure_platform::{
    replica::Replica,
    simulation::{Connection, Pending, Simulation},
};
use tenure_raft::limits::MINIMUM_CLUSTER_VERSION;
use tokio::{
    sync::mpsc,
    task::yield_now,
    time::{sleep, timeout},
};

use super::{Disk, Machine, Power};
use crate::{
    model,
    random::Random,
    world::{random, world},
};

/// The pause point that a node passes when it becomes active.
const ACTIVATED: &str = "node activated";
/// The pause points that follow a wait for another task have this word in their name.
const WOKEN: &str = "woken";
/// The longest pause once the faults have ended.
const HEALTHY_PAUSE_MS_MAX: u64 = 2;
/// The names of the pause points in Raft's main loop start with this. It handles one message per
/// pause, so a node that always paused there would take no part in the cluster.
const RAFT_LOOP: &str = "raft ";
/// Code that reads the clock this often while no time passes is in a busy loop.
const CLOCK_READS_MAX: u32 = 20_000;

/// How a pause point behaves on one node, for a whole run. Nodes differ, so that one can fall behind.
#[derive(Clone, Copy)]
struct PausePoint {
    /// How often it suspends a task.
    percent: u64,
    ms_max: u64,
}

impl PausePoint {
    fn always(ms_max: u64) -> Self {
        let percent = 100;
        Self { percent, ms_max }
    }

    fn new(name: &str, random: &Random) -> Self {
        let ms_max = world().plan.wakeup_ms_max;
        if name.contains(WOKEN) && ms_max > 0 {
            return Self::always(ms_max);
        }
        let percent = if random.chance(world().plan.pause_points_percent) {
            random.pick(&[10, 50, 100, 100])
        } else {
            0
        };
        let ms_max = random.pick(&[0, 10, 100, 200]);
        Self { percent, ms_max }
    }
}

/// Serves each call for the machine that is running.
pub struct Platform {
    random: Random,
    /// The pause points, by node and name.
    pause_points: RefCell<BTreeMap<(usize, &'static str), PausePoint>>,
    /// The time of the last clock read, and the number of reads at that time.
    clock_reads: Cell<(Duration, u32)>,
}

impl Platform {
    pub fn new() -> Self {
        Self {
            random: random().fork(),
            pause_points: RefCell::default(),
            clock_reads: Cell::default(),
        }
    }

    /// Ends the run if a task never waits, which would stop simulated time.
    fn detect_busy_loop(&self) {
        let (now, (last, reads)) = (world().elapsed.get(), self.clock_reads.get());
        let reads = if now == last { reads + 1 } else { 1 };
        self.clock_reads.set((now, reads));
        if reads > CLOCK_READS_MAX {
            eprintln!("{}", Backtrace::force_capture());
            world().fail("a node is in a busy loop");
        }
    }
}

fn machine() -> &'static Machine {
    &world().machines[world().running.get()]
}

/// Suspends the task for `delay`, or lets other tasks run if it is zero.
async fn suspend_for(delay: Duration) {
    if delay.is_zero() {
        yield_now().await
    } else {
        sleep(delay).await
    }
}

impl Simulation for Platform {
    fn fill_random(&self, bytes: &mut [u8]) {
        self.random.fill(bytes);
    }

    fn boottime(&self) -> Duration {
        self.detect_busy_loop();
        machine().clock.monotonic() + machine().clock.suspend_time()
    }

    fn suspend_time(&self) -> Duration {
        machine().clock.suspend_time()
    }

    fn disk_operation(&self) -> Pending<()> {
        let mut disk = machine().disk.subscribe();
        let delay = self.random.millis(match *disk.borrow() {
            Disk::Slow(ms_min, ms_max) => ms_min..=ms_max,
            Disk::Healthy | Disk::SlowLog(_) | Disk::Hung => 0..=world().plan.disk_ms_max,
        });
        Box::pin(async move {
            suspend_for(delay).await;
            let _ = disk.wait_for(|disk| *disk != Disk::Hung).await;
        })
    }

    fn log_sync(&self) -> Pending<()> {
        let power = &machine().power;
        match power.get() {
            Power::On => {}
            Power::FailsAfter(syncs @ 1..) => power.set(Power::FailsAfter(syncs - 1)),
            Power::FailsAfter(0) | Power::Off => {
                power.set(Power::Off);
                return Box::pin(pending());
            }
        }

        let mut disk = machine().disk.subscribe();
        let Disk::SlowLog(ms) = *disk.borrow() else {
            return self.disk_operation();
        };

        Box::pin(async move {
            let _ = timeout(Duration::from_millis(ms), disk.changed()).await;
        })
    }

    fn pause(&self, name: &'static str) -> Option<Pending<()>> {
        let (world, random) = (world(), &self.random);
        if name == ACTIVATED {
            world.last_active.set(world.running.get());
            world.count("path", ACTIVATED);
        }
        let mut points = self.pause_points.borrow_mut();
        let point = points.entry((world.running.get(), name));
        let point = *point.or_insert_with(|| PausePoint::new(name, random));
        let point = match machine().starvation_ms_max.get() {
            Some(ms_max) if !name.starts_with(RAFT_LOOP) => PausePoint::always(ms_max),
            _ => point,
        };
        if !random.chance(point.percent) {
            return None;
        }
        world.count("pause", name);
        let ms_max = if world.is_repairing.get() {
            point.ms_max.min(HEALTHY_PAUSE_MS_MAX)
        } else {
            point.ms_max
        };
        let delay = random.millis(0..=ms_max);
        if world.options.trace && world.options.log.is_some() {
            let node = super::name(world.running.get());
            world.print(&format!("{node} pauses for {delay:?}: {name}"));
        }
        Some(Box::pin(suspend_for(delay)))
    }

    fn reached(&self, name: &'static str) {
        world().count("path", name);
        world().state_checks.check_path(world().running.get(), name);
    }

    fn wrong_digest(&self) -> Option<Vec<u8>> {
        world().state_checks.wrong_digest(world().running.get())
    }

    fn queue_size(&self, name: &'static str, size: usize) {
        if let Err(problem) = model::check_queue(name, size) {
            world().fail(problem);
        }
    }

    fn limit(&self, name: &'static str) -> Option<u64> {
        let plan = &world().plan;

        match name {
            "CLUSTER_VERSION" => (plan.raises_version).then_some(MINIMUM_CLUSTER_VERSION.into()),
            _ => plan.limits.get(name),
        }
    }

    fn state_reached(&self, state: Box<dyn Replica>) {
        (world().replicas).state_reached(world().running.get(), state);
    }

    fn entry_applied(&self, index: u64, content: &[u8]) {
        (world().replicas).entry_applied(world().running.get(), index, content);
    }

    fn index_durable(&self, index: u64) {
        machine().durable_index.set(index);
        machine().damaged.set(None);
    }

    fn term_durable(&self, term: u64) {
        machine().durable_term.set(term);
    }

    fn elected(&self, term: u64) {
        world().replicas.elected(world().running.get(), term);
    }

    fn listen(&self, port: u16) -> mpsc::UnboundedReceiver<Connection> {
        world().network.listen(world().running.get(), port)
    }

    fn connect(&self, address: &str) -> Pending<io::Result<Connection>> {
        world().network.connect(world().running.get(), address)
    }
}
