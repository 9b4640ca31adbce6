//! Quorums, key changes and seal providers. The test of AWS KMS is with that seal's other tests.

use super::{Drill, check_with_provider};
use crate::operations::backup::seals::static_seal;
use crate::operations::backup::{put_cubbyhole, save};
use crate::seal::cloud::{MockCloud, replace_root_key, start_with_seal};
use crate::seal::keys::rekey;
use crate::seal::transit::TransitServer;
use crate::{run, single_node};

#[test]
fn a_snapshot_needs_a_quorum_of_the_shares_of_its_time() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let client = cluster.client()?;
        let old = cluster.keys()?;
        let before = save(&client).await?;

        client.rotate().await?;
        put_cubbyhole(&client, "x", "second term").await?;
        let new = rekey(&client, old, 3, 2).await?;
        client.rotate().await?;
        let after = save(&client).await?;

        for (file, own, other) in [(before, old, &new), (after, &new, old)] {
            let drill = Drill::new(scenario, &file)?;
            let report = drill.passes(&[], own.quorum())?;
            drill.passes(&[], &own.shares)?;
            for share in own.shares.chunks(1) {
                drill.passes(&["-share"], share)?;
            }

            let time = report["time"].as_str().unwrap();
            let wrong = format!("{time}: key share 1 is not one of its shares");
            drill.fails(&["-share"], &other.shares[..1], &wrong)?;
            drill.fails(&[], other.quorum(), &wrong)?;

            let repeated = vec![own.shares[0].clone(); own.threshold];
            drill.fails(&[], &repeated, &format!("{time}: key share 2 repeats"))?;
            drill.fails(&[], &own.quorum()[1..], "key shares are required")?;

            let wrong_after_quorum = [own.quorum(), &other.shares[..1]].concat();
            drill.fails(&[], &wrong_after_quorum, "is not one of its shares")?;
        }

        Ok(())
    });
}

#[test]
fn static_and_transit_snapshots_verify_after_key_changes() {
    run(async |scenario| {
        let transit = TransitServer::start(scenario).await?;
        transit.issue_token(true).await?;

        for (name, stanza) in [("a", static_seal(1, None)), ("b", transit.stanza("unseal")?)] {
            let cluster = start_with_seal(scenario, name, 1, &stanza).await?;
            cluster.client()?.rotate().await?;
            replace_root_key(&cluster).await?;

            check_with_provider(scenario, &cluster).await?;
        }

        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn gcp_and_azure_snapshots_verify() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;

        for (name, stanza) in [("gcp", mock.gcp(&[])), ("azure", mock.azure(&[]))] {
            let cluster = start_with_seal(scenario, name, 1, &stanza).await?;
            check_with_provider(scenario, &cluster).await?;
        }

        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_typo_at_a_prompt_keeps_the_earlier_shares() {
    // Types each line of the input after the next prompt, which ends with "(will be hidden): ".
    let script = r#"
        coproc script -qec "'$0' operator raft snapshot verify backup.snap" typescript
        terminal=$!
        while read -r line && read -r -t 60 -d ')' -u "${COPROC[0]}"; do
          echo "$line" >&"${COPROC[1]}"
        done
        wait $terminal && cat typescript"#;

    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let drill = Drill::new(scenario, &save(&cluster.client()?).await?)?;
        let mut lines: Vec<String> = cluster.keys()?.quorum().iter().map(hex::encode).collect();
        lines.insert(1, String::new());
        lines.insert(2, "abcd".to_owned());

        let output = drill.shell(script, &(lines.join("\n") + "\n"))?;
        let printed = String::from_utf8_lossy(&output.stdout);

        ensure!(output.status.success(), "{output:?}");
        ensure!(printed.contains("key share 2 is empty"), "{printed}");
        ensure!(!printed.contains(&lines[0]), "a share was echoed");
        Ok(())
    });
}
