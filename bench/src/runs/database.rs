//! Users of a real PostgreSQL: many that are due at once, and many more that come due while it is away for a day. How long
//! the last one takes to go, what lookups take meanwhile, and what memory it costs.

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

/// With how many.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Users that are due at once; 0: none
    #[arg(long, default_value_t = 10_000)]
    count: usize,
    /// Users that are revoked by one call, while another database is away; 0: none
    #[arg(long, default_value_t = 10_000)]
    revoked: usize,
    /// Users that come due while the database is away for a day; 0: none
    #[arg(long, default_value_t = 100_000)]
    away: usize,
    /// Nodes of the cluster
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Lookups a second beside it
    #[arg(long, default_value_t = 1_000)]
    lookups: u32,
    /// How many users are made a second at least: the more, the shorter the run
    #[arg(long, default_value_t = 100)]
    made: u32,
    /// Fail when the last one of those that are due at once is gone later than so many seconds after
    #[arg(long, default_value_t = 120)]
    limit_seconds: u64,
    /// Fail when the active node takes so many MiB more than while the leases lived. Ending
    /// them reads their records, so the default is the size of the state's cache
    #[arg(long, default_value_t = STATE_CACHE_BYTES as u64 >> 20)]
    limit_mib: u64,
}

/// How often the database is asked who is left.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long lookups are measured before. What follows takes half a minute, so this is longer than in other runs.
const CALM: Duration = Duration::from_secs(10);
const DAY: Duration = Duration::from_secs(24 * 3_600);
/// What takes longer has failed.
const BOUND: Duration = Duration::from_secs(3_600);
/// The user of the connections, and its password.
const ADMIN: (&str, &str) = ("admin", "admin-pw");
const ADMIN_IS_MADE: &str = "CREATE ROLE admin LOGIN CREATEROLE PASSWORD 'admin-pw';
    CREATE ROLE app; GRANT app TO admin WITH ADMIN OPTION";
/// Drops all users, as Tenure does.
const DROP_ALL: &str = "DO $$ DECLARE one name; done int := 0; BEGIN
    FOR one IN SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%' LOOP
    EXECUTE format('ALTER ROLE %I NOLOGIN', one); EXECUTE format('GRANT %I TO CURRENT_USER', one);
    PERFORM pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = one;
    EXECUTE format('REASSIGN OWNED BY %I TO CURRENT_USER', one); EXECUTE format('DROP OWNED BY %I', one);
    EXECUTE format('DROP ROLE %I', one); done := done + 1; IF done % 32 = 0 THEN COMMIT; END IF;
    END LOOP; END $$";
/// Waiting for the database costs no memory: this is room for noise.
const WAITING_GROWTH_MIB_MAX: u64 = 8;
/// Users of the database that is away while others are revoked.
const OTHERS: usize = 100;
/// Leases that each node is asked about.
const SAMPLED: usize = 20;

/// Prints one line for each number.
///
/// # Errors
/// Users were left too long, or took too much memory.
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
        // A clock that can be set costs a system call for each look, which would show in the lookups above.
        let options = ServerOptions {
            clocks: true,
            ..options
        };
        let mut tenure = start(&folder.path().join("away"), options, &database).await?;
        away(&mut tenure, &mut database, &arguments).await?;
    }
    Ok(())
}

/// Starts a cluster that makes users of this database by the role `app`.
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

/// A connection of this name, and a role of the same one.
async fn connect(tenure: &mut Tenure, database: &Postgres, name: &str) -> Outcome<()> {
    let active = tenure.active().await?;
    let connection = serde_json::json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url":
            format!("postgresql://{{{{username}}}}:{{{{password}}}}@{}/postgres?sslmode=disable", database.address),
        "username": ADMIN.0,
        "password": ADMIN.1,
        "allowed_roles": "*",
        // To hash passwords would take most of the run: what is measured is the end of users.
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

/// Makes users whose leases all end with one batch token, and says when the first of them may.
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
    println!("made: {count} users, {rate:.0} a second");
    // Lives are whole seconds, so a lease ends up to a second before its token.
    Ok((owner.due_from - Duration::from_secs(1), made, owner.thing))
}

/// The same work for the database, without Tenure: what lookups take beside it is the machine's doing.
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
        "the same users dropped by psql alone: {count} within {}; lookups, p50 / p99 in ms: {calm} before, {} meanwhile",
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
            .ok_or("filling took too long: give a lower --made")?
            .into(),
    )
    .await;
    foreground.take()?;
    sleep_until(due.into()).await;
    let calm = foreground.take()?;
    no_user_is_left(database).await?;
    let (took, during) = (due.elapsed(), foreground.take()?);
    println!(
        "due at once: {count} users, the last one gone after {}; lookups, p50 / p99 in ms: {calm} before, {during} \
         meanwhile",
        milliseconds(took)
    );
    in_time(took, arguments)
}

fn in_time(took: Duration, arguments: &Arguments) -> Outcome<()> {
    match took <= Duration::from_secs(arguments.limit_seconds) {
        true => Ok(()),
        false => Err(format!("it took longer than {} s", arguments.limit_seconds)),
    }
}

/// One call ends all users of a mount, while the database of another one of its connections is away.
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
                    return Err(format!("node {node} renewed a lease that was revoked"));
                }
            }
        }
    }
    no_user_is_left(database).await?;
    let (took, during) = (began.elapsed(), foreground.take()?);
    println!(
        "revoked by their prefix: {} users, refused on all nodes from the answer on, which came after {}; the last one \
         gone after {}, while the database of {OTHERS} others was away; lookups, p50 / p99 in ms: {calm} before, \
         {during} meanwhile",
        arguments.revoked,
        milliseconds(answered),
        milliseconds(took)
    );
    other.resume()?;
    let back = Instant::now();
    no_user_is_left(&other).await?;
    println!(
        "the others were gone {} after theirs was back",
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
    until("all leases have ended", BOUND, async || {
        most = most.max(memory_mib(tenure).await?);
        match tenure.cleared().await? {
            cleared if cleared >= wanted => Ok(()),
            cleared => Err(format!("{cleared} of {wanted}")),
        }
    })
    .await?;
    let (ended, queued) = (began.elapsed(), memory_mib(tenure).await?);
    // It is tried again and again.
    for _ in 0..30 {
        sleep(Duration::from_secs(1)).await;
        most = most.max(memory_mib(tenure).await?);
    }
    let waited = memory_mib(tenure).await?;
    database.resume()?;
    let (back, mut draining) = (Instant::now(), 0);
    until("all users are gone", BOUND, async || {
        draining = draining.max(memory_mib(tenure).await?);
        is_empty(database).await
    })
    .await?;
    println!(
        "away for a day: {count} leases ended within {}; the active node took {before} MiB while they lived, \
         {restarted} MiB after its restart, {most} MiB at most while the database was away ({queued} once all had ended, \
         {waited} half a minute later), and {draining} MiB at most after that; all users were gone {} after the database was back",
        milliseconds(ended),
        milliseconds(back.elapsed())
    );
    if waited > queued + WAITING_GROWTH_MIB_MAX {
        return Err("memory grew while the users waited".to_owned());
    }
    match most.max(draining) <= before + arguments.limit_mib {
        true => Ok(()),
        false => Err(format!("it took more than {} MiB", arguments.limit_mib)),
    }
}

async fn no_user_is_left(database: &Postgres) -> Outcome<()> {
    until("all users are gone", BOUND, async || {
        is_empty(database).await
    })
    .await
}

async fn is_empty(database: &Postgres) -> Outcome<()> {
    sleep(LOOK_EVERY).await;
    let left = "SELECT count(*) FROM pg_roles WHERE rolname LIKE 'v-%'";
    match ask(database, left.to_owned()).await? {
        left if left == "0" => Ok(()),
        left => Err(format!("{left} users")),
    }
}

/// Runs a statement as the user of the connections, by a process of its own. Lookups go on meanwhile: they come from
/// this thread.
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

/// What the active node takes for itself: pages of files don't count.
async fn memory_mib(tenure: &mut Tenure) -> Outcome<u64> {
    let active = tenure.node(Through::Active).await?;
    let pid = tenure.cluster.node_mut(active)?.process()?.pid();
    memory::mib(pid, memory::OWN)
}
