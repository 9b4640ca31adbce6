//! `tenure migrate` between two dev servers. `tests/migrate` has Vault and OpenBao as sources.

use crate::dev_server::{DevServer, ROOT_TOKEN};

#[test]
fn system_settings_are_reported_until_both_servers_agree() {
    let (source, target) = (DevServer::start(), DevServer::start());
    let settings = "tenure write sys/rotate/config interval=48h
        tenure write sys/quotas/config rate_limit_exempt_paths=secret/health";
    source.run(settings);
    let migrate = format!(
        "VAULT_TOKEN={ROOT_TOKEN} VAULT_ADDR={} tenure migrate",
        source.address
    );
    let is_reported = |report: String| {
        ["sys/rotate/config", "sys/quotas/config"].map(|path| report.contains(path))
    };
    assert_eq!(is_reported(target.run(&migrate)), [true; 2]);
    target.run(settings);
    assert_eq!(is_reported(target.run(&migrate)), [false; 2]);
}
