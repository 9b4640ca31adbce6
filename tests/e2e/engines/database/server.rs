//! What the driver's contract needs from a database server, so that it runs against each type.

use serde_json::Value;

use super::*;
use crate::TestResult;

/// A running database server with the user `admin`, whose password is `admin-pw`.
pub(super) trait TestDatabase: Sized + Send + Sync + 'static {
    /// Statements that create a user.
    const CREATION: &str;
    /// Statements that take four seconds to create a user.
    const SLOW_CREATION: &str;
    /// Statements that take four seconds to renew a user, and enable its login.
    const SLOW_RENEWAL: &str;
    /// Statements that take four seconds to drop a user.
    const SLOW_REVOCATION: &str;
    /// Statements that take two seconds to set a password, and add it to the table `rotations`. The
    /// server completes them even if the client is gone.
    const SLOW_ROTATION: &str;

    fn launch(scenario: &Scenario) -> TestResult<Self>;
    fn stop(&mut self) -> TestResult;
    fn resume(&mut self) -> TestResult;
    /// Returns the connection's `plugin_name` and `connection_url`.
    fn connection(&self) -> Value;
    /// Creates the table `rotations`, and the users `report` and `report_b` with the password
    /// `first`. Returns the connection fields to set so that `rotations` receives passwords in
    /// plaintext.
    fn prepare_rotations(&self) -> TestResult<Value>;
    /// Returns the password that was last added to `rotations`.
    fn last_rotated_password(&self) -> TestResult<String>;
    /// Returns the IDs of the sessions that are running a slow statement for Tenure.
    fn slow_sessions(&self) -> TestResult<Vec<String>>;
    /// Keeps a session from finishing its slow statement, or lets it continue.
    fn set_stalled(&self, session: &str, is_stalled: bool) -> TestResult;
    fn terminate(&self, session: &str) -> TestResult;
    fn can_log_in(&self, user: &str, password: &str) -> bool;
    /// Returns the existing users that Tenure created.
    fn users(&self) -> TestResult<Vec<String>>;
}
