//! Runs the SQL and shell blocks of docs/secrets/mysql.md.

use super::*;
use crate::support::guides;

#[test]
#[ignore = "system: other programs"]
fn mysql_guide_works() {
    run(async |scenario| {
        let (mut database, cluster) =
            (Mysql::start(&scenario.logs())?, single_node(scenario).await?);
        let address = database.address;
        database.enable_tls(&cluster.ca, address.ip())?;
        let privilege =
            if database.is_mariadb() { "CONNECTION ADMIN ON" } else { "CONNECTION_ADMIN ON" };
        let host = address.to_string();
        let replacements =
            [("db.example.com:3306", host.as_str()), ("CONNECTION ADMIN ON", privilege)];
        let page = guides::read("secrets/mysql.md", &replacements)?;
        database.sql(&guides::sql_blocks(&page))?;
        std::fs::write(scenario.dir().join("mysql-ca.pem"), cluster.ca.pem())?;

        let printed = guides::run_commands(&cluster, scenario, &page, &[]).await?;
        ensure!(printed.contains("v-root-orders-"), "{printed}");
        ensure!(database.users()?.is_empty(), "the user was not dropped");
        for user in ["tenure", "report"] {
            ensure!(!database.can_log_in(user, "change-me"), "{user} was not rotated");
        }
        Ok(())
    });
}
