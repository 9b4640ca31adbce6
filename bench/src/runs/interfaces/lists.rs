//! The CPU time in which one node serves long lists and a CRL, beside OpenBao's.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};
use tenure_tests::server_cluster::Outcome;
use tokio::time::sleep;

use super::{
    Arguments,
    ratio::{Figure, Ratio, Target},
    server::Server,
};
use crate::{cpu_clock, http_cluster::Product, limits::CRL_ENTRY_BYTES_MIN};

/// OpenBao rejects a request with 1,000 strings, such as a group's members.
const ENTITIES: usize = 900;
const GROUPS: usize = 100;
const CERTIFICATES: usize = 1_000;
/// How long each server repeats a request in one round.
const ROUND_TIME: Duration = Duration::from_millis(200);
/// The number of writes in one round, each followed by a read.
const ROUND_WRITES: u32 = 5;
/// How long a server gets to finish earlier work, such as a write's, before a read is timed.
const SETTLE_TIME: Duration = Duration::from_millis(20);
const TARGET: f64 = 1.0;

/// Returns the path and the body of the write with the given number.
type Write = fn(u32) -> (&'static str, Value);

/// A request to measure.
struct Read {
    description: String,
    path: &'static str,
    /// A write that invalidates the cached response, if the first read after one is measured too.
    write: Option<Write>,
}

pub async fn measure_identity(arguments: &Arguments, dir: &Path) -> Outcome<Vec<Ratio>> {
    let Some(openbao) = &arguments.openbao else {
        return Ok(Vec::new());
    };
    let (entities, groups) = (arguments.size(ENTITIES), arguments.size(GROUPS));

    let servers = Server::start_beside(Product::OpenBao, openbao, dir, 1).await?;
    for server in &servers {
        create_groups(server, groups, entities).await?;
    }

    let reads = [
        Read {
            description: format!("a list of {groups} groups of {entities}"),
            path: "identity/group/id?list=true",
            write: Some(|n| ("identity/group/name/g0", metadata(n))),
        },
        Read {
            description: format!("a list of {entities} entities"),
            path: "identity/entity/id?list=true",
            write: Some(|n| ("identity/entity/name/e0", metadata(n))),
        },
    ];
    compare(arguments, &servers, &reads).await
}

pub async fn measure_pki(arguments: &Arguments, dir: &Path) -> Outcome<Vec<Ratio>> {
    let Some(openbao) = &arguments.openbao else {
        return Ok(Vec::new());
    };
    let count = arguments.size(CERTIFICATES);

    let servers = Server::start_beside(Product::OpenBao, openbao, dir, 1).await?;
    for server in &servers {
        issue_and_revoke(server, count).await?;
    }

    let reads = [
        Read {
            description: format!("a list of {count} certificates"),
            path: "pki/certs?list=true",
            write: Some(|_| certificate_request()),
        },
        Read {
            description: format!("a CRL of {count} entries"),
            path: "pki/crl",
            write: None,
        },
    ];
    compare(arguments, &servers, &reads).await
}

/// Returns an update that differs for each number.
fn metadata(number: u32) -> Value {
    json!({ "metadata": { "write": number.to_string() } })
}

fn certificate_request() -> (&'static str, Value) {
    ("pki/issue/web", json!({ "common_name": "a.example.com" }))
}

/// Creates groups that each contain all entities.
async fn create_groups(server: &Server, groups: usize, entities: usize) -> Outcome<()> {
    let writes = (0..entities).map(|n| ("identity/entity", json!({ "name": format!("e{n}") })));
    let created = server.write_all(writes).await?;
    let ids: Vec<_> = created.iter().map(|entity| &entity["data"]["id"]).collect();

    // One at a time, because OpenBao holds one lock for all of them.
    for n in 0..groups {
        let group = json!({ "name": format!("g{n}"), "member_entity_ids": ids });
        server.write("identity/group", group).await?;
    }

    server
        .check_key_count("identity/entity/id", entities)
        .await?;
    server.check_key_count("identity/group/id", groups).await
}

async fn issue_and_revoke(server: &Server, count: usize) -> Outcome<()> {
    server.set_up_pki("ec").await?;
    let issued = server.write_all(vec![certificate_request(); count]).await?;

    // Without `auto_rebuild`, OpenBao would build a CRL for each revocation.
    let auto_rebuild = |is_on: bool| json!({ "auto_rebuild": is_on });
    let revocations = issued.iter().map(|response| {
        let serial = &response["data"]["serial_number"];
        ("pki/revoke", json!({ "serial_number": serial }))
    });
    server.write("pki/config/crl", auto_rebuild(true)).await?;
    server.write_all(revocations).await?;
    server.write("pki/config/crl", auto_rebuild(false)).await?;
    server.read("pki/crl/rotate").await?;

    // A CRL in PEM is larger still.
    let response = server.read("pki/cert/crl").await?;
    let crl = response["data"]["certificate"].as_str().unwrap_or_default();
    if crl.len() < count * CRL_ENTRY_BYTES_MIN {
        return Err(format!("the CRL has only {} bytes", crl.len()));
    }

    // The list includes the CA.
    server.check_key_count("pki/certs", count + 1).await
}

/// Measures each read when it is repeated, and when it follows a write.
async fn compare(
    arguments: &Arguments,
    servers: &[Server; 2],
    reads: &[Read],
) -> Outcome<Vec<Ratio>> {
    let mut ratios = Vec::new();

    for read in reads {
        let ratio = |case: &str, [tenure, openbao]: [f64; 2], target| Ratio {
            label: format!("CPU of {}, {case} / OpenBao", read.description),
            measured: Figure::Millis(tenure),
            baseline: Figure::Millis(openbao),
            target,
        };

        let repeated = arguments
            .take_turns(async |index| read_cpu_ms(&servers[index], read.path, ROUND_TIME).await)
            .await?;
        ratios.push(ratio("repeated", repeated, Target::Required(TARGET)));

        if let Some(write) = read.write {
            let first = measure_after_writes(arguments, servers, read.path, write).await?;
            ratios.push(ratio("after a write", first, Target::Advisory(TARGET)));
        }
    }

    Ok(ratios)
}

/// Returns each server's CPU time for the first read after a write, excluding the write's.
async fn measure_after_writes(
    arguments: &Arguments,
    servers: &[Server; 2],
    path: &str,
    write: Write,
) -> Outcome<[f64; 2]> {
    let mut writes = 0;

    let round = async |index: usize| {
        let server = &servers[index];
        let mut total_ms = 0.0;

        for _ in 0..ROUND_WRITES {
            writes += 1;
            let (write_path, body) = write(writes);
            server.write(write_path, body).await?;

            total_ms += read_cpu_ms(server, path, Duration::ZERO).await?;
        }

        Ok(total_ms / f64::from(ROUND_WRITES))
    };

    arguments.take_turns(round).await
}

/// Reads at least once and until `duration` has passed, and returns the server's mean CPU time.
async fn read_cpu_ms(server: &Server, path: &str, duration: Duration) -> Outcome<f64> {
    let cluster = &server.cluster;
    let node = cluster.active().await?;
    let mut http = node.api.connect().await?;
    let path = format!("/v1/{path}");
    sleep(SETTLE_TIME).await;

    let started = Instant::now();
    let cpu_before = cpu_clock::process_time(node.process.pid())?;
    let mut reads = 0;
    while reads == 0 || started.elapsed() < duration {
        let response = http.call(Method::GET, &path, &cluster.root, Bytes::new());
        match response.await? {
            (200, _) => reads += 1,
            (status, _) => return Err(format!("{path}: status {status}")),
        }
    }
    let cpu_time = cpu_clock::process_time(node.process.pid())? - cpu_before;

    Ok((cpu_time / reads).as_secs_f64() * 1_000.0)
}
