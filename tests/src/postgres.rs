//! Runs a real PostgreSQL server for one test, on its own port and in a temporary directory.
//! PostgreSQL refuses to run as root, so a test that runs as root starts it as `nobody`.

use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

use crate::process::Process;
use crate::server_cluster::Outcome;
use crate::{ports, try_eventually};

/// The superuser and its password.
const ADMIN: (&str, &str) = ("postgres", "super");
/// Debian's ID for both `nobody` and `nogroup`.
pub(crate) const NOBODY: u32 = 65_534;
const TIMEOUT: Duration = Duration::from_secs(30);

/// A PostgreSQL server, which is stopped on drop.
pub struct Postgres {
    /// The listen address.
    pub address: SocketAddr,
    bin_dir: PathBuf,
    logs: PathBuf,
    /// The value of the `log_statement` setting.
    log_statement: &'static str,
    process: Option<Process>,
    temp_dir: TempDir,
}

pub(crate) fn error_string(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Returns the directory of PostgreSQL's programs, or `None` if no server is installed. Tries
/// `TENURE_TEST_POSTGRES_BIN`, then `pg_config`, then the newest Debian package.
pub fn bin_dir() -> Option<PathBuf> {
    if let Some(directory) = std::env::var_os("TENURE_TEST_POSTGRES_BIN") {
        return Some(directory.into());
    }
    // `pg_config` can be installed without a server.
    let has_server = |directory: &PathBuf| directory.join("postgres").is_file();
    let reported = require_success(crate::command("pg_config").arg("--bindir").output());
    let reported = reported.map(|output| String::from_utf8_lossy(&output.stdout).trim().into());
    reported.ok().filter(has_server).or_else(|| {
        let versions = std::fs::read_dir("/usr/lib/postgresql").ok()?;
        let directories = versions.flatten().map(|version| version.path().join("bin"));
        directories.filter(has_server).max()
    })
}

impl Postgres {
    /// Starts a server that logs every statement.
    pub fn start(logs: &Path) -> Outcome<Self> {
        Self::start_logging(logs, "all")
    }

    /// Starts a server that logs no statements.
    pub fn start_quiet(logs: &Path) -> Outcome<Self> {
        Self::start_logging(logs, "none")
    }

    /// Starts a streaming standby of this server.
    pub fn start_standby(&self, logs: &Path) -> Outcome<Self> {
        let mut standby = Self::new(logs, self.log_statement)?;
        let mut backup = standby.command("pg_basebackup");
        backup.env("PGPASSWORD", ADMIN.1);
        backup.args(["--no-sync", "-R", "-c", "fast", "-U", ADMIN.0]);
        backup.arg("-h").arg(self.address.ip().to_string());
        backup.arg("-p").arg(self.address.port().to_string());
        require_success(backup.arg("-D").arg(standby.data_dir()).output())?;
        standby.resume()?;
        Ok(standby)
    }

    /// Reserves an address and a directory.
    fn new(logs: &Path, log_statement: &'static str) -> Outcome<Self> {
        tenure_testing::require_system_tier("other programs");

        let programs = bin_dir().ok_or("PostgreSQL isn't installed: run .ci/setup --tests")?;
        let temp_dir = tempfile::Builder::new()
            .prefix("tenure-postgres-")
            .tempdir();
        let temp_dir = temp_dir.map_err(error_string)?;
        if geteuid().is_root() {
            chown(temp_dir.path(), Some(NOBODY), Some(NOBODY)).map_err(error_string)?;
        }
        Ok(Self {
            address: ports::free_address(),
            bin_dir: programs,
            logs: logs.to_owned(),
            log_statement,
            process: None,
            temp_dir,
        })
    }

    fn start_logging(logs: &Path, log_statement: &'static str) -> Outcome<Self> {
        let mut server = Self::new(logs, log_statement)?;
        let password = server.temp_dir.path().join("password");
        std::fs::write(&password, ADMIN.1).map_err(error_string)?;
        let mut init = server.command("initdb");
        init.args([
            "-N",
            "--no-locale",
            "-E",
            "UTF8",
            "-A",
            "scram-sha-256",
            "-U",
        ]);
        init.arg(ADMIN.0).arg("--pwfile").arg(&password);
        require_success(init.arg("-D").arg(server.data_dir()).output())?;
        server.resume()?;
        Ok(server)
    }

    fn data_dir(&self) -> PathBuf {
        self.temp_dir.path().join("data")
    }

    fn command(&self, program: &str) -> Command {
        self.unprivileged(&self.bin_dir.join(program))
    }

    fn unprivileged(&self, program: &Path) -> Command {
        let mut command = crate::command(program);
        command.current_dir(self.temp_dir.path());
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    /// Stops the server and keeps its data.
    pub fn stop(&mut self) -> Outcome<()> {
        if let Some(mut process) = self.process.take() {
            process.interrupt();
            process.wait_exit(TIMEOUT)?;
        }
        Ok(())
    }

    /// Starts the server and waits until it accepts queries.
    pub fn resume(&mut self) -> Outcome<()> {
        let mut command = self.command("postgres");
        command.arg("-D").arg(self.data_dir());
        for setting in [
            format!("listen_addresses={}", self.address.ip()),
            format!("port={}", self.address.port()),
            "unix_socket_directories=".to_owned(),
            "fsync=off".to_owned(),
            "max_connections=50".to_owned(),
            format!("log_statement={}", self.log_statement),
        ] {
            command.arg("-c").arg(setting);
        }
        let process = Process::spawn(command, &self.logs, "postgres").map_err(error_string)?;
        self.process = Some(process);
        try_eventually(TIMEOUT, || self.sql("SELECT 1").map(drop))
    }

    /// Returns whether this is PostgreSQL 16 or later, where managing a role takes ADMIN OPTION on it.
    pub fn needs_admin_option(&self) -> Outcome<bool> {
        Ok(self.sql("SELECT current_setting('server_version_num')::int >= 160000")? == "t")
    }

    /// Restarts the server with a new first line in `pg_hba.conf`.
    pub fn prepend_hba_rule(&mut self, rule: &str) -> Outcome<()> {
        let path = self.data_dir().join("pg_hba.conf");
        let rules = std::fs::read_to_string(&path).map_err(error_string)?;
        std::fs::write(path, format!("{rule}\n{rules}")).map_err(error_string)?;
        self.stop()?;
        self.resume()
    }

    /// Restarts the server with TLS, using a certificate and key in PEM.
    pub fn enable_tls(&mut self, certificate: &str, key: &str) -> Outcome<()> {
        self.write_file("server.crt", certificate)?;
        self.write_file("server.key", key)?;
        self.sql("ALTER SYSTEM SET ssl = on")?;
        self.stop()?;
        self.resume()
    }

    /// Restarts the server so that `user` must log in with a client certificate from this CA.
    pub fn require_client_certificate(&mut self, user: &str, ca: &str) -> Outcome<()> {
        self.write_file("clients.crt", ca)?;
        self.sql("ALTER SYSTEM SET ssl_ca_file = 'clients.crt'")?;
        self.prepend_hba_rule(&format!("hostssl all {user} all cert"))
    }

    /// Writes a file into the data directory that only the server can read, and returns its path.
    fn write_file(&self, name: &str, contents: &str) -> Outcome<PathBuf> {
        let path = self.data_dir().join(name);
        std::fs::write(&path, contents).map_err(error_string)?;
        std::fs::set_permissions(&path, Permissions::from_mode(0o600)).map_err(error_string)?;
        if geteuid().is_root() {
            chown(&path, Some(NOBODY), Some(NOBODY)).map_err(error_string)?;
        }
        Ok(path)
    }

    /// Starts PgBouncer in transaction mode, and returns its process and address. Consecutive
    /// transactions of a client run on different connections. Passwords are looked up in the server.
    pub fn start_pgbouncer(&self) -> Outcome<(Process, SocketAddr)> {
        let address = ports::free_address();
        let users =
            self.write_file("pgbouncer.users", &format!("{:?} {:?}\n", ADMIN.0, ADMIN.1))?;
        let config = [
            "[databases]".to_owned(),
            format!(
                "postgres = host={} port={}",
                self.address.ip(),
                self.address.port()
            ),
            "[pgbouncer]".to_owned(),
            format!("listen_addr = {}", address.ip()),
            format!("listen_port = {}", address.port()),
            format!("auth_file = {}", users.display()),
            format!("auth_user = {}", ADMIN.0),
            "auth_type = scram-sha-256".to_owned(),
            "unix_socket_dir =".to_owned(),
            "pool_mode = transaction".to_owned(),
            "server_round_robin = 1".to_owned(),
            "min_pool_size = 3\n".to_owned(),
        ];
        // Debian installs it outside the PATH of ordinary users.
        let debian = Path::new("/usr/sbin/pgbouncer");
        let program = if debian.exists() {
            debian
        } else {
            Path::new("pgbouncer")
        };
        let mut command = self.unprivileged(program);
        command.arg(self.write_file("pgbouncer.ini", &config.join("\n"))?);
        let process = Process::spawn(command, &self.logs, "pgbouncer");
        let process =
            process.map_err(|error| format!("pgbouncer: {error}: run .ci/setup --tests"))?;
        try_eventually(TIMEOUT, || {
            require_success(self.as_user_at(address, ADMIN, "SELECT 1").output()).map(drop)
        })?;
        Ok((process, address))
    }

    /// Runs a statement as the superuser and returns its output, one row per line.
    pub fn sql(&self, statement: &str) -> Outcome<String> {
        let output = require_success(self.as_user(ADMIN.0, ADMIN.1, statement).output())?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Returns a `psql` command that runs a statement as `user`.
    pub fn as_user(&self, user: &str, password: &str, statement: &str) -> Command {
        self.as_user_at(self.address, (user, password), statement)
    }

    /// Like [`Self::as_user`], but connects to another address, such as a pooler's.
    pub fn as_user_at(
        &self,
        address: SocketAddr,
        (user, password): (&str, &str),
        statement: &str,
    ) -> Command {
        let mut client = self.command("psql");
        let port = address.port().to_string();
        client
            .env("PGPASSWORD", password)
            .env("PGCONNECT_TIMEOUT", "30");
        client.args(["-X", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-d", "postgres"]);
        client.arg("-h").arg(address.ip().to_string());
        client.args(["-p", &port, "-U", user, "-c", statement]);
        client
    }

    /// Returns whether `user` can log in.
    pub fn can_log_in(&self, user: &str, password: &str) -> bool {
        let result = self.as_user(user, password, "SELECT 1").output();
        result.is_ok_and(|output| output.status.success())
    }

    /// Returns the existing users that Tenure created.
    pub fn users(&self) -> Outcome<Vec<String>> {
        let names = self.sql("SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%' ORDER BY 1")?;
        Ok(names.lines().map(str::to_owned).collect())
    }

    /// Pauses or resumes the backend process with this PID.
    pub fn set_backend_paused(&self, pid: &str, paused: bool) -> Outcome<()> {
        let pid = pid.parse().ok().and_then(Pid::from_raw);
        let signal = if paused { Signal::STOP } else { Signal::CONT };
        kill_process(pid.ok_or("invalid PID")?, signal).map_err(error_string)
    }

    /// Returns the server's log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.logs.join("postgres.err")).unwrap_or_default()
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // Stop cleanly. After SIGKILL, child processes would briefly outlive the server and leave
        // the directory behind.
        let _ = self.stop();
    }
}

pub(crate) fn require_success(output: std::io::Result<Output>) -> Outcome<Output> {
    let output = output.map_err(error_string)?;
    if output.status.success() {
        Ok(output)
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}
