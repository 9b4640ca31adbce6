//! Runs the driver's contract against PostgreSQL.

use serde_json::Value;

use super::*;

contract_tests!(Postgres);

impl TestDatabase for Postgres {
    const CREATION: &str = CREATION;
    const SLOW_CREATION: &str = r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';
        GRANT app TO "{{name}}"; SELECT pg_sleep(4)"#;
    const SLOW_RENEWAL: &str =
        r#"ALTER ROLE "{{name}}" LOGIN VALID UNTIL '{{expiration}}'; SELECT pg_sleep(4)"#;
    const SLOW_REVOCATION: &str = r#"SELECT pg_sleep(4); DROP ROLE "{{name}}""#;
    const SLOW_ROTATION: &str = r#"ALTER ROLE "{{name}}" PASSWORD '{{password}}'; SELECT pg_sleep(2);
        INSERT INTO rotations VALUES ('{{password}}')"#;

    fn launch(scenario: &Scenario) -> TestResult<Self> {
        let database = Postgres::start(&scenario.logs())?;
        database.sql(CREATE_ADMIN_SQL)?;
        Ok(database)
    }

    fn stop(&mut self) -> TestResult {
        Ok(Postgres::stop(self)?)
    }

    fn resume(&mut self) -> TestResult {
        Ok(Postgres::resume(self)?)
    }

    fn connection(&self) -> Value {
        let credentials = "{{username}}:{{password}}";
        let url = format!("postgresql://{credentials}@{}/postgres?sslmode=disable", self.address);
        json!({"plugin_name": "postgresql-database-plugin", "connection_url": url})
    }

    fn prepare_rotations(&self) -> TestResult<Value> {
        self.sql(
            "CREATE ROLE report LOGIN PASSWORD 'first'; GRANT report TO admin WITH ADMIN OPTION;
            CREATE ROLE report_b LOGIN PASSWORD 'first'; GRANT report_b TO admin WITH ADMIN OPTION;
            CREATE TABLE rotations (password text, at timestamptz DEFAULT clock_timestamp());
            GRANT INSERT ON rotations TO admin",
        )?;
        Ok(json!({"password_authentication": "password"}))
    }

    fn last_rotated_password(&self) -> TestResult<String> {
        Ok(self.sql("SELECT password FROM rotations ORDER BY at DESC LIMIT 1")?)
    }

    fn slow_sessions(&self) -> TestResult<Vec<String>> {
        let query =
            "SELECT pid FROM pg_stat_activity WHERE usename = 'admin' AND wait_event = 'PgSleep'";
        Ok(self.sql(query)?.lines().map(str::to_owned).collect())
    }

    fn set_stalled(&self, session: &str, is_stalled: bool) -> TestResult {
        self.set_backend_paused(session, is_stalled)?;
        Ok(())
    }

    fn terminate(&self, session: &str) -> TestResult {
        self.sql(&format!("SELECT pg_terminate_backend({session})"))?;
        Ok(())
    }

    fn can_log_in(&self, user: &str, password: &str) -> bool {
        Postgres::can_log_in(self, user, password)
    }

    fn users(&self) -> TestResult<Vec<String>> {
        Ok(Postgres::users(self)?)
    }
}
