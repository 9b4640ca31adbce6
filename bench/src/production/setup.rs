//! Loads the dataset into a cluster.

use std::{net::SocketAddr, time::Duration};

use serde_json::{Value, json};
use tenure_tests::{Random, server_cluster::Outcome};
use tokio::time::sleep;

use super::{
    dataset::{
        DEPARTMENTS, Dataset, JWT_AUDIENCE, LARGE_SECRETS, PROJECTS, Secret, Service, TEAMS, USERS,
        user_login, user_password,
    },
    policies,
};
use crate::{
    bulk::send_all,
    http_cluster::Cluster,
    request::{Request, string_at},
};

/// The number of mounts that only fill the mount table.
const OTHER_MOUNTS: usize = 30;
/// How long OpenBao's standbys get to catch up.
const STANDBY_LAG: Duration = Duration::from_secs(2);
const CREATE_USER_SQL: &str =
    r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';"#;

/// The tokens that one cluster issued.
pub struct Tokens {
    pub services: Vec<String>,
    pub users: Vec<String>,
}

/// Sets up the cluster, and logs every service and user in.
pub async fn run(
    cluster: &Cluster,
    dataset: &Dataset,
    postgres: Option<SocketAddr>,
) -> Outcome<Tokens> {
    let setup = Setup { cluster, dataset };
    setup.enable_mounts().await?;
    setup.write_policies().await?;
    setup.configure_logins().await?;
    setup.create_keys().await?;
    setup.write_secrets().await?;
    if let Some(address) = postgres {
        setup.configure_database(address).await?;
    }

    let services = setup
        .send(dataset.services.iter().map(Service::login))
        .await?;
    let users = setup.send((0..USERS).map(user_login)).await?;
    setup.create_groups(&services, &users).await?;

    let tokens = Tokens {
        services: strings_at(&services, "/auth/client_token")?,
        users: strings_at(&users, "/auth/client_token")?,
    };

    // In a cluster that has been running for a while, every node has seen every token.
    sleep(STANDBY_LAG).await;
    for node in &cluster.nodes {
        let reads = dataset
            .services
            .iter()
            .zip(&tokens.services)
            .map(|(service, token)| service.read(Secret::Own, token));
        send_all(&node.api, reads).await?;
    }

    Ok(tokens)
}

fn strings_at(responses: &[Value], pointer: &str) -> Outcome<Vec<String>> {
    responses
        .iter()
        .map(|response| string_at(response, pointer))
        .collect()
}

struct Setup<'a> {
    cluster: &'a Cluster,
    dataset: &'a Dataset,
}

impl<'a> Setup<'a> {
    fn post(&self, path: &str, body: Value) -> Request<'a> {
        Request::post(path, &self.cluster.root, &body)
    }

    async fn send<'r>(
        &self,
        requests: impl IntoIterator<Item = Request<'r>>,
    ) -> Outcome<Vec<Value>> {
        send_all(&self.cluster.active().await?.api, requests).await
    }

    async fn write(&self, path: &str, body: Value) -> Outcome<()> {
        self.send([self.post(path, body)]).await.map(drop)
    }

    async fn enable_mounts(&self) -> Outcome<()> {
        let kv = json!({ "type": "kv", "options": { "version": "2" } });
        self.write("sys/mounts/kv", kv).await?;

        let enable = |path: String, kind: &str| self.post(&path, json!({ "type": kind }));
        let methods = ["jwt", "userpass"].map(|kind| enable(format!("sys/auth/{kind}"), kind));
        let engines =
            ["transit", "pki", "database"].map(|kind| enable(format!("sys/mounts/{kind}"), kind));
        let others =
            (0..OTHER_MOUNTS).map(|number| enable(format!("sys/mounts/other{number}"), "kv"));

        self.send(others.chain(methods).chain(engines))
            .await
            .map(drop)
    }

    async fn write_policies(&self) -> Outcome<()> {
        let methods = self
            .send([Request::get("sys/auth", &self.cluster.root)])
            .await?;
        let accessor = string_at(&methods[0]["data"]["jwt/"], "/accessor")?;

        let requests = policies::all(&accessor).into_iter().map(|(name, text)| {
            self.post(
                &format!("sys/policies/acl/{name}"),
                json!({ "policy": text }),
            )
        });
        self.send(requests).await.map(drop)
    }

    async fn configure_logins(&self) -> Outcome<()> {
        let config = json!({ "jwt_validation_pubkeys": [self.dataset.jwt_key] });
        self.write("auth/jwt/config", config).await?;

        let role = json!({
            "role_type": "jwt",
            "bound_audiences": [JWT_AUDIENCE],
            "user_claim": "sub",
            "claim_mappings": { "namespace": "namespace" },
            "token_policies": ["service", "namespace"],
            "token_ttl": "12h",
        });
        self.write("auth/jwt/role/service", role).await?;

        let users = (0..USERS)
            .map(|user| self.post(&format!("auth/userpass/users/u{user}"), user_password(user)));
        self.send(users).await.map(drop)
    }

    /// Creates the transit keys, the CA and its roles.
    async fn create_keys(&self) -> Outcome<()> {
        let teams = (0..TEAMS).map(|team| self.post(&format!("transit/keys/t{team}"), json!({})));
        let signing = ["ecdsa-p256", "rsa-2048"]
            .map(|kind| self.post(&format!("transit/keys/{kind}"), json!({ "type": kind })));
        self.send(teams.chain(signing)).await?;

        let ca = json!({ "common_name": "example.com", "key_type": "ec", "ttl": "700h" });
        self.write("pki/root/generate/internal", ca).await?;

        for key_type in ["ec", "rsa"] {
            let role = json!({
                "key_type": key_type,
                "allowed_domains": ["example.com"],
                "allow_subdomains": true,
                "ttl": "24h",
            });
            self.write(&format!("pki/roles/{key_type}"), role).await?;
        }
        Ok(())
    }

    async fn write_secrets(&self) -> Outcome<()> {
        let root = &self.cluster.root;
        let large = (0..LARGE_SECRETS).map(|number| {
            let body = self.dataset.large_secret.clone();
            Request::new(&format!("kv/data/large/{number}"), root, Some(body))
        });
        self.send(large).await?;

        let mut random = Random::new(0);
        let small = self.dataset.services.iter().flat_map(|service| {
            Secret::BOTH.map(|secret| service.write(secret, root, &mut random))
        });
        self.send(small).await.map(drop)
    }

    async fn configure_database(&self, address: SocketAddr) -> Outcome<()> {
        let login = "{{username}}:{{password}}";
        let connection = json!({
            "plugin_name": "postgresql-database-plugin",
            "connection_url": format!("postgresql://{login}@{address}/postgres?sslmode=disable"),
            "username": "postgres",
            "password": "super",
            "allowed_roles": "app",
        });
        self.write("database/config/postgres", connection).await?;

        let role = json!({
            "db_name": "postgres",
            "creation_statements": CREATE_USER_SQL,
            "default_ttl": "12h",
        });
        self.write("database/roles/app", role).await
    }

    /// Creates all groups, given the login responses of the services and users.
    async fn create_groups(&self, services: &[Value], users: &[Value]) -> Outcome<()> {
        let services = strings_at(services, "/auth/entity_id")?;
        let users = strings_at(users, "/auth/entity_id")?;

        let mut teams = vec![users.clone(); TEAMS];
        let mut projects = vec![users; PROJECTS];
        for (service, entity) in self.dataset.services.iter().zip(services) {
            teams[service.team].push(entity.clone());
            projects[service.project].push(entity);
        }
        self.create_level("project", "member_entity_ids", &projects)
            .await?;
        let teams = self
            .create_level("team", "member_entity_ids", &teams)
            .await?;

        let departments: Vec<_> = teams.chunks(TEAMS / DEPARTMENTS).map(Vec::from).collect();
        let departments = self
            .create_level("department", "member_group_ids", &departments)
            .await?;

        let company = self.group("company", "member_group_ids", &departments);
        self.send([company]).await.map(drop)
    }

    /// Creates a numbered group for each list of members, and returns the groups' IDs.
    async fn create_level(
        &self,
        prefix: &str,
        field: &str,
        groups: &[Vec<String>],
    ) -> Outcome<Vec<String>> {
        let requests = groups
            .iter()
            .enumerate()
            .map(|(number, members)| self.group(&format!("{prefix}{number}"), field, members));

        strings_at(&self.send(requests).await?, "/data/id")
    }

    fn group(&self, name: &str, field: &str, members: &[String]) -> Request<'a> {
        let group = json!({ "name": name, "policies": [name], field: members });
        self.post("identity/group", group)
    }
}
