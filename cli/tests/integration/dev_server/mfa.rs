//! Login MFA. The tests are in `mfa.py`, because they need a terminal.

use super::DevServer;

#[test]
#[ignore = "system: other programs"]
fn users_enroll_and_log_in_with_a_second_factor() {
    let cli = env!("CARGO_MANIFEST_DIR");
    DevServer::start().run(&format!(
        "PYTHONPATH='{cli}/../tests/launcher' python3 -B '{cli}/tests/integration/dev_server/mfa.py'"
    ));
}
