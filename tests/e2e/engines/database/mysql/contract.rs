//! Runs the driver's contract against MariaDB.

use super::*;
use crate::TestResult;
use crate::engines::database::server::TestDatabase;

contract_tests!(Mysql);

/// A single session cannot be paused from outside, so the stored procedure `pause` keeps waiting
/// while this condition holds. The tests use the global variable for nothing else.
const STALLED: &str = "max_error_count = 1";

/// Stored procedures for the slow statements. `create_slowly` and `rotate_slowly` change an account
/// after their pause, when the Tenure node that called them may be dead.
const PROCEDURES: &str = "USE shop;
DELIMITER //
CREATE PROCEDURE pause(seconds INT) SQL SECURITY INVOKER BEGIN
  DO SLEEP(seconds);
  WHILE @@global.STALLED DO DO SLEEP(0.05); END WHILE;
END//
CREATE PROCEDURE run_sql(statement TEXT) SQL SECURITY INVOKER BEGIN
  SET @statement = statement; PREPARE prepared FROM @statement; EXECUTE prepared;
END//
CREATE PROCEDURE create_slowly(name TEXT, secret TEXT) SQL SECURITY INVOKER BEGIN
  CALL run_sql(CONCAT('CREATE USER ', QUOTE(name), ' IDENTIFIED BY ', QUOTE(secret)));
  CALL pause(4);
  CALL run_sql(CONCAT('CREATE USER ', QUOTE(name), '@`10.%` IDENTIFIED BY ', QUOTE(secret)));
END//
CREATE PROCEDURE rotate_slowly(name TEXT, secret TEXT) SQL SECURITY INVOKER BEGIN
  CALL pause(2);
  CALL run_sql(CONCAT('ALTER USER ', QUOTE(name), ' IDENTIFIED BY ', QUOTE(secret)));
  INSERT INTO rotations (secret) VALUES (secret);
END//";

impl TestDatabase for Mysql {
    const CREATION: &str = CREATE_USER;
    const SLOW_CREATION: &str = "CALL shop.create_slowly('{{name}}', '{{password}}')";
    const SLOW_RENEWAL: &str = "CALL shop.pause(4); ALTER USER '{{name}}' ACCOUNT UNLOCK";
    const SLOW_REVOCATION: &str = "CALL shop.pause(4); DROP USER '{{name}}'";
    const SLOW_ROTATION: &str = "CALL shop.rotate_slowly('{{name}}', '{{password}}')";

    fn launch(scenario: &Scenario) -> TestResult<Self> {
        let database = Mysql::start(&scenario.logs())?;
        database.sql(SETUP_SQL)?;
        database.sql(&PROCEDURES.replace("STALLED", STALLED))?;
        Ok(database)
    }

    fn stop(&mut self) -> TestResult {
        Ok(Mysql::stop(self)?)
    }

    fn resume(&mut self) -> TestResult {
        Ok(Mysql::resume(self)?)
    }

    fn connection(&self) -> Value {
        json!({"plugin_name": "mysql-database-plugin", "connection_url": url(self, "tls=false")})
    }

    fn prepare_rotations(&self) -> TestResult<Value> {
        self.sql(
            "CREATE USER report IDENTIFIED BY 'first'; CREATE USER report_b IDENTIFIED BY 'first';
            CREATE TABLE shop.rotations (id SERIAL, secret TEXT)",
        )?;
        Ok(json!({}))
    }

    fn last_rotated_password(&self) -> TestResult<String> {
        Ok(self.sql("SELECT secret FROM shop.rotations ORDER BY id DESC LIMIT 1")?)
    }

    fn slow_sessions(&self) -> TestResult<Vec<String>> {
        let query = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'";
        Ok(self.sql(query)?.lines().map(str::to_owned).collect())
    }

    fn set_stalled(&self, _session: &str, is_stalled: bool) -> TestResult {
        let assignment = if is_stalled { STALLED } else { "max_error_count = DEFAULT" };
        self.sql(&format!("SET GLOBAL {assignment}"))?;
        Ok(())
    }

    fn terminate(&self, session: &str) -> TestResult {
        match self.sql(&format!("KILL {session}")) {
            // Tenure itself kills a session that holds a user's lock for too long.
            Err(error) if error.contains("Unknown thread") => Ok(()),
            result => Ok(result.map(drop)?),
        }
    }

    fn can_log_in(&self, user: &str, password: &str) -> bool {
        Mysql::can_log_in(self, user, password)
    }

    fn users(&self) -> TestResult<Vec<String>> {
        Ok(Mysql::users(self)?)
    }
}

/// A session that never finishes must not delay the revocation forever, nor create an account
/// later.
#[test]
#[ignore = "system: other programs"]
fn a_stalled_creation_is_killed() {
    run(async |scenario| {
        let (_cluster, database, mut http) =
            with_single_server::<Mysql>(scenario, ("1h", "1h")).await?;
        database.set_stalled("", true)?;
        http.request("GET", "db/creds/slow", "").await?.must_be(503)?;
        wait_for_no_leases(&mut http).await?;
        let running = "SELECT COUNT(*) FROM information_schema.PROCESSLIST \
            WHERE USER = 'admin' AND COMMAND = 'Query' AND INFO LIKE '%SLEEP%'";
        ensure!(database.sql(running)? == "0", "the statement is still running");
        ensure!(database.users()?.is_empty(), "the user has outlived its lease");
        Ok(())
    });
}
