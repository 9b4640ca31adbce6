//! A watch delivers each new password of a static role, with its user.

use serde_json::{Value, json};
use tenure_client::proto::KvEvent;

use super::{fixture::Fixture, server::TestDatabase as _};
use crate::engines::kv_watch::{describe, expect_events, open, read_events, write};
use crate::run;

#[test]
#[ignore = "system: other programs"]
fn rotations_of_a_static_role_are_pushed() {
    run(async |scenario| {
        let fixture = Fixture::start(scenario).await?;
        let (root, database) = (fixture.cluster.client()?, &fixture.database);
        database.prepare_rotations()?;
        let password = |events: Vec<KvEvent>| {
            let [event] = &events[..] else {
                bail!("{:?}", describe(&events));
            };
            let data: Value = serde_json::from_slice(event.data())?;
            let password = data["password"].as_str().unwrap_or_default().to_owned();
            let user = data["username"].as_str().unwrap_or_default();
            let works = database.can_log_in(user, &password);
            ensure!(works, "the delivered password does not work");
            Ok(password)
        };

        let (mut all_roles, state) = open(&root, "db", "").await?;
        ensure!(state.is_empty(), "{:?}", describe(&state));
        let role = json!({
            "db_name": "pg",
            "username": "report",
            "alternate_username": "report_b",
            "rotation_period": "1h",
        });
        write(&root, "db/static-roles/report", role).await?;
        let first = password(read_events(&mut all_roles, 1).await?)?;
        let (mut watch, state) = open(&root, "", "db/static-creds/report").await?;
        ensure!(password(state)? == first, "the state differs");
        ensure!(password(open(&root, "db", "").await?.1)? == first, "the list differs");

        write(&root, "db/rotate-role/report", json!({})).await?;
        let second = password(read_events(&mut watch, 1).await?)?;
        ensure!(second != first, "the password is unchanged");
        root.delete("db/static-roles/report").await?;
        expect_events(&mut watch, &["Remove report 0"]).await
    });
}
