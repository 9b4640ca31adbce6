//! Table-driven HTTP requests. Requests rotate through the nodes on keep-alive connections, so that
//! one table tests every node.

use serde_json::Value;
use tenure_tests::server_cluster::ServerCluster;

use crate::TestResult;
use crate::http_client::{Http, HttpResponse};

/// The method, the path under `/v1/`, the body, the expected status and the expected JSON. The
/// response may have extra fields. An empty string skips the body check.
pub type RequestCase<'a> = (&'a str, &'a str, &'a str, u16, &'a str);

/// Connections to all nodes of a cluster, with one token.
pub struct RoundRobinHttp {
    nodes: Vec<Http>,
    next: usize,
    token: String,
}

impl RoundRobinHttp {
    /// Connects to every node.
    pub async fn connect(cluster: &ServerCluster, token: &str) -> TestResult<Self> {
        let mut nodes = Vec::new();
        for index in 0..cluster.nodes.len() {
            nodes.push(Http::connect(cluster, index, token).await?);
        }
        let token = token.to_owned();
        Ok(Self { nodes, next: 0, token })
    }

    /// Sets the token for later requests.
    pub fn with_token(&mut self, token: &str) -> &mut Self {
        self.token = token.to_owned();
        self
    }

    /// Sends a request to the next node without checking the response.
    pub async fn send(&mut self, method: &str, path: &str, body: &str) -> TestResult<HttpResponse> {
        let content_type = match method {
            "PATCH" => "content-type: application/merge-patch+json\r\n",
            _ => "",
        };
        let token = match self.token.as_str() {
            "" => String::new(),
            token => format!("x-vault-token: {token}\r\n"),
        };
        self.next += 1;
        let node_index = self.next % self.nodes.len();
        let http = self.nodes.get_mut(node_index).ok_or("no node")?;
        let target = format!("/v1/{path}");
        let headers = format!("{token}{content_type}");
        http.send(method, &target, &headers, body).await
    }

    /// Sends a request to the next node and checks the response.
    pub async fn check(&mut self, case: RequestCase<'_>) -> TestResult<HttpResponse> {
        let (method, path, body, status, expected) = case;
        let response = self.send(method, path, body).await?;
        let node_index = self.next % self.nodes.len();
        let describe = || {
            format!(
                "{method} {path} {body:.80} at node {node_index}: {response:?}, not {status} {expected}"
            )
        };
        ensure!(response.status == status, "{}", describe());
        if !expected.is_empty() {
            let expected: Value = serde_json::from_str(expected)?;
            ensure!(is_subset(&expected, &response.json()), "{}", describe());
        }
        Ok(response)
    }

    /// Checks all cases in order.
    pub async fn check_all(&mut self, cases: &[RequestCase<'_>]) -> TestResult {
        for case in cases {
            self.check(*case).await?;
        }
        Ok(())
    }
}

/// Returns whether `whole` contains every field of `part`, recursively.
fn is_subset(part: &Value, whole: &Value) -> bool {
    match (part, whole) {
        (Value::Object(part), Value::Object(whole)) => part
            .iter()
            .all(|(name, value)| whole.get(name).is_some_and(|other| is_subset(value, other))),
        (part, whole) => part == whole,
    }
}
