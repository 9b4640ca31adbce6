//! The guide to recovering a deleted secret, on a cluster that has PostgreSQL users.

use super::*;
use crate::run;
use crate::support::guides;

/// Replaces the second terminal that the guide uses.
const REPLACEMENTS: [(&str, &str); 3] = [
    (
        "tenure operator raft snapshot open backup.snap",
        r#"exec 3< <(exec tenure operator raft snapshot open backup.snap <<<"$SHARES")
           trap "kill $!" EXIT"#,
    ),
    ("PRINTED_ADDRESS", r#"$(read -r line <&3 && echo "${line#*=}")"#),
    ("PRINTED_TOKEN", r#"$(read -r line <&3 && echo "${line#*=}")"#),
];

#[test]
#[ignore = "system: other programs"]
fn secret_recovery_guide_keeps_the_database_users() {
    run(async |scenario| {
        let (cluster, database, mut http) =
            with_single_server::<Postgres>(scenario, ("10m", "1h")).await?;
        let response = http.request("GET", "db/creds/app", "").await?.must_be(200)?;
        let user = User::from_response(&response)?;

        let shares: Vec<String> = cluster.keys()?.quorum().iter().map(hex::encode).collect();
        let shares = shares.join("\n");
        let setup = guides::read("../tests/docs/drills/deleted-secret.md", &[])?;
        let page = setup + &guides::read("operations/recover-a-secret.md", &REPLACEMENTS)?;
        guides::run_commands(&cluster, scenario, &page, &[("SHARES", shares.as_str())]).await?;

        let users = database.users()?;
        ensure!(users.len() == 2, "{users:?}");
        ensure!(database.can_log_in(&user.name, &user.password), "the user cannot log in");
        Ok(())
    });
}
