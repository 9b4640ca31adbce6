//! The drivers for external systems, and the routing of each call to its driver. No other module
//! imports a driver.

use tenure_backends::{
    CredentialRevocation,
    aws::{AwsCall, AwsOutcome},
    database::{
        DatabaseCall, DatabaseOperation, DatabaseOutcome, DatabaseServer, DatabaseUserRevocation,
    },
    follow_up::CreateCredential,
    ldap::{LdapCall, LdapOutcome},
};
use tenure_core::lease::credential::ChangeOutcome;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{
    acme::Nonces,
    aws::AwsDriver,
    cloud_driver::CloudDriver,
    documents::DocumentCache,
    driver::{Creation, CreationResult, DatabaseDriver, IsInTime, UserMarker},
    kubernetes::KubernetesDriver,
    ldap::LdapDriver,
};
use crate::limits::{
    AWS_ISSUE_BEGIN_MS_MAX, DATABASE_ISSUE_BEGIN_MS_MAX, KUBERNETES_ISSUE_BEGIN_MS_MAX,
};

/// This node's drivers.
pub struct Drivers {
    databases: Vec<Box<dyn DatabaseDriver>>,
    aws: AwsDriver,
    /// The client for LDAP logins.
    ldap: LdapDriver,
    /// The cache of documents that backends fetch.
    pub(super) documents: DocumentCache,
    /// The nonces of ACME requests.
    pub(super) nonces: Nonces,
}

impl Default for Drivers {
    fn default() -> Self {
        Self {
            // Register a new database driver here.
            databases: vec![super::postgres::driver(), super::mysql::driver()],
            aws: AwsDriver::default(),
            ldap: LdapDriver::default(),
            documents: DocumentCache::default(),
            nonces: Nonces::default(),
        }
    }
}

impl Drivers {
    /// Returns all database drivers.
    pub fn databases(&self) -> &[Box<dyn DatabaseDriver>] {
        &self.databases
    }

    /// Returns the driver for a database.
    ///
    /// # Errors
    /// No driver is registered for the database's plugin name.
    pub fn database(&self, server: &DatabaseServer) -> Result<&dyn DatabaseDriver, String> {
        let mut drivers = self.databases.iter();
        match drivers.find(|driver| driver.plugin_name() == server.plugin) {
            Some(driver) => Ok(driver.as_ref()),
            None => Err(format!(
                "this build of Tenure has no driver for {}",
                server.plugin
            )),
        }
    }

    /// Executes a database call that a backend makes while it plans a request.
    pub async fn call_database(&self, call: &DatabaseCall, deadline: Instant) -> DatabaseOutcome {
        let server = &call.server;
        let driver = match self.database(server) {
            Ok(driver) => driver,
            Err(problem) => return DatabaseOutcome::Unreachable(problem),
        };
        match &call.operation {
            DatabaseOperation::LogIn => driver.log_in(server, deadline).await,
            DatabaseOperation::TestConnection => driver.test_connection(server, deadline).await,
            DatabaseOperation::CheckAdmin => driver.check_admin(server, deadline).await,
            DatabaseOperation::CheckNameIsFree { name, creation } => {
                let check = driver.check_name_is_free(server, name, creation, deadline);
                check.await
            }
            // Statements that run during planning can only be a renewal: users are created and
            // passwords are set after the request's commit, not through this function.
            DatabaseOperation::Run(user) => driver.renew_user(server, user, deadline).await,
        }
    }

    /// Executes an AWS call.
    pub async fn call_aws(&self, call: &AwsCall, deadline: Instant) -> AwsOutcome {
        self.aws.call(call, deadline).await
    }

    /// Executes an LDAP login or renewal. `abandoned` reports that its client has left.
    pub async fn call_ldap(
        &self,
        call: &LdapCall,
        deadline: Instant,
        abandoned: &CancellationToken,
    ) -> LdapOutcome {
        self.ldap.call(call, deadline, abandoned).await
    }

    /// Returns the time limit for sending the request that creates a credential, in milliseconds
    /// from the commit of the credential's lease.
    pub fn create_begin_ms_max(spec: &CreateCredential) -> u64 {
        match spec {
            CreateCredential::Aws(_) => AWS_ISSUE_BEGIN_MS_MAX,
            CreateCredential::Kubernetes(_) => KUBERNETES_ISSUE_BEGIN_MS_MAX,
            CreateCredential::Database(_) => DATABASE_ISSUE_BEGIN_MS_MAX,
        }
    }

    /// Creates a credential, provided that `is_in_time` returns true when the request is sent.
    /// `marker` is recorded with it, where that is possible.
    pub async fn create(
        &self,
        spec: &CreateCredential,
        marker: UserMarker<'_>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> Creation {
        let call = match spec {
            CreateCredential::Aws(spec) => {
                return self
                    .aws
                    .create(spec, marker.cluster, is_in_time, deadline)
                    .await;
            }
            CreateCredential::Kubernetes(spec) => {
                return KubernetesDriver
                    .create(spec, marker.cluster, is_in_time, deadline)
                    .await;
            }
            CreateCredential::Database(call) => call,
        };

        let (result, created) = match (self.database(&call.server), call.operation.statements()) {
            (Ok(driver), Some(user)) => {
                let creation = driver.create_user(&call.server, user, marker, is_in_time, deadline);
                creation.await
            }
            (Ok(_), None) => (
                DatabaseOutcome::Refused("the call has no creation statements".to_owned()),
                ChangeOutcome::NoEffect,
            ),
            (Err(problem), _) => (
                DatabaseOutcome::Unreachable(problem),
                ChangeOutcome::NoEffect,
            ),
        };

        let result = match result {
            DatabaseOutcome::Done => CreationResult::Done(None),
            DatabaseOutcome::Refused(problem) | DatabaseOutcome::PartlyDone(problem) => {
                CreationResult::Rejected(problem)
            }
            DatabaseOutcome::Unreachable(problem) => CreationResult::Unreachable(problem),
        };
        (result, created).into()
    }

    /// Revokes credentials of one connection. Returns one entry per credential: `None` if it was
    /// revoked, or else the error. Trailing credentials that were not processed have no entry.
    pub(super) async fn revoke(
        &self,
        credentials: &[CredentialRevocation],
    ) -> Result<Vec<Option<String>>, String> {
        let mut servers = Vec::new();
        let mut users = Vec::new();
        let mut aws_users = Vec::new();
        let mut kubernetes = Vec::new();
        for credential in credentials {
            match credential {
                CredentialRevocation::Database(server, user) => {
                    servers.push(server);
                    users.push(user.clone());
                }
                CredentialRevocation::Aws(user) => aws_users.push(user.clone()),
                CredentialRevocation::Kubernetes(objects) => kubernetes.push(objects.clone()),
                CredentialRevocation::Local(_) => {
                    return Err("a local credential has no external system".to_owned());
                }
            }
        }

        match servers.last() {
            Some(server) => self.drop_users(server, &users).await,
            None if kubernetes.is_empty() => self.aws.revoke(&aws_users).await,
            None => KubernetesDriver.revoke(&kubernetes).await,
        }
    }

    /// Revokes database users, and then their companions. A user is revoked only if all of those
    /// are.
    async fn drop_users(
        &self,
        server: &DatabaseServer,
        users: &[DatabaseUserRevocation],
    ) -> Result<Vec<Option<String>>, String> {
        let driver = self.database(server)?;
        let mut errors = driver.drop_users(server, users).await?;

        let companions: Vec<_> = users
            .iter()
            .take(errors.len())
            .flat_map(|user| user.companions.clone())
            .collect();
        if companions.is_empty() {
            return Ok(errors);
        }

        let mut results = driver
            .drop_users(server, &companions)
            .await
            .unwrap_or_else(|problem| vec![Some(problem); companions.len()])
            .into_iter();

        for (user, error) in users.iter().zip(&mut errors) {
            for companion in &user.companions {
                let result = results
                    .next()
                    .unwrap_or_else(|| Some("timed out".to_owned()));
                if let Some(problem) = result {
                    error
                        .get_or_insert(format!("failed to revoke {:?}: {problem}", companion.name));
                }
            }
        }

        Ok(errors)
    }
}

#[cfg(test)]
mod tests {
    use std::{net::TcpListener, time::Duration};

    use tenure_backends::database::{MYSQL_PLUGIN, POSTGRESQL_PLUGIN};
    use tenure_core::{
        barrier::NameHash,
        state::ConnectionKey,
        types::{MountId, Secret},
    };

    use super::*;

    fn tenant_server(plugin: &'static str, url: &str) -> DatabaseServer {
        DatabaseServer {
            plugin,
            connection: ConnectionKey {
                mount: MountId::from_slice(&[1; 16]).unwrap(),
                name: NameHash::ROOT,
            },
            node: None,
            url: url.to_owned(),
            username: "admin".to_owned(),
            password: Secret::new(String::new()),
            next_password: None,
            ca_certificates: String::new(),
            certificate: Secret::new(String::new()),
            tls_server_name: String::new(),
            connections_max: 1,
        }
    }

    #[tokio::test]
    async fn a_tenant_job_cannot_use_the_nodes_sockets_or_files() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().display();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let drivers = Drivers::default();

        for (plugin, url) in [
            (POSTGRESQL_PLUGIN, format!("host={path}")),
            (
                POSTGRESQL_PLUGIN,
                format!("host=127.0.0.1 port={port} sslrootcert={path}/ca"),
            ),
            (MYSQL_PLUGIN, format!("unix({path}/socket)/")),
            (MYSQL_PLUGIN, format!("tcp(:{port})/")),
        ] {
            let server = tenant_server(plugin, &url);
            let driver = drivers.database(&server).unwrap();
            let deadline = Instant::now() + Duration::from_secs(60);

            let listed = driver.list_users(&server, None, "", deadline).await;

            let problem = listed.err().unwrap();
            assert!(
                problem.contains("only the root namespace"),
                "{url}: {problem}"
            );
        }
    }
}
