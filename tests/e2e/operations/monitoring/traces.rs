//! The slow request log, and traces across a standby and the active node.

use std::collections::BTreeSet;
use std::fs;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value::Value};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use serde_json::json;
use tenure_proto::{Rpc, v1};
use tenure_tests::server_cluster::{
    ServerCluster, ServerNode, ServerOptions, WAIT_TIMEOUT, wait_until,
};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tonic::metadata::MetadataMap;

use super::metric;
use crate::http_client::Http;
use crate::support::raw_grpc;
use crate::{TestResult, run, single_node, start};

const CALLER_SPAN: &str = "00f067aa0ba902b7";
/// Part of every name, value and credential that must not be exported.
const CANARY: &str = "canary";

/// An OTLP/HTTP collector that requires the header `x-key: canary`.
#[derive(Clone, Default)]
struct Collector {
    bodies: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Collector {
    /// Starts a collector, and makes every node export to it.
    async fn attach(cluster: &mut ServerCluster) -> TestResult<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;

        let collector = Self::default();
        let receiver = collector.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let _ = receiver.receive(stream).await;
            }
        });

        for node in &mut cluster.nodes {
            let headers = node.dir.join("headers");
            fs::write(&headers, format!("X-Key: {CANARY}\n"))?;

            let keys =
                format!("otlp_endpoint = \"http://{address}\"\notlp_headers_file = {headers:?}");
            add_telemetry(node, &keys)?;
            node.reload().await?;
        }

        Ok(collector)
    }

    async fn receive(&self, stream: TcpStream) -> TestResult {
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while stream.read_line(&mut head).await? > 2 {}
        ensure!(head.starts_with("POST /v1/traces ") && head.contains("x-key: canary"), "{head}");

        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.ok_or("no content-length")?.parse()?];
        stream.read_exact(&mut body).await?;
        self.bodies.lock().unwrap().push(body);

        let response = b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        Ok(stream.write_all(response).await?)
    }

    /// Returns the spans of a trace, each with the name of its node.
    fn spans(&self, trace: u8) -> Vec<(String, Span)> {
        let bodies = self.bodies.lock().unwrap();
        let requests = bodies.iter().map(|body| ExportTraceServiceRequest::decode(&body[..]));

        let mut spans = Vec::new();
        for group in requests.flat_map(|request| request.unwrap().resource_spans) {
            let node = attribute(&group.resource.unwrap().attributes, "service.instance.id");
            let all = group.scope_spans.into_iter().flat_map(|scope| scope.spans);
            let matching = all.filter(|span| span.trace_id == [trace; 16]);
            spans.extend(matching.map(|span| (node.clone(), span)));
        }

        spans
    }

    /// Waits for the spans of two nodes, and checks that they form one tree below the caller's span.
    async fn forwarded_trace(&self, trace: u8) -> TestResult<Vec<(String, Span)>> {
        let spans = wait_until("both nodes export the trace", WAIT_TIMEOUT, async || {
            let spans = self.spans(trace);
            let nodes: BTreeSet<_> = spans.iter().map(|(node, _)| node).collect();
            ensure!(nodes.len() == 2, "{nodes:?}");
            Ok(spans)
        })
        .await?;

        let parent_name = |child: &Span| {
            let parent = spans.iter().find(|(_, span)| span.span_id == child.parent_span_id);
            parent.map_or_else(|| hex::encode(&child.parent_span_id), |(_, span)| span.name.clone())
        };
        let requests = spans.iter().filter(|(_, span)| span.name.starts_with("tenure.v1."));
        let parents: BTreeSet<_> = requests.map(|(_, span)| parent_name(span)).collect();
        ensure!(parents.iter().eq([CALLER_SPAN, "forward"]), "{parents:?}");

        Ok(spans)
    }
}

fn attribute(attributes: &[KeyValue], key: &str) -> String {
    let found = attributes.iter().find(|attribute| attribute.key == key);
    match found.and_then(|found| found.value.clone()?.value) {
        Some(Value::StringValue(text)) => text,
        _ => String::new(),
    }
}

fn add_telemetry(node: &ServerNode, keys: &str) -> TestResult {
    let config = fs::read_to_string(node.config())?;
    Ok(fs::write(node.config(), config.replace("telemetry {", &format!("telemetry {{\n{keys}")))?)
}

fn traceparent(trace: u8, flags: &str) -> String {
    format!("00-{}-{CALLER_SPAN}-{flags}", hex::encode([trace; 16]))
}

fn headers(token: &str, traceparent: &str) -> String {
    format!("x-vault-token: {token}\r\ntraceparent: {traceparent}\r\n")
}

fn has_span(spans: &[(String, Span)], node: &ServerNode, name: &str) -> bool {
    spans.iter().any(|(exporter, span)| *exporter == node.name && span.name == name)
}

#[test]
fn a_trace_continues_through_forwarding() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(2)?).await?;
        let collector = Collector::attach(&mut cluster).await?;
        let active = cluster.wait_active().await?;
        let standby = cluster.standby().await?;
        let root = cluster.root();
        let root = root.expose();

        let mut http = Http::connect(&cluster, standby, root).await?;
        http.write("sys/auth/canary", json!({"type": "userpass"})).await?.must_be(204)?;
        http.write("auth/canary/users/canary", json!({"password": CANARY})).await?.must_be(204)?;

        // A login over HTTP. Only the one that succeeds is exported.
        for (trace, password, status) in [(1, "wrong", 400), (2, CANARY, 200)] {
            let headers = headers("", &traceparent(trace, "01"));
            let body = json!({"password": password}).to_string();
            let login = http.send("POST", "/v1/auth/canary/login/canary", &headers, &body);
            login.await?.must_be(status)?;
        }
        let login = collector.forwarded_trace(2).await?;
        ensure!(has_span(&login, cluster.node(active)?, "compute"), "{login:?}");
        ensure!(collector.spans(1).is_empty(), "a failed login was exported");

        // A write over gRPC, also with a malformed header.
        let channel = raw_grpc::channel(&cluster, standby)?;
        for header in ["00-xyz".to_owned(), traceparent(3, "01")] {
            let mut metadata = MetadataMap::new();
            metadata.insert("traceparent", header.parse()?);
            let method = v1::CreateTokenRequest::METHOD;
            let message = crate::token_request(CANARY).encode_to_vec();
            raw_grpc::call_with(&channel, method, message, Some(root), metadata).await?;
        }
        let write = collector.forwarded_trace(3).await?;
        ensure!(has_span(&write, cluster.node(standby)?, "forward"), "{write:?}");
        ensure!(has_span(&write, cluster.node(active)?, "commit"), "{write:?}");

        // A token that revokes itself, once the standby knows it.
        let created = http.write("auth/token/create", json!({})).await?.must_be(200)?;
        let token = created.text("/auth/client_token")?;
        let lookup = headers(&token, "");
        http.send("GET", "/v1/auth/token/lookup-self", &lookup, "").await?.must_be(200)?;
        let revoke = headers(&token, &traceparent(5, "01"));
        http.send("POST", "/v1/auth/token/revoke-self", &revoke, "").await?.must_be(204)?;
        collector.forwarded_trace(5).await?;

        // An unsampled request that is slow, and that its caller abandons.
        http.write("sys/auth/jwt", json!({"type": "jwt"})).await?.must_be(204)?;
        for node in &mut cluster.nodes {
            add_telemetry(node, "slow_request_threshold = \"1ms\"")?;
            node.reload().await?;
        }
        let silent = TcpListener::bind("127.0.0.1:0").await?;
        let body = json!({"jwks_url": format!("https://{}/canary", silent.local_addr()?)});
        let (headers, body) = (headers(root, &traceparent(4, "00")), body.to_string());
        let _connection = tokio::select! {
            response = http.send("POST", "/v1/auth/jwt/config", &headers, &body) => {
                bail!("the request did not wait: {response:?}")
            }
            connection = silent.accept() => connection?,
        };
        tokio::time::sleep(Duration::from_millis(1)).await;
        drop(http);

        let slow = collector.forwarded_trace(4).await?;
        ensure!(has_span(&slow, cluster.node(active)?, "external"), "{slow:?}");
        for (_, span) in slow.iter().filter(|(_, span)| !span.attributes.is_empty()) {
            let found = ["rpc.response.status_code", "tenure.mount_type"]
                .map(|key| attribute(&span.attributes, key));
            ensure!(found == ["CANCELLED", "jwt"], "{span:?}");
        }

        let logged = format!("trace_id=\"{}\" code=\"CANCELLED\"", hex::encode([4; 16]));
        for node in &cluster.nodes {
            node.wait_for_log(&logged).await?;
        }
        let series = "tenure_request_stage_duration_seconds_count{stage=\"external\"}";
        ensure!(metric(cluster.node(active)?, series).await? == Some(1), "{series}");

        let exported = collector.bodies.lock().unwrap().concat();
        let exported = String::from_utf8_lossy(&exported);
        ensure!(!exported.contains(CANARY) && !exported.contains(root), "{exported}");
        Ok(())
    });
}

#[test]
fn a_bad_collector_affects_no_request() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let root = cluster.root();
        let mut http = Http::connect(&cluster, 0, "").await?;
        let node = cluster.node_mut(0)?;

        // The reload fails while the file of headers is missing.
        let silent = TcpListener::bind("127.0.0.1:0").await?;
        let file = node.dir.join("headers");
        let address = silent.local_addr()?;
        add_telemetry(node, &format!("otlp_endpoint = \"http://{address}\""))?;
        add_telemetry(node, &format!("otlp_headers_file = {file:?}"))?;
        node.process()?.hang_up();
        node.wait_for_log("telemetry: otlp_headers_file: failed to read").await?;
        fs::write(&file, format!("X-Key: {CANARY}"))?;
        node.reload().await?;

        // The second request completes while the first one's export has no response.
        let headers = headers(root.expose(), &traceparent(1, "01"));
        http.send("GET", "/v1/auth/token/lookup-self", &headers, "").await?.must_be(200)?;
        let (mut export, _) = silent.accept().await?;
        http.send("GET", "/v1/auth/token/lookup-self", &headers, "").await?.must_be(200)?;

        // A response that precedes its request is a connection error, which the node retries.
        export.read_u8().await?;
        export.write_all(b"HTTP/1.1 401 canary\r\ncontent-length: 6\r\n\r\ncanary").await?;
        node.wait_for_log("the collector responded with status 401").await?;

        let log = fs::read_to_string(node.process()?.stderr())?;
        ensure!(!log.contains(CANARY), "{log}");
        Ok(())
    });
}
