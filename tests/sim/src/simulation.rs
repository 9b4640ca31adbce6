//! The main loop of one run.
//!
//! turmoil carries the network between the machines, and runs the clients. It cannot pause a host or
//! let its clock drift, so each node's process has a tokio runtime of its own, on paused time, which
//! the loop advances after each of turmoil's steps.

use std::{
    io,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use crate::{
    libc_overrides, logs,
    machine::{self, Platform, Process},
    network, scenario,
    world::{World, try_world},
};

/// Unoptimized futures are large.
const STACK_BYTES: usize = 256 << 20;
/// The number of segments that a connection can have in flight.
const SEGMENTS_MAX: usize = 1_024;

/// The options of one run.
#[derive(clap::Args)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// Inject faults for this many simulated seconds. A failover run is quiet for five times as long.
    #[arg(long, default_value_t = DEFAULT_LENGTH_SECONDS)]
    pub length: u64,
    /// Print each fault, request and response.
    #[arg(long)]
    pub trace: bool,
    /// Print the nodes' logs from this level up, such as `info`.
    #[arg(long, value_name = "LEVEL")]
    pub log: Option<tracing::Level>,
}

pub const DEFAULT_LENGTH_SECONDS: u64 = 6;

/// A change that cannot be made from inside a task.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    /// Starts a node that is down.
    Start(usize),
    /// Asks a node to shut down, as SIGTERM does.
    Terminate(usize),
    /// Ends a node's process. The page cache survives.
    Kill(usize),
    /// Ends a node's process, and discards the page cache or a part of it. May damage one file.
    PowerOff(usize),
    /// Empties the data directory of a node that is down.
    Wipe(usize),
    /// Reads the position of a node that is down.
    Inspect(usize),
    /// Makes a node that is down the only member.
    Recover(usize),
    /// Sets the latency between two machines, or resets it.
    SetLatency(usize, usize, Option<Duration>),
}

/// Returns the directory of the run in the process `pid`, in memory if possible.
pub fn directory(pid: u32) -> PathBuf {
    // A container's is often only 64 MiB.
    let memory = Path::new("/dev/shm");
    let parent = match rustix::fs::statvfs(memory) {
        Ok(volume) if volume.f_blocks.saturating_mul(volume.f_frsize) >= 1 << 30 => {
            memory.to_owned()
        }
        _ => std::env::temp_dir(),
    };
    parent.join(format!("tenure-sim-{pid}"))
}

/// Runs a seed and exits the process. Returns only if the run could not start.
pub fn run(options: Options) -> io::Result<()> {
    // A killed run with the same process ID may have left its files.
    let _ = std::fs::remove_dir_all(directory(std::process::id()));
    logs::install(options.log);
    let default_hook = std::panic::take_hook();
    // The server catches some panics, but every one is a failure.
    std::panic::set_hook(Box::new(move |panic| {
        default_hook(panic);
        if let Some(world) = try_world() {
            world.fail(panic);
        }
    }));
    // The thread is new, so no hash map or generator has taken a real seed on it.
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    let thread = thread.spawn(move || {
        if !libc_overrides::install(options.seed) {
            let problem = "this build cannot replace the C library's clock and random source";
            return io::Error::other(problem);
        }
        let world = World::create(options);
        tenure_platform::simulation::install(Box::leak(Box::new(Platform::new())));
        world.finish(step_until_done(world).err().map(|error| error.to_string()))
    })?;
    Err((thread.join()).unwrap_or_else(|_| io::Error::other("the simulation panicked")))
}

fn step_until_done(world: &'static World) -> turmoil::Result {
    let plan = &world.plan;
    world.trace(format_args!("{plan:?}"));
    let clients = &world.machines[world.clients()];
    clients.enter();
    let mut sim = turmoil::Builder::new()
        .rng_seed(world.options.seed)
        .epoch(UNIX_EPOCH)
        .simulation_duration(Duration::MAX)
        .tick_duration(plan.tick)
        .max_message_latency(plan.latency_max)
        .tcp_capacity(SEGMENTS_MAX)
        .enable_random_order()
        .build();
    for node in 0..plan.nodes {
        sim.host(machine::address(node), move || network::serve(node));
    }
    sim.client(machine::address(world.clients()), async {
        tokio::task::spawn_local(network::serve(world.clients()));
        scenario::run().await;
        Ok(())
    });
    for non_voter in plan.non_voter_nodes() {
        (0..non_voter).for_each(|node| world.request(Action::SetLatency(node, non_voter, None)));
    }
    let mut processes: Vec<_> = (0..plan.nodes).map(Process::new).collect();
    while !sim.step()? {
        for action in world.actions.take() {
            world.trace(format_args!("{action:?}"));
            match action {
                Action::Start(node) => processes[node].start()?,
                Action::Terminate(node) => processes[node].terminate(),
                Action::Kill(node) => processes[node].kill()?,
                Action::PowerOff(node) => processes[node].cut_power()?,
                Action::Wipe(node) => processes[node].wipe()?,
                Action::Inspect(node) => processes[node].inspect()?,
                Action::Recover(node) => processes[node].recover()?,
                Action::SetLatency(one, other, latency) => {
                    let min = latency
                        .unwrap_or_default()
                        .max(plan.latency_min(one, other));
                    let (one, other) = (machine::address(one), machine::address(other));
                    sim.set_link_latency(one, other, min);
                    sim.set_link_max_message_latency(one, other, min + plan.latency_max);
                }
            }
        }
        for process in &mut processes {
            process.step()?;
        }
        world.elapsed.set(sim.elapsed());
        clients.clock.advance(plan.tick);
        clients.enter();
    }
    Ok(())
}
