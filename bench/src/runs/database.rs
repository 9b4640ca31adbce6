//! Benchmarks the revocation of users in a real PostgreSQL: many that expire or are revoked at
//! once, and more that expire during a day-long outage. It measures the time until the last user is
//! dropped, concurrent lookup latency, and memory usage.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use tenure_raft::rocks::STATE_CACHE_BYTES;
use tenure_tests::{
    postgres::Postgres,
    server_cluster::{Outcome, ServerOptions, until},
};
use tokio::time::{sleep, sleep_until};

use super::{folder, milliseconds};
use crate::{
    foreground::Foreground,
    limits::DATABASE_CLIENTS,
    maker::{Made, Maker, fill, sample},
    memory,
    operation::Through,
    system::System,
    tenure::{Leases, Tenure, Token, Users},
};

/// Options of the database benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Number of users that expire at once; 0 skips this test
    #[arg(long, default_value_t = 10_000)]
    count: usize,
    /// Number of users revoked by one request while another database is down; 0 skips this test
    #[arg(long, default_value_t = 10_000)]
    revoked: usize,
    /// Number of users that expire during a day-long database outage; 0 skips this test
    #[arg(long, default_value_t = 100_000)]
    away: usize,
    /// Number of cluster nodes
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Concurrent token lookups per second
    #[arg(long, default_value_t = 1_000)]
    lookups: u32,
    /// Minimum expected rate of user creation, per second; a higher value shortens the run
    #[arg(long, default_value_t = 100)]
    made: u32,
    /// Fail if dropping all expired or revoked users takes longer than this many seconds
    #[arg(long, default_value_t = 120)]
    limit_seconds: u64,
    /// Fail if the active node's memory grows by more than this many MiB after the leases expire.
    /// Expiration reads their records, so the default is the size of the state cache
    #[arg(long, default_value_t = STATE_CACHE_BYTES as u64 >> 20)]
    limit_mib: u64,
}

/// How often to poll the database for remaining users.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long to measure baseline lookup latency. It is longer than in other benchmarks, because the
/// event takes about 30 seconds.
const CALM: Duration = Duration::from_secs(10);
const DAY: Duration = Duration::from_secs(24 * 3_600);
/// Timeout for each phase.
const BOUND: Duration = Duration::from_secs(3_600);
/// The username and password of the database connections.
const ADMIN: (&str, &str) = ("admin", "admin-pw");
const ADMIN_IS_MADE: &str = "CREATE ROLE admin LOGIN CREATEROLE PASSWORD 'admin-pw';
    CREATE ROLE app; GRANT app TO admin WITH ADMIN OPTION";
/// Drops all users with the statements that Tenure uses.
const DROP_ALL: &str = "DO $$ DECLARE one name; done int := 0; BEGIN
    FOR one IN SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%' LOOP
    EXECUTE format('ALTER ROLE %I NOLOGIN', one); EXECUTE format('GRANT %I TO CURRENT_USER', one);
    PERFORM pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = one;
    EXECUTE format('REASSIGN OWNED BY %I TO CURRENT_USER', one); EXECUTE format('DROP OWNED BY %I', one);
    EXECUTE format('DROP ROLE %I', one); done := done + 1; IF done % 32 = 0 THEN COMMIT; END IF;
    END LOOP; END $$";
/// Allowance for noise. Memory should not grow at all while the database is down.
const WAITING_GROWTH_MIB_MAX: u64 = 8;
/// Number of users in the database that is down during the revocation test.
const OTHERS: usize = 100;
/// Number of leases to check on each node.
const SAMPLED: usize = 20;

/// Runs the enabled tests and prints their results.
///
/// # Errors
/// Fails if dropping the users takes too long or uses too much memory.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let folder = folder(dir)?;
    let mut database = Postgres::start_quiet(folder.path())?;
    database.sql(ADMIN_IS_MADE)?;
    let options = Tenure::options(arguments.nodes, false)?;
    let mut tenure = start(&folder.path().join("tenure"), options.clone(), &database).await?;
    if arguments.count > 0 {
        without_tenure(&tenure, &database, &arguments).await?;
        at_once(&mut tenure, &database, &arguments).await?;
    }
    if arguments.revoked > 0 {
        revoked(&mut tenure, (&database, folder.path()), &arguments).await?;
    }
    drop(tenure);
    if arguments.away > 0 {
        // An adjustable clock costs a system call per read, which would distort the lookup
        // latencies above.
        let options = ServerOptions {
            clocks: true,
            ..options
        };
        let mut tenure = start(&folder.path().join("away"), options, &database).await?;
        away(&mut tenure, &mut database, &arguments).await?;
    }
    Ok(())
}

/// Starts a cluster whose `app` role creates users in this database.
async fn start(dir: &Path, options: ServerOptions, database: &Postgres) -> Outcome<Tenure> {
    let mut tenure = Tenure::start_with(dir, options).await?;
    tenure.write_maker().await?;
    let active = tenure.active().await?;
    for mut client in tenure.clients(active, 1).await? {
        client
            .write("sys/mounts/db", r#"{"type":"database"}"#)
            .await?;
    }
    connect(&mut tenure, database, "app").await?;
    Ok(tenure)
}

/// Configures a database connection and a role, both called `name`.
async fn connect(tenure: &mut Tenure, database: &Postgres, name: &str) -> Outcome<()> {
    let active = tenure.active().await?;
    let connection = serde_json::json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url":
            format!("postgresql://{{{{username}}}}:{{{{password}}}}@{}/postgres?sslmode=disable", database.address),
        "username": ADMIN.0,
        "password": ADMIN.1,
        "allowed_roles": "*",
        // Password hashing would dominate the run, which is meant to measure revocation.
        "password_authentication": "password",
    });
    let role = serde_json::json!({
        "db_name": name,
        "creation_statements": "CREATE ROLE \"{{name}}\" LOGIN; GRANT app TO \"{{name}}\"",
        "default_ttl": "100h",
        "max_ttl": "100h",
    });
    for mut client in tenure.clients(active, 1).await? {
        let (path, data) = (format!("db/config/{name}"), connection.to_string());
        client.write(&path, &data).await?;
        let (path, data) = (format!("db/roles/{name}"), role.to_string());
        client.write(&path, &data).await?;
    }
    Ok(())
}

/// Creates users whose leases all expire with one batch token. Returns the earliest possible expiry
/// time, the leases and the token.
async fn make(
    tenure: &mut Tenure,
    (role, count): (&'static str, usize),
    ttl: Duration,
) -> Outcome<(Instant, Vec<Made<String>>, Token)> {
    let active = tenure.active().await?;
    let maker = tenure.clients(active, 1).await?.pop().ok_or("no client")?;
    let owner = maker.batch(ttl).await?;
    let clients = tenure.clients(active, DATABASE_CLIENTS).await?;
    let makers = Users::of(clients, &owner.thing, role);
    let began = Instant::now();
    let made = fill(makers, count, move || ttl).await?;
    let rate = count as f64 / began.elapsed().as_secs_f64();
    println!("created {count} users, {rate:.0} per second");
    // TTLs are whole seconds, so a lease can expire up to one second before its token.
    Ok((owner.due_from - Duration::from_secs(1), made, owner.thing))
}

/// Runs the same database work without Tenure, as a baseline for its effect on lookups on this
/// machine.
async fn without_tenure(
    tenure: &Tenure,
    database: &Postgres,
    arguments: &Arguments,
) -> Outcome<()> {
    let count = arguments.count;
    ask(database, format!("DO $$ BEGIN FOR n IN 1..{count} LOOP
        EXECUTE format('CREATE ROLE %I LOGIN', 'v-' || n); EXECUTE format('GRANT app TO %I', 'v-' || n);
        END LOOP; END $$")).await?;
    let foreground = Foreground::start(tenure, arguments.lookups).await?;
    sleep(CALM).await;
    let (calm, began) = (foreground.take()?, Instant::now());
    ask(database, DROP_ALL.to_owned()).await?;
    println!(
        "baseline: psql dropped {count} users in {}; lookup p50 / p99 in ms: {calm} before, \
         {} during",
        milliseconds(began.elapsed()),
        foreground.take()?
    );
    Ok(())
}

async fn at_once(tenure: &mut Tenure, database: &Postgres, arguments: &Arguments) -> Outcome<()> {
    let count = arguments.count;
    let fill = Duration::from_secs(count as u64 / u64::from(arguments.made.max(1)));
    let (due, ..) = make(tenure, ("app", count), fill + 2 * CALM).await?;
    let foreground = Foreground::start(tenure, arguments.lookups).await?;
    let calm_from = due.checked_sub(CALM).filter(|from| *from > Instant::now());
    sleep_until(
        calm_from
            .ok_or("creating the users took too long; use a lower --made")?
            .into(),
    )
    .await;
    foreground.take()?;
    sleep_until(due.into()).await;
    let calm = foreground.take()?;
    no_user_is_left(database).await?;
    let (took, during) = (due.elapsed(), foreground.take()?);
    println!(
        "mass expiry: {count} users, the last dropped after {}; lookup p50 / p99 in ms: \
         {calm} before, {during} during",
        milliseconds(took)
    );
    in_time(took, arguments)
}

fn in_time(took: Duration, arguments: &Arguments) -> Outcome<()> {
    match took <= Duration::from_secs(arguments.limit_seconds) {
        true => Ok(()),
        false => Err(format!(
            "dropping the users took longer than {} s",
            arguments.limit_seconds
        )),
    }
}

/// Revokes all users of a mount with one request, while one of its two databases is down.
async fn revoked(
    tenure: &mut Tenure,
    (database, folder): (&Postgres, &Path),
    arguments: &Arguments,
) -> Outcome<()> {
    let mut other = Postgres::start_quiet(folder)?;
    other.sql(ADMIN_IS_MADE)?;
    connect(tenure, &other, "other").await?;
    make(tenure, ("other", OTHERS), DAY).await?;
    let (_, users, owner) = make(tenure, ("app", arguments.revoked), DAY).await?;
    other.stop()?;
    let foreground = Foreground::start(tenure, arguments.lookups).await?;
    sleep(CALM).await;
    let active = tenure.active().await?;
    let clients = tenure.clients(active, 1).await?;
    let mut revoker = Leases::of(clients, None, "db").pop().ok_or("no client")?;
    let (calm, began) = (foreground.take()?, Instant::now());
    revoker.revoke_all().await?;
    let answered = began.elapsed();
    for node in 0..tenure.nodes() {
        for mut users_of in Users::of(tenure.clients(node, 1).await?, &owner, "app") {
            for user in sample(&users, SAMPLED) {
                if !users_of.refuses(&user.thing).await? {
                    return Err(format!("node {node} renewed a revoked lease"));
                }
            }
        }
    }
    no_user_is_left(database).await?;
    let (took, during) = (began.elapsed(), foreground.take()?);
    println!(
        "prefix revocation: {} users, rejected on all nodes once the request returned after \
         {}; the last dropped after {}, while another database with {OTHERS} users was down; \
         lookup p50 / p99 in ms: {calm} before, {during} during",
        arguments.revoked,
        milliseconds(answered),
        milliseconds(took)
    );
    other.resume()?;
    let back = Instant::now();
    no_user_is_left(&other).await?;
    println!(
        "the other database's users were dropped {} after it came back",
        milliseconds(back.elapsed())
    );
    in_time(took, arguments)
}

async fn away(tenure: &mut Tenure, database: &mut Postgres, arguments: &Arguments) -> Outcome<()> {
    let count = arguments.away;
    make(tenure, ("app", count), DAY / 2).await?;
    database.stop()?;
    let before = memory_mib(tenure).await?;
    let shift = i64::try_from(DAY.as_millis()).unwrap_or(i64::MAX);
    tenure.cluster.sleep_until(shift).await?;
    let restarted = memory_mib(tenure).await?;
    let (mut most, began) = (0, Instant::now());
    let wanted = i64::try_from(count).unwrap_or(i64::MAX);
    until("all leases have expired", BOUND, async || {
        most = most.max(memory_mib(tenure).await?);
        match tenure.cleared().await? {
            cleared if cleared >= wanted => Ok(()),
            cleared => Err(format!("{cleared} of {wanted}")),
        }
    })
    .await?;
    let (ended, queued) = (began.elapsed(), memory_mib(tenure).await?);
    // Tenure keeps retrying during this time.
    for _ in 0..30 {
        sleep(Duration::from_secs(1)).await;
        most = most.max(memory_mib(tenure).await?);
    }
    let waited = memory_mib(tenure).await?;
    database.resume()?;
    let (back, mut draining) = (Instant::now(), 0);
    until("all users are dropped", BOUND, async || {
        draining = draining.max(memory_mib(tenure).await?);
        is_empty(database).await
    })
    .await?;
    println!(
        "day-long outage: {count} leases expired within {}; the active node used {before} \
         MiB before they expired, {restarted} MiB after its restart, at most {most} MiB \
         during the outage ({queued} once all had expired, {waited} 30 s later), and at most \
         {draining} MiB afterwards; all users were dropped {} after the database came back",
        milliseconds(ended),
        milliseconds(back.elapsed())
    );
    if waited > queued + WAITING_GROWTH_MIB_MAX {
        return Err("memory grew while the revocations were queued".to_owned());
    }
    match most.max(draining) <= before + arguments.limit_mib {
        true => Ok(()),
        false => Err(format!(
            "memory grew by more than {} MiB",
            arguments.limit_mib
        )),
    }
}

async fn no_user_is_left(database: &Postgres) -> Outcome<()> {
    until("all users are dropped", BOUND, async || {
        is_empty(database).await
    })
    .await
}

async fn is_empty(database: &Postgres) -> Outcome<()> {
    sleep(LOOK_EVERY).await;
    let left = "SELECT count(*) FROM pg_roles WHERE rolname LIKE 'v-%'";
    match ask(database, left.to_owned()).await? {
        left if left == "0" => Ok(()),
        left => Err(format!("{left} users remain")),
    }
}

/// Runs a statement as the connections' user, in a separate process. It does not block this thread,
/// which also sends the lookups.
async fn ask(database: &Postgres, statement: String) -> Outcome<String> {
    let mut client = database.as_user(ADMIN.0, ADMIN.1, &statement);
    let said = tokio::task::spawn_blocking(move || client.output()).await;
    let said = said.map_err(|error| error.to_string())?;
    let said = said.map_err(|error| error.to_string())?;
    match said.status.success() {
        true => Ok(String::from_utf8_lossy(&said.stdout).trim().to_owned()),
        false => Err(String::from_utf8_lossy(&said.stderr).into_owned()),
    }
}

/// Returns the active node's anonymous memory in MiB, which excludes file-backed pages.
async fn memory_mib(tenure: &mut Tenure) -> Outcome<u64> {
    let active = tenure.node(Through::Active).await?;
    let pid = tenure.cluster.node_mut(active)?.process()?.pid();
    memory::mib(pid, memory::OWN)
}
