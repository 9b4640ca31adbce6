//! The Rust SDK's LDAP login against OpenLDAP.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use super::*;
use crate::run;

#[test]
#[ignore = "system: other programs"]
fn sessions_log_in_with_a_directory_password() {
    run(async |scenario| {
        let fixture = Fixture::start(scenario, 1).await?;
        // The script prints the settings, and serves until its standard input is closed.
        let mut directory = tenure_tests::command(Path::new("python3"))
            .arg("-B")
            .arg(repository().join("tests/ldap/directory.py"))
            .env("PYTHONPATH", repository().join("tests/launcher"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = directory.stdout.take().ok_or_else(|| failure!("no standard output"))?;
        let mut settings = String::new();
        BufReader::new(output).read_line(&mut settings)?;
        let settings: Value = serde_json::from_str(&settings)?;

        for (mount, path) in [("", "auth/ldap"), ("staff", "auth/staff")] {
            fixture.write(&format!("sys/{path}"), json!({"type": "ldap"})).await?;
            fixture.write(&format!("{path}/config"), settings.clone()).await?;
            let ann = |password: &str| AuthMethod::ldap("ann", Secret::new(password)).mount(mount);
            let error = fixture.root.session(ann("wrong")).await.unwrap_err();
            ensure!(error.reason() == Some("WRONG_CREDENTIALS"), "{error}");
            let session = fixture.root.session(ann("user-password")).await?;
            let issued_at = session.client().lookup_self().await?.path;
            ensure!(issued_at == format!("{path}/login/ann"), "{issued_at}");
        }
        // Waiting closes the standard input first.
        directory.wait()?;
        Ok(())
    });
}
