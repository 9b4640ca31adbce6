//! Runs the SQL and shell blocks of docs/secrets/mysql.md.

use tenure_tests::server_cluster::tenure_binary;

use super::*;

const GUIDE: &str = include_str!("../../../../../docs/secrets/mysql.md");

fn blocks(page: &str, language: &str) -> String {
    let start = format!("```{language}\n");
    let blocks = page.split(&start).skip(1);
    blocks.filter_map(|rest| rest.split("```").next()).collect()
}

#[test]
fn mysql_guide_works() {
    run(async |scenario| {
        let (mut database, cluster) =
            (Mysql::start(&scenario.logs())?, single_node(scenario).await?);
        let address = database.address;
        database.enable_tls(&cluster.ca, address.ip())?;
        let privilege = match database.is_mariadb() {
            true => "CONNECTION ADMIN ON",
            false => "CONNECTION_ADMIN ON",
        };
        let host = address.to_string();
        let replacements =
            [("db.example.com:3306", host.as_str()), ("CONNECTION ADMIN ON", privilege)];
        let page = tenure_tests::redirect(GUIDE, &replacements)?;
        database.sql(&blocks(&page, "sql"))?;
        let ca_file = scenario.dir().join("mysql-ca.pem");
        std::fs::write(&ca_file, cluster.ca.pem())?;

        let program = tenure_binary()?;
        let programs = program.parent().ok_or("the binary has no parent directory")?;
        let mut shell = tenure_tests::command("bash");
        shell.args(["-euo", "pipefail", "-c", &blocks(&page, "bash")]);
        shell.current_dir(scenario.dir()).env("TENURE_CACERT", ca_file);
        shell.env("PATH", format!("{}:/usr/bin:/bin", programs.display()));
        shell.env("TENURE_ADDR", cluster.node(0)?.url());
        let output = shell.env("TENURE_TOKEN", cluster.root().expose()).output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.success() && printed.contains("v-root-orders-"), "{output:?}");

        ensure!(database.users()?.is_empty(), "the user was not dropped");
        for user in ["tenure", "report"] {
            ensure!(!database.can_log_in(user, "change-me"), "{user} was not rotated");
        }
        Ok(())
    });
}
