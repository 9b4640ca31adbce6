//! Runs the revocation and expiry benchmarks against OpenBao, over HTTP.

use std::{net::SocketAddr, path::Path, rc::Rc, time::Duration};

use ::http::Method;
use bytes::Bytes;
use serde_json::{Value, json};
use tenure_tests::server_cluster::Outcome;

use crate::{
    client::{Pool, SystemClient, create_pool},
    http_client::HttpClient,
    http_cluster::{Cluster, Product, Program},
    system::{CREATOR_POLICY, CREATOR_POLICY_TEXT, System},
};

const TOKEN_CREATE_PATH: &str = "/v1/auth/token/create";
/// The token creation request, equivalent to the one sent to Tenure.
const TOKEN_CREATE_BODY: &[u8] = br#"{"ttl":"1h","policies":["default"]}"#;

/// A running OpenBao cluster.
pub struct OpenBao {
    cluster: Cluster,
    pool: Pool<Client>,
}

impl OpenBao {
    /// Starts three unsealed voters from the `bao` executable `program`, and creates the token
    /// pool.
    ///
    /// # Errors
    /// Fails if the cluster does not start or a request fails.
    pub async fn start(program: &Path, dir: &Path) -> Outcome<Self> {
        let program = Program {
            product: Product::OpenBao,
            path: program.to_owned(),
        };
        let cluster = Cluster::start(&program, dir, None).await?;
        let active = cluster.active().await?.api.address;
        let pool = create_pool(Client::connect(active, &cluster.root).await?).await?;
        Ok(Self { cluster, pool })
    }

    async fn clients(&self, address: SocketAddr, clients: usize) -> Outcome<Vec<Client>> {
        let mut connected = Vec::new();
        for _ in 0..clients {
            connected.push(Client::connect(address, &self.cluster.root).await?);
        }
        Ok(connected)
    }
}

impl System for OpenBao {
    type Client = Client;
    const NAME: &'static str = "OpenBao";
    const POLL_INTERVAL: Duration = Duration::from_millis(500);

    fn nodes(&self) -> usize {
        self.cluster.nodes.len()
    }

    async fn active(&mut self) -> Outcome<usize> {
        let active = self.cluster.active().await?.api.address;
        self.cluster
            .nodes
            .iter()
            .position(|node| node.api.address == active)
            .ok_or_else(|| "no OpenBao node is active".to_owned())
    }

    async fn connect(&self, node: usize, clients: usize) -> Outcome<Vec<Client>> {
        let node = self
            .cluster
            .nodes
            .get(node)
            .ok_or("node index out of range")?;
        self.clients(node.api.address, clients).await
    }

    fn pool(&self) -> Pool<Client> {
        Rc::clone(&self.pool)
    }

    async fn write_creator_policy(&mut self) -> Outcome<()> {
        let mut http = HttpClient::connect(self.cluster.active().await?.api.address).await?;
        let path = format!("/v1/sys/policies/acl/{CREATOR_POLICY}");
        let body = json!({ "policy": CREATOR_POLICY_TEXT });
        let written = http.json(Method::PUT, &path, &self.cluster.root, &body);
        written.await.map(drop)
    }

    /// OpenBao responds to a revocation only after it has finished the cleanup.
    async fn is_clean(&mut self) -> Outcome<bool> {
        Ok(true)
    }

    /// Returns the number of remaining token accessors, negated. OpenBao has no counter of expired
    /// tokens, but this value also rises by one for each token that is deleted.
    async fn expired_count(&mut self) -> Outcome<i64> {
        let mut http = HttpClient::connect(self.cluster.active().await?.api.address).await?;
        let path = "/v1/auth/token/accessors?list=true";
        let listed = http.json(Method::GET, path, &self.cluster.root, &Value::Null);
        let listed = listed.await?;
        let left = listed["data"]["keys"].as_array().map_or(0, Vec::len);
        Ok(-i64::try_from(left).unwrap_or(i64::MAX))
    }
}

/// A client of one OpenBao node.
pub struct Client {
    http: HttpClient,
    root: String,
}

impl Client {
    async fn connect(address: SocketAddr, root: &str) -> Outcome<Self> {
        Ok(Self {
            http: HttpClient::connect(address).await?,
            root: root.to_owned(),
        })
    }

    async fn call(
        &mut self,
        method: Method,
        path: &str,
        token: &str,
        body: Bytes,
    ) -> Outcome<Bytes> {
        match self.http.call(method, path, token, body).await? {
            (200..=299, body) => Ok(body),
            (status, _) => Err(format!("{path}: status {status}")),
        }
    }
}

fn parse_token(body: &[u8]) -> Outcome<String> {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let token = response["auth"]["client_token"].as_str();
    token
        .map(str::to_owned)
        .ok_or_else(|| "the response contains no token".to_owned())
}

impl SystemClient for Client {
    type Token = String;

    async fn create_token(&mut self) -> Outcome<String> {
        let root = self.root.clone();
        let sent = Bytes::from_static(TOKEN_CREATE_BODY);
        let body = self
            .call(Method::POST, TOKEN_CREATE_PATH, &root, sent)
            .await?;
        parse_token(&body)
    }

    async fn create_child(&mut self, parent: Option<&String>, ttl: Duration) -> Outcome<String> {
        let caller = parent.unwrap_or(&self.root).clone();
        let ttl = format!("{}s", ttl.as_secs());
        let body = json!({ "ttl": ttl, "policies": ["default", CREATOR_POLICY] }).to_string();
        let response = self
            .call(Method::POST, TOKEN_CREATE_PATH, &caller, body.into())
            .await?;
        parse_token(&response)
    }

    async fn rejects_token(&mut self, token: &String) -> Outcome<bool> {
        let path = "/v1/auth/token/lookup-self";
        match self
            .http
            .call(Method::GET, path, token, Bytes::new())
            .await?
        {
            (200, _) => Ok(false),
            (403, _) => Ok(true),
            (status, _) => Err(format!("{path}: status {status}")),
        }
    }

    async fn lookup_self(&mut self, token: &String) -> Outcome<()> {
        let path = "/v1/auth/token/lookup-self";
        self.call(Method::GET, path, token, Bytes::new())
            .await
            .map(drop)
    }

    async fn revoke(&mut self, token: &String) -> Outcome<()> {
        let root = self.root.clone();
        let path = "/v1/auth/token/revoke";
        let body = json!({ "token": token }).to_string().into();
        self.call(Method::POST, path, &root, body).await.map(drop)
    }
}
