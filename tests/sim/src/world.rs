//! The state of a run, which all tasks on the simulation's thread share: time, the machines, the
//! model, the trace and the coverage counts.

use std::{
    cell::{Cell, OnceCell, RefCell},
    collections::BTreeMap,
    fmt,
    path::PathBuf,
    time::Duration,
};

use crate::{
    libc_overrides,
    liveness::Promise,
    machine::Machine,
    model::{Model, Moment},
    network::Network,
    plan::Plan,
    random::Random,
    replicas::Replicas,
    report::Summary,
    shares::Shares,
    simulation::{self, Action, Options},
    state_checks::StateChecks,
};

thread_local! {
    static WORLD: OnceCell<&'static World> = const { OnceCell::new() };
}

/// Returns the run's state.
pub fn world() -> &'static World {
    try_world().expect("this thread runs no simulation")
}

pub fn try_world() -> Option<&'static World> {
    WORLD.with(|world| world.get().copied())
}

/// Returns the generator for the harness's choices.
pub fn random() -> &'static Random {
    &world().random
}

/// Returns the model.
pub fn model() -> std::cell::RefMut<'static, Model> {
    world().model.borrow_mut()
}

/// The state of a run.
pub struct World {
    pub options: Options,
    pub plan: Plan,
    /// Holds the nodes' data directories.
    pub directory: PathBuf,
    /// The nodes' machines, followed by that of the clients.
    pub machines: Vec<Machine>,
    pub network: Network,
    pub replicas: Replicas,
    pub promise: Promise,
    pub shares: Shares,
    /// The number of successful calls of each method.
    pub successes: RefCell<BTreeMap<&'static str, usize>>,
    /// The index of the machine whose code is running.
    pub running: Cell<usize>,
    /// The node that became active last.
    pub last_active: Cell<usize>,
    /// Whether the faults have ended. Long pauses end with them, or a node might never catch up.
    pub is_repairing: Cell<bool>,
    pub state_checks: StateChecks,
    /// Whether sealed nodes are left sealed.
    pub is_operator_away: Cell<bool>,
    pub root_token: RefCell<String>,
    /// The true time since the start.
    pub elapsed: Cell<Duration>,
    /// Actions for the main loop to take between two steps.
    pub actions: RefCell<Vec<Action>>,
    random: Random,
    model: RefCell<Model>,
    counter: Cell<u64>,
    trace: Cell<u64>,
    counts: RefCell<BTreeMap<String, u64>>,
}

impl World {
    /// Creates this thread's world.
    pub fn create(options: Options) -> &'static Self {
        let random = Random::new(options.seed).fork();
        let plan = Plan::new(options.seed, &random, Duration::from_secs(options.length));
        let world = Box::leak(Box::new(Self {
            directory: simulation::directory(std::process::id()),
            machines: (0..=plan.nodes).map(Machine::new).collect(),
            network: Network::new(plan.nodes + 1),
            replicas: Replicas::default(),
            promise: Promise::default(),
            shares: Shares::default(),
            successes: RefCell::default(),
            running: Cell::new(plan.nodes),
            last_active: Cell::default(),
            is_repairing: Cell::default(),
            state_checks: StateChecks::default(),
            is_operator_away: Cell::default(),
            root_token: RefCell::default(),
            elapsed: Cell::default(),
            actions: RefCell::default(),
            model: RefCell::default(),
            counter: Cell::default(),
            trace: Cell::default(),
            counts: RefCell::default(),
            options,
            plan,
            random,
        }));
        WORLD.with(|cell| *cell.get_or_init(|| world))
    }

    /// Returns the index of the clients' machine.
    pub fn clients(&self) -> usize {
        self.plan.nodes
    }

    /// Returns a random node. The clients of a liveness run avoid those that have been disabled.
    pub fn any_node(&self) -> usize {
        loop {
            let node = self.random.index(self.plan.nodes);
            if !self.promise.excludes(node) {
                return node;
            }
        }
    }

    /// Returns a node other than the one that became active last.
    pub fn any_standby(&self) -> usize {
        (self.last_active.get() + 1 + self.random.index(self.plan.nodes - 1)) % self.plan.nodes
    }

    /// Returns a number that is larger than all earlier ones.
    pub fn unique(&self) -> u64 {
        self.counter.set(self.counter.get() + 1);
        self.counter.get()
    }

    /// Returns a moment that follows all earlier ones.
    pub fn now(&self) -> Moment {
        Moment {
            order: self.unique(),
            ms: self.elapsed.get().as_millis() as u64,
        }
    }

    pub fn request(&self, action: Action) {
        self.actions.borrow_mut().push(action);
    }

    /// Adds one to a coverage count.
    pub fn count(&self, group: &str, name: &str) {
        *(self.counts.borrow_mut().entry(format!("{group}: {name}"))).or_default() += 1;
    }

    pub fn counted(&self, group: &str, name: &str) -> u64 {
        let counts = self.counts.borrow();
        counts.get(&format!("{group}: {name}")).map_or(0, |n| *n)
    }

    /// Adds an event to the trace.
    pub fn trace(&self, event: fmt::Arguments<'_>) {
        let event = event.to_string();
        self.trace_bytes(event.as_bytes());
        if self.options.trace {
            self.print(&event);
        }
    }

    /// Adds data and the time to the trace's hash, without printing anything.
    pub fn trace_bytes(&self, bytes: &[u8]) {
        let mut hash = self.trace.get() ^ self.elapsed.get().as_millis() as u64;
        for byte in bytes {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        }
        self.trace.set(hash);
    }

    /// Prints a line with the time and the hash of the trace so far.
    pub fn print(&self, line: &str) {
        let (seconds, hash) = (self.elapsed.get().as_secs_f64(), self.trace.get() as u16);
        eprintln!("{seconds:7.3} {hash:04x} {line}");
    }

    /// Ends the run as failed.
    pub fn fail(&self, problem: impl fmt::Display) -> ! {
        self.finish(Some(problem.to_string()))
    }

    /// Prints the run's summary and exits.
    pub fn finish(&self, failure: Option<String>) -> ! {
        let summary = Summary {
            simulated: self.elapsed.get(),
            trace: format!("{:016x}", self.trace.get()),
            counts: self.counts.take(),
            failure,
        };
        print!("{summary}");
        // The runner removes the directory too, in case this process aborts.
        let _ = std::fs::remove_dir_all(&self.directory);
        libc_overrides::exit(i32::from(summary.failure.is_some()))
    }
}
