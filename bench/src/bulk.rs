//! Sends a setup's requests concurrently.

use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::Value;
use tenure_tests::server_cluster::Outcome;
use tokio::time::sleep;

use crate::{
    http_client::HttpEndpoint,
    request::{Connection, Request},
};

const CONNECTIONS: usize = 32;
const RETRIES: usize = 5;
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Sends requests that must all succeed, and returns their responses in the same order.
pub async fn send_all<'a>(
    endpoint: &HttpEndpoint,
    requests: impl IntoIterator<Item = Request<'a>>,
) -> Outcome<Vec<Value>> {
    let requests: Vec<_> = requests.into_iter().collect();
    let chunks = requests.chunks(requests.len().div_ceil(CONNECTIONS).max(1));

    let responses = try_join_all(chunks.map(|chunk| send_each(endpoint, chunk))).await?;
    Ok(responses.into_iter().flatten().collect())
}

async fn send_each(endpoint: &HttpEndpoint, requests: &[Request<'_>]) -> Outcome<Vec<Value>> {
    let mut connection = Connection::open(endpoint).await?;

    let mut responses = Vec::new();
    for request in requests {
        responses.push(send_with_retries(&mut connection, request).await?);
    }
    Ok(responses)
}

/// Retries, because a busy machine can cause an election, and OpenBao's standbys can lag.
async fn send_with_retries(connection: &mut Connection, request: &Request<'_>) -> Outcome<Value> {
    for _ in 0..RETRIES {
        match connection.json(request).await {
            Ok(response) => return Ok(response),
            Err(error) => eprintln!("retrying a setup request: {error}"),
        }
        sleep(RETRY_DELAY).await;
    }

    connection.json(request).await
}
