//! The health problem and the metrics of revocations that cannot complete.

use tenure_tests::server_cluster::ServerOptions;

use super::*;
use crate::operations::monitoring::{
    metric, wait_for_metric, wait_ready_with_problem, wait_until_resolved,
};

const PENDING: &str = "tenure_credential_revocations_pending";
const AGE: &str = "tenure_revocation_backlog_age_seconds";

#[test]
#[ignore = "system: other programs"]
fn overdue_revocation_is_reported_until_the_database_returns() {
    crate::run(async |scenario| {
        let mut database = Postgres::start(&scenario.logs())?;
        database.sql(CREATE_ADMIN_SQL)?;
        let options = ServerOptions { adjustable_clocks: true, ..ServerOptions::new(1)? };
        let mut cluster = crate::start(scenario, options).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let mounted = http.request("POST", "sys/mounts/db", r#"{"type":"database"}"#);
        mounted.await?.must_be(204)?;
        configure_connection(&mut http, "pg", &database).await?;
        write_role(&mut http, "app", json!({"creation_statements": CREATION})).await?;
        let issued = http.request("GET", "db/creds/app", "").await?;
        let user = User::from_response(&issued.must_be(200)?)?;

        database.stop()?;
        let revocation = json!({"lease_id": user.lease, "sync": false}).to_string();
        http.request("PUT", "sys/leases/revoke", &revocation).await?.must_be(202)?;
        wait_for_metric(cluster.node(0)?, PENDING, Some(1)).await?;
        cluster.simulate_outage(10 * 60_000).await?;
        let node = cluster.node(0)?;
        wait_ready_with_problem(node, "revocation_backlog", "overdue").await?;
        let age = metric(node, AGE).await?;
        ensure!(age >= Some(300), "{AGE} is {age:?}");

        database.resume()?;
        wait_for_no_users(&database).await?;
        wait_until_resolved(node, "revocation_backlog").await?;
        wait_for_metric(node, PENDING, Some(0)).await?;
        wait_for_metric(node, AGE, Some(0)).await
    });
}
