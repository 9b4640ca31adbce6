//! Every bound of the agent, with its unit in its name.

/// Most tokens that one watch names: the server's bound.
pub const WATCH_TOKENS_MAX: usize = 1_000;
/// A watch begins anew for further tokens after so long at the earliest.
pub const LIFETIMES_WATCH_PACE_MS: u64 = 250;
/// A watch that was refused is tried again after so long.
pub const LIFETIMES_WATCH_RETRY_MS: u64 = 1_000;
/// A lease is renewed first once its token is watched, or after so long.
pub const LIFETIMES_WATCH_WAIT_MS: u64 = 5_000;

/// Bytes of a template, and of a text that its functions make.
pub const TEMPLATE_BYTES_MAX: usize = 8 << 20;
/// Turns of all loops of one rendering.
pub const TEMPLATE_TURNS_MAX: u64 = 1_000_000;
/// Spaces before a line.
pub const TEMPLATE_INDENT_MAX: usize = 1_000;
/// So deep `executeTemplate` may call itself.
pub const TEMPLATE_DEPTH_MAX: usize = 10;
/// How often a secret without a lease is read anew, unless the configuration says so.
pub const TEMPLATE_INTERVAL_MS: u64 = 300_000;
/// How often a file that a template shows is looked at.
pub const TEMPLATE_FILE_MS: u64 = 2_000;
/// So long the command of a template may run, unless the configuration says so.
pub const TEMPLATE_COMMAND_MS: u64 = 30_000;
/// Secrets that are read at the same time, unless the configuration says so.
pub const TEMPLATE_CONNECTIONS: usize = 10;
/// The most that it may say.
pub const TEMPLATE_CONNECTIONS_MAX: u64 = 1_000;
/// A secret whose lease has ended is read anew so long after the last time at the earliest.
pub const TEMPLATE_LEASE_MS_MIN: u64 = 2_000;
/// The wait after the first failure to read a secret; it doubles with each.
pub const TEMPLATE_RETRY_MS: u64 = 250;
/// The longest wait.
pub const TEMPLATE_RETRY_MS_MAX: u64 = 60_000;
/// Failures in a row after which `exit_on_retry_failure` ends the agent.
pub const TEMPLATE_FAILURES_MAX: u32 = 12;
/// So long the program of `exec` may take to end, before it is killed.
pub const EXEC_END_MS_MAX: u64 = 30_000;
/// A call of the agent's own is given up after so long, retries included: longer than a failover takes.
pub const CLUSTER_CALL_MS_MAX: u64 = 20_000;
/// So long the parts of the agent may take to end.
pub const END_MS_MAX: u64 = 10_000;
/// Most bytes of a file with a secret.
pub const SECRET_FILE_BYTES_MAX: u64 = 64 << 10;
/// What is left of a life when the agent looks for a new login, in parts of it.
pub const LOGIN_ROOM_PART: u32 = 3;
/// The wait before a stream is opened anew that tells when the token ends.
pub const END_WATCH_RETRY_MS: u64 = 5_000;
/// How often the agent looks whether its token still lives, where it may not watch that.
pub const END_LOOK_MS: u64 = 60_000;
/// How often the agent asks whether a wrapped token was opened, while no server answers.
pub const OPENING_LOOK_MS: u64 = 1_000;
/// The first wait after a sink that took no token, and the longest.
pub const SINK_RETRY_MS_MIN: u64 = 1_000;
/// See above.
pub const SINK_RETRY_MS_MAX: u64 = 60_000;

/// Most answers that the cache keeps. The one that was asked for least lately goes first.
pub const CACHE_ENTRIES_MAX: usize = 50_000;
/// Most bytes of all answers that it keeps.
pub const CACHE_BYTES_MAX: usize = 128 << 20;
/// How often it is looked for answers that are over.
pub const CACHE_SWEEP_MS: u64 = 30_000;
/// What is left of a life at its end isn't handed out any more: a tenth of it, and no more than this.
pub const LAST_MS_MAX: u64 = 30_000;
/// Most calls to the cluster for which others wait, or that go on though their caller has hung up.
pub const SHARED_CALLS_MAX: usize = 1_024;
/// So many paths are remembered that hold nothing on a lease: equal requests for them don't wait for one another.
pub const PLAIN_PATHS_MAX: usize = 4_096;
/// A request that is passed on is given up after so long, unless its caller wants to wait less.
pub const FORWARD_MS_MAX: u64 = 60_000;
/// Most bytes of an answer for a template.
pub const TEMPLATE_ANSWER_BYTES_MAX: usize = 16 << 20;
/// How often it is looked whether the certificates by which the cluster is called were exchanged.
pub const CERTIFICATES_LOOK_MS: u64 = 30_000;
/// Ends of leases that templates haven't heard of yet. After more than that they look at all of theirs.
pub const LEASE_ENDS_MAX: usize = 1_024;
/// Most steps of a patch that a pod has for the container of its agent.
pub const CONTAINER_PATCH_STEPS_MAX: usize = 100;
/// Most names in the place that such a step changes.
pub const CONTAINER_PATCH_DEPTH_MAX: usize = 16;
/// Most bytes of what the API server asks the webhook: it takes 3 MiB itself, and sends the object and the one
/// before it.
pub const REVIEW_BYTES_MAX: usize = 7 << 20;
/// Longest time that the webhook has for an answer: the API server waits no longer.
pub const REVIEW_MS_MAX: u64 = 30_000;
/// Most characters of a warning: Kubernetes shows no more.
pub const WARNING_CHARS_MAX: usize = 256;
/// Most warnings for one pod.
pub const WARNINGS_MAX: usize = 16;
/// So often a request waits for an equal one before it goes by itself.
pub const SHARED_WAITS_MAX: usize = 3;
/// Most bytes of a path in the log.
pub const LOGGED_PATH_BYTES_MAX: usize = 2_048;
