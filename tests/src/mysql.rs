//! Runs a real MariaDB server for one test, on its own port and in a temporary directory. If
//! `TENURE_TEST_MYSQLD` names MySQL's server program, runs that and the client next to it instead.

use std::net::SocketAddr;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::geteuid;
use tempfile::TempDir;

use crate::postgres::{NOBODY, error_string, require_success};
use crate::process::Process;
use crate::server_cluster::{Outcome, TestCa};
use crate::{ports, try_eventually};

const TIMEOUT: Duration = Duration::from_secs(120);

/// A MariaDB or MySQL server, which is killed on drop.
pub struct Mysql {
    /// The listen address.
    pub address: SocketAddr,
    logs: PathBuf,
    /// The options that enable TLS, if any.
    tls_options: Vec<String>,
    process: Option<Process>,
    temp_dir: TempDir,
}

fn oracle_mysqld() -> Option<PathBuf> {
    std::env::var_os("TENURE_TEST_MYSQLD").map(PathBuf::from)
}

impl Mysql {
    /// Starts a server without TLS.
    pub fn start(logs: &Path) -> Outcome<Self> {
        tenure_testing::require_system_tier("other programs");

        let temp_dir = tempfile::Builder::new().prefix("tenure-mysql-").tempdir();
        let temp_dir = temp_dir.map_err(error_string)?;
        if geteuid().is_root() {
            chown(temp_dir.path(), Some(NOBODY), Some(NOBODY)).map_err(error_string)?;
        }
        let mut server = Self {
            address: ports::free_address(),
            logs: logs.to_owned(),
            tls_options: Vec::new(),
            process: None,
            temp_dir,
        };
        let (program, options): (_, &[&str]) = match oracle_mysqld() {
            Some(program) => (program, &["--initialize-insecure"]),
            None => (
                "mariadb-install-db".into(),
                &["--auth-root-authentication-method=normal", "--skip-test-db"],
            ),
        };
        let installed = require_success(server.server_command(&program).args(options).output());
        installed
            .map_err(|error| format!("{error} (is MariaDB installed? run .ci/setup --tests)"))?;
        server.resume()?;
        Ok(server)
    }

    /// Returns whether the server is MariaDB.
    pub fn is_mariadb(&self) -> bool {
        oracle_mysqld().is_none()
    }

    /// Returns the path of the server's Unix socket.
    pub fn socket(&self) -> PathBuf {
        self.temp_dir.path().join("socket")
    }

    /// Returns a command with the options for the data directory. The server refuses to run as root.
    fn server_command(&self, program: &Path) -> Command {
        let (mut command, directory) = (crate::command(program), self.temp_dir.path());
        let path = std::env::var("PATH").unwrap_or_default();
        command.env("PATH", format!("{path}:/usr/sbin"));
        command.current_dir(directory).env("TMPDIR", directory);
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.arg("--no-defaults");
        command.arg(format!("--datadir={}/data", directory.display()));
        command.args(["--skip-name-resolve", "--innodb-buffer-pool-size=16M"]);
        command.arg("--innodb-use-native-aio=0");
        // No test needs the data to survive a crash.
        command.args(["--loose-debug-no-sync", "--innodb-flush-method=nosync"]);
        command.arg("--innodb-flush-log-at-trx-commit=0");
        if self.is_mariadb() {
            command.arg("--innodb-log-file-size=4M");
        } else {
            command.args(["--innodb-redo-log-capacity=8M", "--mysqlx=OFF"]);
        };
        command
    }

    /// Stops the server and keeps its data.
    pub fn stop(&mut self) -> Outcome<()> {
        if let Some(mut process) = self.process.take() {
            process.terminate();
            process.wait_exit(TIMEOUT)?;
        }
        Ok(())
    }

    /// Starts the server and waits until it accepts queries.
    pub fn resume(&mut self) -> Outcome<()> {
        let mut command = self.server_command(&oracle_mysqld().unwrap_or("mariadbd".into()));
        command.arg(format!("--bind-address={}", self.address.ip()));
        command.arg(format!("--port={}", self.address.port()));
        command.arg(format!("--socket={}", self.socket().display()));
        match (self.tls_options.is_empty(), self.is_mariadb()) {
            (true, true) => command.arg("--skip-ssl"),
            (true, false) => command.arg("--tls-version="),
            (false, _) => command.args(&self.tls_options),
        };
        let process = Process::spawn(command, &self.logs, "mysql").map_err(error_string)?;
        self.process = Some(process);
        try_eventually(TIMEOUT, || self.sql("SELECT 1").map(drop))
    }

    /// Restarts the server with a certificate for `name`. It accepts client certificates of the same CA.
    pub fn enable_tls(&mut self, ca: &TestCa, name: std::net::IpAddr) -> Outcome<()> {
        let directory = self.temp_dir.path();
        let (certificate, key) = ca.issue_server_certificate(directory, name)?;
        let ca_file = directory.join("ca.crt");
        std::fs::write(&ca_file, ca.pem()).map_err(error_string)?;
        for (option, path) in [("cert", certificate), ("key", key), ("ca", ca_file)] {
            if geteuid().is_root() {
                chown(&path, Some(NOBODY), Some(NOBODY)).map_err(error_string)?;
            }
            self.tls_options
                .push(format!("--ssl-{option}={}", path.display()));
        }
        self.stop()?;
        self.resume()
    }

    fn client(statements: &str) -> Command {
        let mysql = oracle_mysqld().map(|server| server.with_file_name("mysql"));
        let mut client = crate::command(mysql.as_deref().unwrap_or(Path::new("mariadb")));
        client.args(["--no-defaults", "--batch", "--skip-column-names"]);
        // MySQL's default authentication needs this without TLS.
        client.args(mysql.map(|_| "--get-server-public-key"));
        client.args(["--default-character-set=utf8mb4", "--connect-timeout=30"]);
        client.args(["--skip-reconnect", "--execute", statements]);
        client
    }

    /// Runs statements as the superuser and returns their output, one row per line.
    pub fn sql(&self, statements: &str) -> Outcome<String> {
        let mut client = Self::client(statements);
        client.args(["--user=root", "--socket"]).arg(self.socket());
        let output = require_success(client.output())?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Returns a client command that runs statements as `user`, over TCP.
    pub fn as_user(&self, user: &str, password: &str, statements: &str) -> Command {
        let mut client = Self::client(statements);
        client.env("MYSQL_PWD", password).args(["--user", user]);
        client.arg(format!("--host={}", self.address.ip()));
        client.arg(format!("--port={}", self.address.port()));
        client
    }

    /// Returns whether `user` can log in.
    pub fn can_log_in(&self, user: &str, password: &str) -> bool {
        require_success(self.as_user(user, password, "SELECT 1").output()).is_ok()
    }

    /// Returns the existing users that Tenure created.
    pub fn users(&self) -> Outcome<Vec<String>> {
        let names =
            self.sql("SELECT DISTINCT User FROM mysql.user WHERE User LIKE 'v-%' ORDER BY 1")?;
        Ok(names.lines().map(str::to_owned).collect())
    }
}
