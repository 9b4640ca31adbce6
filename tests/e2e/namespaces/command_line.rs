//! The CLI in a namespace, on every node of a cluster.

use super::Tenant;
use crate::cli::generic_commands::Shell;
use crate::{run, stable_cluster};

#[test]
#[ignore = "system: several nodes"]
fn a_tenant_uses_a_new_child_at_once_on_any_node() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let shop = Tenant::create(&cluster, "shop").await?;

        for index in 0..3 {
            let mut shell = Shell::new(&cluster, index, scenario.dir())?;
            shell.token.clone_from(&shop.token);
            let child = format!("team-{index}");

            shell.run_ok(&["namespace", "create", "-ns=shop", &child])?;
            shell.run_ok(&["write", &format!("shop/{child}/sys/mounts/kv"), "type=kv"])?;
            shell.run_ok(&["kv", "put", "-ns=shop", &format!("{child}/kv/app"), "k=v"])?;

            let value =
                shell.run_ok(&["read", &format!("-ns=shop/{child}"), "-field=k", "kv/app"])?;
            ensure!(value == "v", "{value}");
        }

        Ok(())
    });
}
