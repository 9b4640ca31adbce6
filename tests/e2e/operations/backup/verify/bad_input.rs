//! Damaged files, wrong seals and unusual input. These tests need no server.

use std::fs;

use serde_json::Value;
use tenure_core::cluster_version::ClusterVersion;
use tenure_core::state::{
    Keyrings, Policies, RecoverableRootKeys, RootKeys, RootKeysBefore, ShareDigestSets,
    StoredRootKey, StoredRootKeys, TAG, Table, Tokens,
};
use tenure_tests::ports::free_address;

use super::{CONFIG, Drill, corrupt, expect_failure, fixture_shares, rewrite};
use crate::operations::backup::interfaces::file_names;
use crate::operations::backup::seals::static_seal;
use crate::upgrade::fixture::Fixture;
use crate::{TestResult, run};

const SHAMIR: &str = "251fe6f3-shamir";
/// This fixture has recovery unseal.
const STATIC: &str = "251fe6f3-static";

fn without(file: &[u8], table: u8) -> TestResult<Vec<u8>> {
    rewrite(file, |records| records.retain(|record| record.key[1] != table))
}

fn seal_stanza(fixture: &Fixture) -> &str {
    fixture.manifest["seal"].as_str().unwrap()
}

#[test]
fn an_invalid_file_is_rejected_before_a_share_is_read() {
    run(async |scenario| {
        let file = Fixture::load(STATIC).snapshot();
        let mut flipped = file.clone();
        flipped[file.len() / 2] ^= 1;
        let mut newer = file.clone();
        newer[8..12].copy_from_slice(&(ClusterVersion::CURRENT.get() + 1).to_be_bytes());

        for (bad, message) in [
            (Vec::new(), "truncated"),
            (file[..file.len() - 100].to_vec(), "truncated"),
            (flipped, "checksum mismatch"),
            (file.repeat(2), "data follows the end frame"),
            (newer, "use a newer release"),
            (rewrite(&file, Vec::clear)?, "no seal configuration"),
        ] {
            let drill = Drill::new(scenario, &bad)?;
            drill.fails(&[], &[], message)?;
            drill.fails(&["-share"], &[], message)?;
        }

        let vault = "echo {} > meta.json; echo state > state.bin; \
                     tar -czf vault.snap meta.json state.bin; verify vault.snap";
        expect_failure(&Drill::new(scenario, &file)?.shell(vault, "")?, "not a Tenure snapshot")
    });
}

#[test]
fn undecodable_records_are_counted_by_table() {
    run(async |scenario| {
        let fixture = Fixture::load(SHAMIR);
        let mut file = rewrite(&fixture.snapshot(), |records| {
            let mut unknown = records[0].clone();
            unknown.key = vec![TAG, u8::MAX].into();
            records.push(unknown);
        })?;
        for table in [Tokens::ID, Policies::ID, RootKeysBefore::ID] {
            file = corrupt(&file, table)?;
        }

        let output = Drill::new(scenario, &file)?.verify(&[], &fixture_shares(&fixture))?;

        let report: Value = serde_json::from_slice(&output.stdout)?;
        ensure!(report["verified"] == false, "{report}");
        ensure!(report["failed"] == 4, "{report}");
        for table in ["token", "policy", "root_key_before", "unknown"] {
            ensure!(report["tables"][table]["failed"] == 1, "{table}: {report}");
            expect_failure(&output, &format!("in table {table:?}"))?;
        }

        Ok(())
    });
}

#[test]
fn unusable_seal_records_fail() {
    run(async |scenario| {
        let fixture = Fixture::load(STATIC);
        let file = fixture.snapshot();

        for (bad, message) in [
            (without(&file, Keyrings::ID)?, "no keyring"),
            (without(&file, RootKeys::ID)?, "root_key is missing"),
            (corrupt(&file, Keyrings::ID)?, "seal records are unusable"),
            (corrupt(&file, RecoverableRootKeys::ID)?, "recovery key does not decrypt"),
        ] {
            let drill = Drill::new(scenario, &bad)?;
            drill.configure(seal_stanza(&fixture))?;

            drill.fails(&[CONFIG], &[], message)?;
        }

        Ok(())
    });
}

#[test]
fn a_wrong_quorum_is_rejected_without_digests() {
    run(async |scenario| {
        for (name, flags) in [(SHAMIR, vec![]), (STATIC, vec![]), (STATIC, vec![CONFIG, "-quorum"])]
        {
            let file = without(&Fixture::load(name).snapshot(), ShareDigestSets::ID)?;
            let drill = Drill::new(scenario, &file)?;
            drill.configure(seal_stanza(&Fixture::load(STATIC)))?;

            drill.fails(&flags, &[vec![9; 32]], "do not decrypt the snapshot")?;
            drill.fails(&flags, &[vec![9; 20]], "do not decrypt the snapshot")?;
        }

        Ok(())
    });
}

#[test]
fn a_wrong_or_unreachable_seal_is_named() {
    run(async |scenario| {
        let fixture = Fixture::load(STATIC);
        let transit = format!(
            "seal \"transit\" {{\n address = \"http://{}\"\n token = \"t\"\n key_name = \"k\"\n}}",
            free_address()
        );

        let drill = Drill::new(scenario, &fixture.snapshot())?;
        drill.fails(&[CONFIG], &[], "Error in -config")?;
        for config in ["ui = true", transit.as_str(), static_seal(1, None).as_str()] {
            drill.configure(config)?;
            drill.fails(&[CONFIG], &fixture_shares(&fixture), r#"uses seal "static""#)?;
        }

        let drill = Drill::new(scenario, &Fixture::load(SHAMIR).snapshot())?;
        drill.configure(&transit)?;
        drill.fails(&[CONFIG], &[], r#"uses seal "shamir""#)?;

        let stored = StoredRootKey {
            provider: "transit".to_owned(),
            key_id: "k".to_owned(),
            sealed: b"vault:v1:AAAA".to_vec(),
        };
        let file = rewrite(&fixture.snapshot(), |records| {
            let record = records.iter_mut().find(|record| record.key[1] == StoredRootKeys::ID);
            record.unwrap().value = StoredRootKeys::encode(&stored).to_vec().into();
        })?;
        Drill::new(scenario, &file)?.fails(&[CONFIG], &[], r#"seal "transit" with key ID "k""#)
    });
}

#[test]
fn a_disabled_seal_is_used_and_other_settings_are_not() {
    run(async |scenario| {
        let fixture = Fixture::load(STATIC);
        let disabled = seal_stanza(&fixture).replace('{', "{\n disabled = true");
        let current = static_seal(1, None);

        let drill = Drill::new(scenario, &fixture.snapshot())?;
        drill.configure(&format!("{current}{disabled}\nstorage \"unknown\" {{}}\n"))?;

        drill.passes(&[CONFIG], &[])?;
        drill.fails(&[CONFIG, "-share"], &[], "cannot be used with")
    });
}

#[test]
fn a_share_in_the_arguments_is_rejected_and_not_printed() {
    run(async |scenario| {
        let drill = Drill::new(scenario, &Fixture::load(STATIC).snapshot())?;

        for share in ["ab".repeat(32), "ab".repeat(33), "Zm9v".repeat(11)] {
            for arguments in ["-share", "backup.snap", "backup.snap -share"] {
                let output = drill.shell(&format!("verify {arguments} {share}"), "")?;

                expect_failure(&output, "may be a key share")?;
                ensure!(!format!("{output:?}").contains(&share), "{output:?}");
            }
        }

        Ok(())
    });
}

#[test]
fn a_pipe_is_verified_and_leaves_no_file() {
    run(async |scenario| {
        let fixture = Fixture::load(STATIC);
        let share = format!("\n {} \r\n\n", hex::encode(&fixture_shares(&fixture)[0]));
        let drill = Drill::new(scenario, &fixture.snapshot())?;
        drill.configure(seal_stanza(&fixture))?;

        for script in [
            "verify <(cat backup.snap)",
            "cat backup.snap | verify -config=seal.hcl -",
            "TMPDIR=missing verify backup.snap",
        ] {
            let output = drill.shell(script, &share)?;
            ensure!(output.status.success(), "{script}: {output:?}");
        }

        for (script, message) in [
            ("verify - < backup.snap", "cannot supply both"),
            ("verify -share - < backup.snap", "cannot supply both"),
            ("TMPDIR=missing verify <(cat backup.snap)", "Set TMPDIR"),
            ("echo not a share | verify -share backup.snap", "neither hex nor base64"),
            ("verify -share backup.snap < /dev/null", "is empty"),
        ] {
            expect_failure(&drill.shell(script, &share)?, message)?;
        }

        let files = file_names(&drill.dir)?;
        ensure!(files == ["backup.snap", "seal.hcl"], "{files:?}");
        ensure!(fs::read(drill.dir.join("backup.snap"))? == fixture.snapshot(), "the file changed");

        Ok(())
    });
}
