//! A node's process: the production server on its own tokio runtime, and its data directory.

use std::{
    error::Error,
    fs, io,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures_util::FutureExt as _;
use tenure_edge::{config::Environment, limits::INFLIGHT_REQUESTS_MAX};
use tenure_server::{
    RunError,
    config::Config,
    recover::{RecoverError, SurvivingNode, holds_expiration, recover},
};
use tokio::{
    runtime::{Builder, Runtime},
    task::{JoinHandle, LocalSet},
    time,
};
use tokio_util::sync::CancellationToken;

use super::{
    API_PORT, Inspection, Machine, PEER_PORT, Power, Scheduling, address, damage, durability,
    files::{self, Loss},
    name,
};
use crate::{
    audit, libc_overrides,
    world::{random, world},
};

/// An Ed25519 key in PKCS #8 is this prefix and 32 random bytes.
const ED25519_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// One node, across its restarts.
pub struct Process {
    node: usize,
    /// The data directory. Each process gets a new path, because RocksDB locks a path until the
    /// last handle is dropped.
    data: Option<PathBuf>,
    server: Option<Server>,
}

struct Server {
    runtime: Runtime,
    tasks: LocalSet,
    main: JoinHandle<Result<(), RunError>>,
    stop: CancellationToken,
    /// The monotonic time that the runtime has reached.
    reached: Duration,
}

impl Process {
    pub fn new(node: usize) -> Self {
        Self {
            node,
            data: None,
            server: None,
        }
    }

    fn machine(&self) -> &'static Machine {
        &world().machines[self.node]
    }

    pub fn start(&mut self) -> Result<(), Box<dyn Error>> {
        let machine = self.machine();
        machine.enter();
        let data = match self.data.take() {
            Some(data) => data,
            None => create_data_directory()?,
        };
        let config = config(self.node, self.data.insert(data))?;
        let runtime = new_runtime()?;
        let (tasks, stop) = (LocalSet::new(), CancellationToken::new());
        self.server = Some(Server {
            main: tasks.spawn_local(tenure_server::serve_until(config, stop.clone())),
            reached: machine.clock.monotonic(),
            runtime,
            tasks,
            stop,
        });
        machine.is_up.set(true);
        machine.starts.update(|count| count + 1);
        machine.may_be_sealed.set(true);
        Ok(())
    }

    pub fn terminate(&self) {
        self.server.iter().for_each(|server| server.stop.cancel());
    }

    /// Ends the process. The next one gets a copy of the files. The copy lacks the writes in RocksDB's
    /// buffers, which closing the databases flushes.
    pub fn kill(&mut self) -> io::Result<()> {
        self.stop(Loss::Nothing)
    }

    /// Like [`Self::kill`], but loses a random part of the unsynced data, and may damage one file.
    pub fn cut_power(&mut self) -> io::Result<()> {
        let loss = if random().chance(25) {
            Loss::Everything
        } else {
            Loss::Seeded(random().next())
        };

        self.stop(loss)
    }

    fn stop(&mut self, loss: Loss) -> io::Result<()> {
        let (Some(server), Some(old)) = (self.server.take(), self.data.clone()) else {
            return Ok(());
        };
        let machine = self.machine();
        machine.enter();
        machine.is_up.set(false);
        machine.power.set(Power::On);

        let new = self.data.insert(new_path()).clone();
        files::copy_surviving(&old, &new, loss)?;
        durability::check(machine, &new)?;

        // The log tolerates one damaged file at a time.
        if loss != Loss::Nothing && machine.damaged.get().is_none() {
            machine.damaged.set(damage::maybe_damage_file(&old, &new)?);
        }

        {
            let _context = server.runtime.enter();
            drop((server.main, server.tasks));
        }
        drop(server.runtime);
        world().replicas.forget(self.node);
        fs::remove_dir_all(old)
    }

    /// Runs `recover` without confirming it.
    pub fn inspect(&self) -> Result<(), Box<dyn Error>> {
        let data = self.data.as_ref().ok_or("the node has no data directory")?;
        self.machine().enter();

        let inspection = match new_runtime()?.block_on(SurvivingNode::open(data)) {
            Ok(survivor) => Some(Inspection {
                position: (survivor.last_term(), survivor.last_index()),
                has_other_members: survivor.others().count() > 0,
                is_removed: survivor.is_removed(),
                holds_expiration: holds_expiration(&survivor, false),
            }),
            Err(RecoverError::NotMember | RecoverError::AlreadySoleMember)
                if world().plan.is_history() =>
            {
                None
            }
            Err(error) => return Err(error.into()),
        };

        if let Some(inspection) = inspection {
            durability::check_recovery_point(self.machine(), inspection.position.1);
        }

        self.machine().inspection.set(inspection);
        world().replicas.forget(self.node);
        Ok(())
    }

    /// Runs `recover`, and cuts the power as soon as it has reported success.
    pub fn recover(&mut self) -> Result<(), Box<dyn Error>> {
        let old = self.data.take().ok_or("the node has no data directory")?;
        self.machine().enter();

        let runtime = new_runtime()?;
        runtime.block_on(async { recover(SurvivingNode::open(&old).await?, false).await })?;
        files::copy_surviving(&old, self.data.insert(new_path()), Loss::Everything)?;

        drop(runtime);
        world().replicas.forget(self.node);
        Ok(fs::remove_dir_all(old)?)
    }

    pub fn wipe(&mut self) -> io::Result<()> {
        let machine = self.machine();
        machine.durable_index.set(0);
        machine.durable_term.set(0);
        machine.damaged.set(None);

        world().shares.forget(self.node);
        self.data.take().map_or(Ok(()), fs::remove_dir_all)
    }

    /// Lets one tick of true time pass, and runs the process for that long unless it is stopped.
    pub fn step(&mut self) -> Result<(), Box<dyn Error>> {
        let (machine, tick) = (self.machine(), world().plan.tick);
        let before = machine.clock.monotonic();
        machine.enter();
        match machine.scheduling.get() {
            Scheduling::Suspended => machine.clock.suspend(tick),
            Scheduling::Frozen => machine.clock.freeze(tick),
            Scheduling::Running | Scheduling::Paused => machine.clock.advance(tick),
        }
        let (Some(server), Scheduling::Running) = (&mut self.server, machine.scheduling.get())
        else {
            return Ok(());
        };
        // tokio's timers have a resolution of one millisecond.
        let mut advance_to = |time: Duration| {
            let whole_ms = time.saturating_sub(server.reached).as_millis() as u64;
            server.reached += Duration::from_millis(whole_ms);
            Duration::from_millis(whole_ms)
        };
        let (missed, slice) = (advance_to(before), advance_to(machine.clock.monotonic()));
        server.runtime.block_on(server.tasks.run_until(async {
            // After a pause, all the timers that it spanned are due at once.
            if !missed.is_zero() {
                time::advance(missed).await;
            }
            time::sleep(slice).await;
        }));

        if machine.power.get() == Power::Off {
            world().count("fault", "power lost during a start");
            return Ok(self.cut_power()?);
        }
        if !server.main.is_finished() {
            return Ok(());
        }
        match (&mut server.main).now_or_never() {
            Some(Ok(Ok(()))) => {
                world().count("path", "graceful shutdown completed");
                Ok(self.kill()?)
            }
            result => Err(format!("{} exited: {result:?}", name(self.node)).into()),
        }
    }
}

fn new_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .on_thread_start(reject_thread)
        .build()
}

fn reject_thread() {
    eprintln!(
        "a simulated node started a thread, which no seed can replay; \
         use tenure_platform::blocking instead of tokio's spawn_blocking or fs"
    );
    libc_overrides::exit(2);
}

fn new_path() -> PathBuf {
    world().directory.join(world().unique().to_string())
}

/// Creates a data directory with a seeded Ed25519 key. The ECDSA key that a node generates would
/// differ between runs, and so would the length of its signatures.
fn create_data_directory() -> io::Result<PathBuf> {
    let (data, mut secret) = (new_path(), [0; 32]);
    random().fill(&mut secret);
    let key = BASE64_STANDARD.encode([ED25519_PREFIX, &secret].concat());
    let label = "PRIVATE KEY";
    let pem = format!("-----BEGIN {label}-----\n{key}\n-----END {label}-----\n");
    fs::create_dir_all(&data)?;
    let mut options = fs::File::options();
    let options = options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(data.join("identity.key"))?;
    io::Write::write_all(&mut file, pem.as_bytes())?;
    file.sync_all()?;
    Ok(data)
}

fn config(node: usize, data: &Path) -> Result<Config, Box<dyn Error>> {
    let plan = &world().plan;
    let (targets, is_non_voter) = match world().machines[node].join.get() {
        Some(join) => (join.through..join.through + 1, join.is_non_voter),
        None => (0..plan.nodes, plan.non_voter_nodes().contains(&node)),
    };
    let joins: String = targets
        .filter(|other| *other != node)
        .map(address)
        .map(|ip| format!("retry_join {{ leader_peer_addr = \"{ip}:{PEER_PORT}\" }}\n"))
        .collect();
    let (ip, name, data) = (address(node), name(node), data.display());
    let requests_max = plan.limits.get("INFLIGHT_REQUESTS_MAX");
    let requests_max = requests_max.unwrap_or(INFLIGHT_REQUESTS_MAX as u64);
    let read_confirmation = if plan.confirms_reads_by_quorum {
        "quorum"
    } else {
        "lease"
    };
    let election_max_ms = plan.election_max_ms;
    let mut text = format!(
        r#"
        listener "tcp" {{
          address = "{ip}:{API_PORT}"
          cluster_address = "{ip}:{PEER_PORT}"
          tls_disable = true
          max_inflight_requests = {requests_max}
        }}
        storage "raft" {{
          path = "{data}"
          node_id = "{name}"
          read_confirmation = "{read_confirmation}"
          retry_join_as_non_voter = {is_non_voter}
          performance {{ election_max_ms = {election_max_ms} }}
          {joins}
        }}
        api_addr = "http://{ip}:{API_PORT}"
        cluster_addr = "https://{ip}:{PEER_PORT}"
        "#
    );
    if plan.is_audited {
        let path = audit::log_path();
        text += &format!("audit \"file\" \"file\" {{\n options {{ file_path = {path:?} }}\n}}");
    }
    let path = world().directory.join("config.hcl");
    fs::write(&path, text)?;
    let mut config = Config::load(&[path], &Environment::default())?;
    // A short run needs smaller values than a file may set.
    config.storage.snapshot_threshold_bytes = plan.snapshot_threshold_bytes;
    config.storage.trailing_logs = plan.trailing_logs;
    config.storage.timing.heartbeat_ms = plan.heartbeat_ms;
    if plan.checks_states_often {
        config.storage.state_check.interval = std::time::Duration::from_millis(400);
    }
    Ok(config)
}
