//! Whatever stops the command, it leaves no files and does not change the snapshot.

use std::fs;

use tenure_core::state::{Policies, Table};
use tenure_tests::Process;

use super::super::verify::corrupt;
use super::super::{save, write_large_secrets};
use super::{OpenCommand, OpenSnapshot, save_file, shares};
use crate::{run, single_node};

#[test]
fn failures_and_signals_leave_no_files() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        write_large_secrets(&cluster.client()?, 2).await?;
        let file = save_file(scenario, &cluster).await?;
        let content = fs::read(&file)?;
        let shares = shares(&cluster)?;

        let cut = scenario.dir().join("cut.snap");
        fs::write(&cut, &content[..content.len() / 2])?;
        OpenCommand::spawn(scenario, "", &cut, &[], &shares)?.expect_failure("cut.snap")?;

        let wrong = format!("{}{}", if shares.starts_with('0') { '1' } else { '0' }, &shares[1..]);
        OpenCommand::spawn(scenario, "", &file, &[], &wrong)?.expect_failure("share")?;

        for setup in ["TMPDIR+=/missing", "trap '' XFSZ; ulimit -f 256"] {
            OpenCommand::spawn(scenario, setup, &file, &[], &shares)?.expect_failure("TMPDIR")?;
        }

        for audit_file in [file.clone(), cut, scenario.dir().join("missing/log")] {
            let flag = format!("-audit-file={}", audit_file.display());
            OpenCommand::spawn(scenario, "", &file, &[&flag], &shares)?.expect_failure("audit")?;
        }

        // The second run appends to the audit log of the first.
        let flag = format!("-audit-file={}", scenario.dir().join("open.log").display());
        for send_signal in [Process::interrupt, Process::hang_up] {
            let mut open = OpenSnapshot::start(scenario, &file, &[&flag], &shares)?;
            open.http().await?.request("GET", "sys/mounts", "").await?.must_be(200)?;
            send_signal(&mut open.command.process);
            open.command.expect_exit(0, "")?;
        }

        ensure!(fs::read(&file)? == content, "the snapshot changed");
        Ok(())
    });
}

#[test]
fn a_damaged_record_fails_only_its_own_read() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let file = scenario.dir().join("damaged.snap");
        fs::write(&file, corrupt(&save(&cluster.client()?).await?, Policies::ID)?)?;

        let open = OpenSnapshot::start(scenario, &file, &[], &shares(&cluster)?)?;
        let mut http = open.http().await?;
        let mut failed = 0;

        for name in ["default", "response-wrapping", "service"] {
            let response = http.request("GET", &format!("sys/policies/acl/{name}"), "").await?;
            failed += usize::from(response.status >= 500);
        }

        ensure!(failed == 1, "{failed} reads failed");
        http.request("GET", "sys/mounts", "").await?.must_be(200)?;
        Ok(())
    });
}
