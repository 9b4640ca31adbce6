use std::{
    cell::RefCell,
    fs,
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc::{RecvTimeoutError, Sender, channel},
    },
    thread,
    time::{Duration, Instant},
};

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);
const CAPACITY: NonZero<usize> = NonZero::new(3).unwrap();

/// A generator thread's ends of the channels of a [`Generator`].
type Remote = (Sender<()>, Receiver<Vec<u8>>);

/// The channels that no thread has claimed yet, by the computation's input.
static UNCLAIMED: Mutex<BTreeMap<&[u8], Remote>> = Mutex::new(BTreeMap::new());

thread_local! {
    static CLAIMED: RefCell<Option<Remote>> = const { RefCell::new(None) };
}

const CONTROLLED: Computation = Computation {
    name: "controlled",
    run: |input| {
        CLAIMED.with_borrow_mut(|claimed| {
            let (started, keys) =
                claimed.get_or_insert_with(|| UNCLAIMED.lock().unwrap().remove(input).unwrap());

            started.send(()).ok()?;
            keys.recv().ok().map(Key::new)
        })
    },
};

/// Controls the generation of one kind of key.
struct Generator {
    kind: &'static [u8],
    /// Has a message for each generation that starts, and disconnects when the thread exits.
    started: Receiver<()>,
    keys: Sender<Vec<u8>>,
}

impl Generator {
    /// Makes the first request for `kind`, which no other test may use.
    fn start(pool: &KeyPool, kind: &'static [u8]) -> Self {
        let ((report_start, started), (keys, next_key)) = (channel(), channel());
        let remote = (report_start, next_key);
        UNCLAIMED.lock().unwrap().insert(kind, remote);

        assert_eq!(pool.take(CONTROLLED, kind, CAPACITY), None);
        Self {
            kind,
            started,
            keys,
        }
    }

    /// Waits for a generation to start, and completes it.
    fn generate(&self, key: u8) {
        self.started.recv_timeout(TIMEOUT).unwrap();
        self.keys.send(vec![key]).unwrap();
    }

    fn take(&self, pool: &KeyPool) -> u8 {
        wait_for_key(pool, CONTROLLED, self.kind)[0]
    }

    fn assert_exits_without_starting_another_key(&self) {
        let started = self.started.recv_timeout(TIMEOUT);
        assert_eq!(started, Err(RecvTimeoutError::Disconnected));
    }
}

fn wait_for_key(pool: &KeyPool, generate: Computation, input: &[u8]) -> Key {
    wait_for("no key was generated", || {
        pool.take(generate, input, CAPACITY)
    })
}

fn wait_for<T>(failure: &str, poll: impl Fn() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;

    loop {
        if let Some(value) = poll() {
            return value;
        }

        assert!(Instant::now() < deadline, "{failure}");
        thread::park_timeout(Duration::from_millis(1));
    }
}

#[test]
fn each_key_is_taken_once_and_only_for_its_kind() {
    let pool = KeyPool::default();
    let small = Generator::start(&pool, b"small");
    let large = Generator::start(&pool, b"large");

    small.generate(1);
    small.generate(2);
    large.generate(3);

    assert_eq!(large.take(&pool), 3);
    assert_eq!([small.take(&pool), small.take(&pool)], [1, 2]);
    assert_eq!(pool.take(CONTROLLED, small.kind, CAPACITY), None);
}

#[test]
fn a_full_pool_generates_only_replacements() {
    static GENERATED: AtomicUsize = AtomicUsize::new(0);
    let instant: Computation = Computation {
        name: "instant",
        run: |_| {
            // Each key is its thread's path under /proc. The limit stops a pool without a bound.
            let thread = fs::read_link("/proc/thread-self").unwrap();
            let key = Key::new(thread.into_os_string().into_encoded_bytes());
            (GENERATED.fetch_add(1, Ordering::SeqCst) < 1_000).then_some(key)
        },
    };
    let pool = KeyPool::default();

    for taken in 1..=3 {
        let key = wait_for_key(&pool, instant, b"");
        let status = format!("/proc/{}/stat", str::from_utf8(&key).unwrap());
        let expected = taken + CAPACITY.get();

        // The generator never sleeps, so a sleeping thread waits for a free slot.
        wait_for("the thread did not block on a full pool", || {
            let is_full = GENERATED.load(Ordering::SeqCst) >= expected;
            let status = fs::read_to_string(&status).expect("the thread has exited");
            (is_full && status.contains(") S ")).then_some(())
        });
        assert_eq!(GENERATED.load(Ordering::SeqCst), expected);
    }
}

#[test]
fn dropping_a_full_pool_stops_its_thread() {
    let pool = KeyPool::default();
    let generator = Generator::start(&pool, b"full");
    for key in 0..3 {
        generator.generate(key);
    }

    drop(pool);
    generator.assert_exits_without_starting_another_key();
}

#[test]
fn a_key_that_is_completed_after_the_drop_is_discarded() {
    let pool = KeyPool::default();
    let generator = Generator::start(&pool, b"dropped");
    generator.started.recv_timeout(TIMEOUT).unwrap();

    drop(pool);
    generator.keys.send(vec![1]).unwrap();

    generator.assert_exits_without_starting_another_key();
}

#[test]
fn keys_are_generated_at_idle_priority() {
    let read_status: Computation = Computation {
        name: "status",
        run: |_| fs::read("/proc/thread-self/stat").ok().map(Key::new),
    };

    let status = wait_for_key(&KeyPool::default(), read_status, b"");

    // The policy is field 41 in proc_pid_stat(5).
    let policy = str::from_utf8(&status).unwrap().split(' ').nth(40);
    assert_eq!(policy.unwrap().parse(), Ok(libc::SCHED_IDLE));
}
