//! A node is started on the volume of a Vault or OpenBao server.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::{run, single_node};

#[test]
fn only_a_node_with_its_own_state_starts_beside_vaults_files() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let data = cluster.node(0)?.data.clone();

        fs::write(data.join("vault.db"), "vault")?;
        cluster.restart(0).await?;
        cluster.node_mut(0)?.kill();

        for name in ["vault.db", "raft/raft.db", "core/_keyring"] {
            let file = data.join(name);
            fs::remove_dir_all(&data)?;
            fs::create_dir_all(file.parent().unwrap())?;
            fs::write(&file, "vault")?;
            fs::set_permissions(&data, fs::Permissions::from_mode(0o755))?;

            let error = cluster.restart(0).await.err().ok_or("the node started")?;

            ensure!(error.contains("tenure migrate"), "{error}");
            ensure!(error.contains(name), "{error}");
            ensure!(fs::read_dir(&data)?.count() == 1, "it created a file beside {name}");
            ensure!(
                fs::metadata(&data)?.permissions().mode() & 0o777 == 0o755,
                "it changed the mode"
            );
        }

        Ok(())
    });
}
