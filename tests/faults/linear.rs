//! Checks that client histories are linearizable while the leader is paused past its leader lease,
//! killed, or transfers leadership.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tenure_tests::cluster::WAIT_TIMEOUT;
use tenure_tests::control::parse_value;
use tenure_tests::linear::{Action, Operation, linearizable};
use tenure_tests::{CallError, Cluster, ClusterOptions, Control, Random, Scenario, scale};

const RAFT_NODE_BINARY: &str = env!("CARGO_BIN_EXE_raft_node");
/// The longest that a paused node can block a client.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
/// A range of pause durations in milliseconds, all longer than the maximum election timeout.
const PAUSE_RANGE_MS: (u64, u64) = (900, 2_200);
const REGISTERS: u64 = 4;
const HISTORY_OPERATIONS: u64 = 500;

type Histories = BTreeMap<String, Vec<Operation>>;

struct Client {
    number: u64,
    control_addresses: Vec<SocketAddr>,
    connections: Vec<Option<Control>>,
    leader: usize,
    read_commands: &'static [&'static str],
    random: Random,
    began: Instant,
    histories: Histories,
    /// Number of operations recorded by all clients.
    recorded: Arc<AtomicU64>,
    last_seen_values: BTreeMap<String, u64>,
    write_count: u64,
}

impl Client {
    fn now(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }

    fn call(&mut self, target: usize, line: &str) -> Option<Result<String, CallError>> {
        let connection = &mut self.connections[target];
        if connection.is_none() {
            *connection = Control::connect(self.control_addresses[target], CALL_TIMEOUT).ok();
        }
        let response = connection.as_mut()?.call(line);
        if response.as_ref().is_err_and(CallError::is_unknown) {
            *connection = None;
        }
        Some(response)
    }

    fn step(&mut self) {
        let round = self.recorded.load(Ordering::Relaxed) / (REGISTERS * HISTORY_OPERATIONS);
        let key = format!("r/{round}/{}", self.random.below(REGISTERS));
        let random_node = self.random.below(self.control_addresses.len() as u64) as usize;
        self.write_count += 1;
        let new = (self.number << 40) | self.write_count;
        let called = self.now();
        match self.random.below(10) {
            0..=5 => {
                let command = *self.random.pick(self.read_commands);
                if let Some(Ok(response)) = self.call(random_node, &format!("{command} {key}")) {
                    let value = parse_value(&response).and_then(|text| text.parse().ok());
                    self.record(&key, Action::Read(value), called, true);
                }
            }
            6..=8 => {
                // Write mostly to the leader, and sometimes to a node that may wrongly believe it
                // leads.
                let target = if self.random.below(4) == 0 {
                    random_node
                } else {
                    self.leader
                };
                let response = self.call(target, &format!("put {key} {new}"));
                self.record_write(&key, Action::Write(new), called, target, response);
            }
            _ => {
                let target = self.leader;
                let expected = self.last_seen_values.get(&key).copied();
                let text = expected.map_or("-".to_owned(), |value| value.to_string());
                let response = self.call(target, &format!("cas {key} {text} {new}"));
                // A failed compare-and-set is a read of the current value.
                if let Some(Err(CallError::Conflict(found))) = &response
                    && !found.is_empty()
                {
                    self.record(&key, Action::Read(found.parse().ok()), called, true);
                    return;
                }
                self.record_write(&key, Action::Swap(expected, new), called, target, response);
            }
        }
    }

    fn record_write(
        &mut self,
        key: &str,
        action: Action,
        called: u64,
        target: usize,
        response: Option<Result<String, CallError>>,
    ) {
        match response {
            Some(Ok(_)) => {
                self.leader = target;
                self.record(key, action, called, true);
            }
            Some(Err(CallError::Unknown(_))) => {
                self.leader = (self.leader + 1) % self.control_addresses.len();
                self.record(key, action, called, false);
            }
            // Definitely not applied.
            Some(Err(CallError::Conflict(_))) => {}
            Some(Err(_)) | None => self.leader = (self.leader + 1) % self.control_addresses.len(),
        }
    }

    fn record(&mut self, key: &str, action: Action, called: u64, completed: bool) {
        let returned = completed.then(|| self.now());
        let value = match action {
            Action::Read(value) => value,
            Action::Write(value) | Action::Swap(_, value) => Some(value),
        };
        if let (true, Some(value)) = (completed, value) {
            self.last_seen_values.insert(key.to_owned(), value);
        }
        self.recorded.fetch_add(1, Ordering::Relaxed);
        let history = self.histories.entry(key.to_owned()).or_default();
        history.push(Operation {
            action,
            called,
            returned,
        });
    }
}

/// With fewer operations, the test would not be meaningful.
const OPERATIONS_MIN: u64 = 2_000;

struct Clients {
    stop: Arc<AtomicBool>,
    recorded: Arc<AtomicU64>,
    threads: Vec<thread::JoinHandle<Histories>>,
}

fn start_clients(
    cluster: &Cluster,
    read_commands: &'static [&'static str],
    random: &mut Random,
) -> Clients {
    let stop = Arc::new(AtomicBool::new(false));
    let recorded = Arc::new(AtomicU64::new(0));
    let started = Instant::now();
    let threads = (1..=12)
        .map(|number| {
            let control_addresses = cluster.control_addresses();
            let mut client = Client {
                number,
                connections: control_addresses.iter().map(|_| None).collect(),
                control_addresses,
                leader: 0,
                read_commands,
                random: random.fork(),
                began: started,
                histories: Histories::new(),
                recorded: Arc::clone(&recorded),
                last_seen_values: BTreeMap::new(),
                write_count: 0,
            };
            let stop = Arc::clone(&stop);
            thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    client.step();
                    thread::sleep(Duration::from_micros(client.random.below(3_000)));
                }
                client.histories
            })
        })
        .collect();
    Clients {
        stop,
        recorded,
        threads,
    }
}

impl Clients {
    fn finish(self) -> Histories {
        self.stop.store(true, Ordering::Relaxed);
        let mut merged = Histories::new();
        for thread in self.threads {
            for (key, history) in thread.join().expect("a client thread panicked") {
                merged.entry(key).or_default().extend(history);
            }
        }
        merged
    }
}

fn check_histories(histories: &Histories) -> Result<(), String> {
    for (key, history) in histories {
        if !linearizable(history) {
            let mut sorted = history.clone();
            sorted.sort_by_key(|operation| operation.called);
            let lines: Vec<String> = sorted
                .iter()
                .map(|operation| format!("{operation:?}"))
                .collect();
            return Err(format!("{key} is not linearizable:\n{}", lines.join("\n")));
        }
    }
    Ok(())
}

/// Pauses, kills and leadership transfers happen while clients read and write through every node.
#[test]
fn reads_are_linearizable_under_faults() {
    let scenario = Scenario::new("reads_are_linearizable_under_faults");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    // `get` relies on the leader lease, and `getri` uses ReadIndex.
    let clients = start_clients(&cluster, &["get", "getri"], &mut random);
    let deadline = Instant::now() + Duration::from_secs(20 * scale() as u64);
    // A slow machine needs longer to record enough operations.
    let hard_deadline = deadline + Duration::from_secs(120);
    let has_too_few = || clients.recorded.load(Ordering::Relaxed) <= OPERATIONS_MIN;
    while Instant::now() < deadline || (has_too_few() && Instant::now() < hard_deadline) {
        let leader = cluster.wait_active();
        let other = (leader + 1 + random.below(2) as usize) % 3;
        let fault = random.below(5);
        match fault {
            0 | 1 => {
                cluster.process(leader).pause();
                thread::sleep(Duration::from_millis(
                    random.between(PAUSE_RANGE_MS.0, PAUSE_RANGE_MS.1),
                ));
                cluster.process(leader).resume();
            }
            2 => {
                cluster.kill(leader);
                thread::sleep(Duration::from_millis(random.between(0, 1_500)));
                cluster.restart(leader);
            }
            3 => {
                cluster.process(other).pause();
                thread::sleep(Duration::from_millis(
                    random.between(PAUSE_RANGE_MS.0, PAUSE_RANGE_MS.1),
                ));
                cluster.process(other).resume();
            }
            _ => {
                let _ = cluster.nodes[leader].call("transfer");
            }
        }
        thread::sleep(Duration::from_millis(random.between(200, 1_500)));
    }
    let histories = clients.finish();
    let operations: usize = histories.values().map(Vec::len).sum();
    scenario.log(format!(
        "{} histories, {operations} operations",
        histories.len()
    ));
    assert!(
        operations as u64 > OPERATIONS_MIN,
        "too few operations to prove anything"
    );
    if let Err(found) = check_histories(&histories) {
        let path = scenario.dir().join("history.txt");
        std::fs::write(&path, &found).unwrap();
        panic!(
            "{} (full history in {})",
            found.lines().next().unwrap(),
            path.display()
        );
    }
    cluster.verify(&tenure_tests::Ledger::default()).unwrap();
}

/// Tests the checker itself. It must detect reads of local state that use neither the leader lease
/// nor ReadIndex.
#[test]
fn checker_detects_stale_local_reads() {
    let scenario = Scenario::new("checker_detects_stale_local_reads");
    let mut random = scenario.random();
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    for round in 0..10 {
        let clients = start_clients(&cluster, &["getlocal"], &mut random);
        thread::sleep(Duration::from_millis(300));
        let leader = cluster.wait_active();
        cluster.process(leader).pause();
        thread::sleep(Duration::from_millis(PAUSE_RANGE_MS.1));
        cluster.process(leader).resume();
        thread::sleep(Duration::from_millis(300));
        if check_histories(&clients.finish()).is_err() {
            scenario.log(format!("found in round {round}"));
            return;
        }
    }
    panic!("the checker did not find stale local reads");
}

/// A resumed leader's response to a call that was queued while it was paused, with the key's values
/// from before and during the pause.
struct ResumedCall {
    response: Result<String, CallError>,
    old: u64,
    new: u64,
}

fn call_paused_leader(cluster: &mut Cluster, key: &str, round: u64, line: &str) -> ResumedCall {
    let (old, new) = (round * 10 + 1, round * 10 + 2);
    let leader = cluster.wait_active();
    let mut control = Control::connect(cluster.nodes[leader].control, WAIT_TIMEOUT).unwrap();
    control.put(key, &old.to_string()).unwrap();
    // Make sure that the connection is fully set up before the pause.
    control.read("get", key).unwrap();
    cluster.process(leader).pause();
    let paused = Instant::now();
    let other = cluster.wait_other_active(leader);
    tenure_tests::eventually("a write at the new leader", WAIT_TIMEOUT, || {
        cluster.nodes[other].connect()?.put(key, &new.to_string())
    });
    println!(
        "    the new leader committed a write {:?} after the pause",
        paused.elapsed()
    );
    // Send this after the new write was acknowledged. It waits in the paused leader's socket, and
    // is the first thing that the leader reads.
    control.send(line).unwrap();
    cluster.process(leader).resume();
    let response = control.receive();
    ResumedCall { response, old, new }
}

/// A leader that was paused past its lease serves no stale read, and acknowledges no write that is
/// then lost.
#[test]
fn a_paused_leader_is_never_stale() {
    let scenario = Scenario::new("a_paused_leader_is_never_stale");
    let mut cluster = Cluster::start(&scenario, ClusterOptions::new(RAFT_NODE_BINARY, 3));
    for round in 0..2 * scale() as u64 {
        for command in ["get", "getri"] {
            let resumed =
                call_paused_leader(&mut cluster, "p/read", round, &format!("{command} p/read"));
            scenario.log(format!("{command} after the pause: {:?}", resumed.response));
            if let Ok(response) = &resumed.response {
                assert_eq!(
                    parse_value(response),
                    Some(resumed.new.to_string()),
                    "a stale read"
                );
            }
        }
        let late = format!("k/late/{round}");
        let resumed =
            call_paused_leader(&mut cluster, "p/write", round, &format!("put {late} late"));
        scenario.log(format!("put after the pause: {:?}", resumed.response));
        cluster.wait_caught_up();
        let active = cluster.wait_active();
        let found = tenure_tests::eventually("a read", WAIT_TIMEOUT, || {
            cluster.nodes[active].connect()?.read("getri", &late)
        });
        match resumed.response {
            // An acknowledged write must be present.
            Ok(_) => assert_eq!(found.as_deref(), Some("late"), "acknowledged and lost"),
            Err(error) if error.is_unknown() => {}
            Err(_) => assert_eq!(found, None, "rejected but applied"),
        }
    }
    // Sanity check: a local read on the resumed leader is stale, and the checker detects that.
    for round in 0..20 {
        let resumed = call_paused_leader(&mut cluster, "p/local", round, "getlocal p/local");
        let value = resumed
            .response
            .ok()
            .and_then(|response| parse_value(&response)?.parse().ok());
        let history = [
            (Action::Write(resumed.old), 0),
            (Action::Write(resumed.new), 2),
            (Action::Read(value), 4),
        ];
        let history = history.map(|(action, at)| Operation {
            action,
            called: at,
            returned: Some(at + 1),
        });
        if value == Some(resumed.old) {
            assert!(!linearizable(&history), "the checker missed a stale read");
            return;
        }
    }
    panic!("no local read was stale: the scenario proves nothing");
}
