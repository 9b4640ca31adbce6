//! The leases and static roles of `tenure run`. Its other tests need no database, and are in
//! `cli/tests/integration/dev_server`.

use std::fs;

use tenure_tests::Process;
use tenure_tests::server_cluster::{tenure_binary, wait_until};

use super::*;
use crate::{Failure, TestResult, run};

/// Appends its user and password to the file `$0`, and keeps running.
const PROGRAM: &str = r#"echo "$USER_NAME $DB_password" >>"$0"; exec sleep 600"#;

#[test]
#[ignore = "system: other programs"]
fn leases_are_renewed_replaced_and_revoked() {
    run(async |scenario| {
        let fixture = Fixture::start(scenario, 1).await?;
        let app =
            proto::CreateTokenRequest { policies: vec!["app".to_owned()], ..Default::default() };
        let app = fixture.root.create_token(app).await?;
        let root = fixture.cluster.root();
        let approle = [("TENURE_ROLE_ID", "app"), ("TENURE_SECRET_ID", SECRET_ID)];
        tokio::try_join!(
            follow_leases(scenario, &fixture, "approle", &approle),
            async {
                follow_leases(scenario, &fixture, "root", &[("TENURE_TOKEN", root.expose())]).await
            },
            // This token may renew its leases, but not revoke them.
            async {
                follow_leases(scenario, &fixture, "app", &[("TENURE_TOKEN", &app.client_token)])
                    .await
            },
            follow_static_role(scenario, &fixture, &app.client_token),
        )?;
        let given = Secret::new(app.client_token);
        fixture.root.lookup_token(&given).await?;

        // A lease is also revoked if another secret keeps the program from starting.
        let mut command = run_command(&fixture, "orders")?;
        command.env("TENURE_TOKEN", root.expose());
        command.args(["-env", "A=secret/missing#key", "--", "true"]);
        let mut process = Process::spawn(command, &scenario.logs(), "missing")?;
        assert_eq!(process.wait_exit(CALL_TIMEOUT)?.code(), Some(2));
        wait_for_no_leases(&fixture, "orders").await
    });
}

fn run_command(fixture: &Fixture, role: &str) -> TestResult<Command> {
    let mut command = fixture.python(&tenure_binary()?, "");
    let path = format!("database/creds/{role}");
    command.args(["run", "-env", &format!("USER_NAME={path}#username")]);
    command.args(["-env-all", &format!("DB_={path}")]);
    Ok(command)
}

async fn count_leases(fixture: &Fixture, role: &str) -> TestResult<u64> {
    let prefix = format!("database/creds/{role}");
    Ok(fixture.root.count_leases(&prefix).await?)
}

async fn follow_leases(
    scenario: &Scenario,
    fixture: &Fixture,
    role: &str,
    login: &[(&str, &str)],
) -> TestResult {
    fixture.write_database_role(role, 20, 3600).await?;
    let (file, prefix) =
        (scenario.dir().join(format!("{role}.users")), format!("database/creds/{role}"));
    let mut command = run_command(fixture, role)?;
    command.envs(login.iter().copied());
    command.args(["-restart", "--", "sh", "-c", PROGRAM]).arg(&file);
    let mut process = Process::spawn(command, &scenario.logs(), role)?;
    wait_for_user(fixture, &file, 0).await?;
    assert_eq!(count_leases(fixture, role).await?, 1);
    fixture.root.revoke_prefix(&prefix).await?;
    wait_for_user(fixture, &file, 1).await?;

    let listed = fixture.root.list_leases(&prefix, 0, "").await?;
    let lease = listed.leases.last().ok_or("no lease")?.lease_id.clone();
    wait_until("the lease is renewed", CALL_TIMEOUT, async || {
        let info = fixture.root.lookup_lease(&lease).await?;
        Ok::<_, Failure>(info.last_renewal_time.ok_or("it was never renewed")?)
    })
    .await?;

    process.terminate();
    assert_eq!(process.wait_exit(CALL_TIMEOUT)?.code(), Some(143));
    // A revoked lease has no expiry time, and stays listed until its user is dropped.
    match fixture.root.lookup_lease(&lease).await {
        Ok(info) => assert_eq!(info.expire_time, None, "{role}: {}", process.log_tail(20)),
        Err(error) => assert_eq!(error.reason(), Some("LEASE_NOT_FOUND")),
    }
    wait_for_no_leases(fixture, role).await
}

/// Each change restarts the program once, with a user and a password that belong together.
async fn follow_static_role(scenario: &Scenario, fixture: &Fixture, token: &str) -> TestResult {
    let file = scenario.dir().join("report.users");
    let mut command = fixture.python(&tenure_binary()?, "");
    command.env("TENURE_TOKEN", token);
    command.args(["run", "-env", "USER_NAME=database/static-creds/report#username"]);
    command.args(["-env-all", "DB_=/database//static-creds/report/"]);
    command.args(["-restart", "-splay=0s", "--", "sh", "-c", PROGRAM]).arg(&file);
    let mut process = Process::spawn(command, &scenario.logs(), "report")?;
    wait_until("the program has the adopted password", CALL_TIMEOUT, async || {
        ensure!(fs::read_to_string(&file)? == "report mistyped\n", "it has another");
        Ok(())
    })
    .await?;

    for (index, (path, data, user)) in static_role_changes().into_iter().enumerate() {
        fixture.write(path, data).await?;
        assert_eq!(wait_for_user(fixture, &file, index + 1).await?, user);
    }

    process.terminate();
    assert_eq!(process.wait_exit(CALL_TIMEOUT)?.code(), Some(143));
    Ok(())
}

async fn wait_for_no_leases(fixture: &Fixture, role: &str) -> TestResult {
    Ok(wait_until("the role has no leases", CALL_TIMEOUT, async || {
        let is_empty = count_leases(fixture, role).await? == 0;
        Ok::<_, Failure>(is_empty.then_some(()).ok_or("a lease is left")?)
    })
    .await?)
}

/// Waits until the program's start with this index has a user that can log in, and returns its name.
async fn wait_for_user(fixture: &Fixture, file: &Path, index: usize) -> TestResult<String> {
    Ok(wait_until("the program has a working user", CALL_TIMEOUT, async || {
        let lines = fs::read_to_string(file).unwrap_or_default();
        let user = lines.lines().nth(index).and_then(|line| line.split_once(' '));
        user.filter(|(name, password)| fixture.database.can_log_in(name, password))
            .map(|(name, _)| name.to_owned())
            .ok_or("the program has not started, or its user cannot log in")
    })
    .await?)
}
