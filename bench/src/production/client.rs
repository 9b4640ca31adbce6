//! The requests of each production workload.

use std::rc::Rc;

use serde_json::json;
use tenure_tests::{Random, server_cluster::Outcome};

use super::{
    Deployment, Workload,
    dataset::{
        Dataset, HAS_TOKEN, HAS_VERSION, LARGE_SECRETS, LARGE_SUFFIX, Secret, Service, USERS,
        user_login,
    },
    setup::Tokens,
};
use crate::{
    closed_loop::Worker,
    request::{Connection, Request, string_at},
};

/// The start of a ciphertext or a signature.
const TRANSIT_PREFIX: &str = "vault:v1:";

/// A client that acts as a random service in each operation.
pub struct Client {
    workload: Workload,
    /// The connections, which are used in turn.
    connections: Vec<Connection>,
    dataset: Rc<Dataset>,
    tokens: Rc<Tokens>,
    random: Random,
}

impl Client {
    /// Connects to the node that `number` selects. A workload's only client connects to all nodes.
    pub async fn connect(
        deployment: &mut Deployment,
        workload: Workload,
        number: usize,
    ) -> Outcome<Self> {
        let nodes = &deployment.cluster.nodes;
        let mut connections = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            if workload.clients() == 1 || index == number % nodes.len() {
                connections.push(Connection::open(&node.api).await?);
            }
        }

        Ok(Self {
            workload,
            connections,
            dataset: Rc::clone(&deployment.dataset),
            tokens: Rc::clone(&deployment.tokens),
            random: deployment.random.fork(),
        })
    }
}

impl Worker for Client {
    async fn step(&mut self) -> Outcome<()> {
        self.connections.rotate_left(1);
        let connection = &mut self.connections[0];

        let dataset = &self.dataset;
        let number = self.random.below(dataset.services.len() as u64) as usize;
        let service = &dataset.services[number];
        let token = &self.tokens.services[number];
        let secret = *self.random.pick(&Secret::BOTH);

        let request = match self.workload {
            Workload::KvRead | Workload::KvReadOneClient => service.read(secret, token),
            Workload::KvReadNewConnection => {
                connection.reopen().await?;
                service.read(secret, token)
            }
            Workload::KvRead200Groups => {
                service.read(Secret::Team, &self.tokens.users[number % USERS])
            }
            Workload::KvRead64k => {
                let path = format!("kv/data/large/{}", number % LARGE_SECRETS);
                Request::get(&path, token).expecting(LARGE_SUFFIX)
            }
            Workload::KvList => Request::get("kv/metadata/services/?list=true", token)
                .expecting(&service.list_entry),
            Workload::TransitBatch => {
                let path = format!("transit/encrypt/t{}", service.team);
                Request::new(&path, token, Some(dataset.batch.clone())).expecting(TRANSIT_PREFIX)
            }
            Workload::SignEcdsa => sign("transit/sign/ecdsa-p256", token),
            Workload::SignRsa => sign("transit/sign/rsa-2048", token),
            Workload::Mixed => match self.random.below(100) {
                0..90 => service.read(secret, token),
                90..95 => {
                    Request::post("auth/token/renew-self", token, &json!({})).expecting(HAS_TOKEN)
                }
                95..98 => service.login(),
                _ => service.write(secret, token, &mut self.random),
            },
            Workload::KvWrite => service.write(secret, token, &mut self.random),
            Workload::KvWrite64k => {
                let path = format!("kv/data/services/{}/keystore", service.name);
                Request::new(&path, token, Some(dataset.large_secret.clone()))
                    .expecting(HAS_VERSION)
            }
            Workload::JwtLogin => service.login(),
            Workload::PodStart => return start_pod(connection, dataset, service).await,
            Workload::UserpassLogin => user_login(number % USERS),
            Workload::PkiIssueEc => issue_certificate("pki/issue/ec", service, token),
            Workload::PkiIssueRsa => issue_certificate("pki/issue/rsa", service, token),
            Workload::PostgresCreds => {
                Request::get("database/creds/app", token).expecting(r#""password""#)
            }
        };

        connection.send(&request).await.map(drop)
    }
}

/// Returns a request that signs 240 bytes.
fn sign<'a>(path: &str, token: &'a str) -> Request<'a> {
    Request::post(path, token, &json!({ "input": "A".repeat(320) })).expecting(TRANSIT_PREFIX)
}

fn issue_certificate<'a>(path: &str, service: &Service, token: &'a str) -> Request<'a> {
    let body = json!({ "common_name": format!("{}.example.com", service.name) });
    Request::post(path, token, &body).expecting("PRIVATE KEY")
}

async fn start_pod(
    connection: &mut Connection,
    dataset: &Dataset,
    service: &Service,
) -> Outcome<()> {
    connection.reopen().await?;
    let login = connection.json(&service.login()).await?;
    let token = string_at(&login, "/auth/client_token")?;

    let first_in_team = &dataset.services[service.team];
    for request in [
        service.read(Secret::Own, &token),
        service.read(Secret::Team, &token),
        first_in_team.read(Secret::Team, &token),
        Request::post("auth/token/revoke-self", &token, &json!({})),
    ] {
        connection.send(&request).await?;
    }
    Ok(())
}
