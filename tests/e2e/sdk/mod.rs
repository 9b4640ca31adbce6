//! The Rust and Python SDKs against real servers: typed calls, sessions and handles.

mod ldap;
mod maintained_lease;
mod namespaces;
mod python;
mod run;
mod rust;
mod services;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tenure_client::{AuthMethod, Client, Secret, proto};
use tenure_tests::Scenario;
use tenure_tests::moto::Moto;
use tenure_tests::postgres::Postgres;
use tenure_tests::server_cluster::{ServerCluster, ServerNode, ServerOptions};

use crate::{TestResult, start};

/// The deadline of the tests' own calls, which a busy machine must not exceed.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
const DATABASE_SQL: &str = "CREATE ROLE admin LOGIN CREATEROLE PASSWORD 'admin-pw';
    CREATE ROLE app; GRANT app TO admin WITH ADMIN OPTION;
    CREATE ROLE report LOGIN PASSWORD 'report-pw'; GRANT report TO admin WITH ADMIN OPTION;
    CREATE ROLE report_b LOGIN; GRANT report_b TO admin WITH ADMIN OPTION;
    CREATE TABLE orders (id int); GRANT SELECT ON orders TO app";
const CREATION_SQL: &str = r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';
    GRANT app TO "{{name}}""#;
const APP_POLICY: &str = r#"
path "database/creds/*" { capabilities = ["read"] }
path "database/static-creds/*" { capabilities = ["read"] }
path "aws/creds/*" { capabilities = ["read"] }
path "secret/data/*" { capabilities = ["read"] }
path "identity/oidc/token/*" { capabilities = ["read"] }
"#;
/// The secret ID of every AppRole. A role's ID is its name.
const SECRET_ID: &str = "sdk-secret-id";

/// A cluster with the kv, transit and database engines at their default mounts. The AppRole `app`
/// and the database role `orders` have TTLs of one hour. The static role `report` has two users, rotates
/// only on request, and has adopted a wrong password instead of `report-pw`.
struct Fixture {
    cluster: ServerCluster,
    database: Postgres,
    root: Client,
    ca_file: PathBuf,
}

impl Fixture {
    async fn start(scenario: &Scenario, nodes: usize) -> TestResult<Self> {
        let database = Postgres::start_quiet(&scenario.logs())?;
        database.sql(DATABASE_SQL)?;
        let cluster = start(scenario, ServerOptions::new(nodes)?.with_elections()).await?;
        let ca_file = scenario.dir().join("sdk-ca.pem");
        std::fs::write(&ca_file, cluster.ca.pem())?;
        let root = cluster.client()?.with_deadline(CALL_TIMEOUT);
        root.write_policy("app", APP_POLICY).await?;
        let connection = connection_config(&database);
        let fixture = Self { cluster, database, root, ca_file };
        let report = json!({
            "db_name": "pg",
            "username": "report",
            "alternate_username": "report_b",
            "skip_import_rotation": true,
            "password": "mistyped",
            "disable_automated_rotation": true,
        });
        for (path, data) in [
            ("sys/mounts/secret", json!({"type": "kv", "options": {"version": "2"}})),
            ("sys/mounts/transit", json!({"type": "transit"})),
            ("sys/mounts/database", json!({"type": "database"})),
            ("sys/auth/approle", json!({"type": "approle"})),
            // A lockout would change the error of a session that keeps failing to log in.
            ("sys/auth/approle/tune", json!({"user_lockout_config": {"lockout_disable": true}})),
            ("database/config/pg", connection),
            ("database/static-roles/report", report),
        ] {
            fixture.write(path, data).await?;
        }
        fixture.write_approle("app", 3600, 3600).await?;
        fixture.write_database_role("orders", 3600, 3600).await?;
        Ok(fixture)
    }

    async fn write(&self, path: &str, data: Value) -> TestResult {
        let request = proto::WriteRequest {
            path: path.to_owned(),
            data: data.to_string().into_bytes(),
            ..proto::WriteRequest::default()
        };
        let written = self.root.write(request).await;
        written.map(drop).map_err(|error| failure!("{path}: {error}"))
    }

    async fn write_approle(&self, name: &str, ttl: u64, max_ttl: u64) -> TestResult {
        let path = format!("auth/approle/role/{name}");
        let role = json!({"token_policies": "app", "token_ttl": ttl, "token_max_ttl": max_ttl});
        self.write(&path, role).await?;
        self.write(&format!("{path}/role-id"), json!({"role_id": name})).await?;
        self.write(&format!("{path}/custom-secret-id"), json!({"secret_id": SECRET_ID})).await
    }

    async fn write_database_role(&self, name: &str, ttl: u64, max_ttl: u64) -> TestResult {
        let role = json!({
            "db_name": "pg",
            "creation_statements": CREATION_SQL,
            "default_ttl": ttl,
            "max_ttl": max_ttl,
        });
        self.write(&format!("database/roles/{name}"), role).await
    }

    /// Mounts the AWS engine, with the role `web` that assumes an IAM role.
    async fn enable_aws(&self, scenario: &Scenario) -> TestResult<Moto> {
        let moto = Moto::start(&scenario.logs())?;
        let config = json!({
            "access_key": moto.admin.id,
            "secret_key": moto.admin.secret,
            "iam_endpoint": moto.url(),
            "sts_endpoint": moto.url(),
            "region": "us-east-1",
        });
        let role = json!({"credential_type": "assumed_role", "role_arns": moto.role});
        self.write("sys/mounts/aws", json!({"type": "aws"})).await?;
        self.write("aws/config/root", config).await?;
        self.write("aws/roles/web", role).await?;
        Ok(moto)
    }

    /// Returns a Python command whose environment points to the cluster and the database.
    fn python(&self, interpreter: &Path, approle: &str) -> Command {
        let addresses: Vec<_> = self.cluster.nodes.iter().map(ServerNode::url).collect();
        let mut command = tenure_tests::command(interpreter);
        command
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("TENURE_ADDR", addresses.join(","))
            .env("TENURE_CACERT", &self.ca_file)
            .env("ROLE_ID", approle)
            .env("SECRET_ID", SECRET_ID)
            .env("PGHOST", self.database.address.ip().to_string())
            .env("PGPORT", self.database.address.port().to_string());
        command
    }
}

/// Returns the writes that change the static role `report`, each with the user that is served next.
fn static_role_changes() -> [(&'static str, Value, &'static str); 3] {
    [
        ("database/static-roles/report", json!({"password": "report-pw"}), "report"),
        ("database/rotate-role/report", json!({}), "report_b"),
        ("database/rotate-role/report", json!({}), "report"),
    ]
}

fn connection_config(database: &Postgres) -> Value {
    json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": format!(
            "postgresql://{{{{username}}}}:{{{{password}}}}@{}/postgres?sslmode=disable",
            database.address
        ),
        "username": "admin",
        "password": "admin-pw",
        "allowed_roles": "*",
    })
}

fn approle(name: &str) -> AuthMethod {
    AuthMethod::approle(name, Secret::new(SECRET_ID))
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}
