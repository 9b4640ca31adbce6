//! The CPU time in which one node serves long lists and a CRL, beside OpenBao's.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::Method;
use serde_json::json;
use tenure_tests::server_cluster::Outcome;

use super::{
    Arguments,
    ratio::{Figure, Ratio},
    server::Server,
};
use crate::{cpu_clock, http_cluster::Product, limits::CRL_ENTRY_BYTES_MIN};

/// OpenBao rejects a request with 1,000 strings, such as a group's members.
const ENTITIES: usize = 900;
const GROUPS: usize = 100;
const CERTIFICATES: usize = 1_000;
/// How long each server repeats a request in one round.
const ROUND_TIME: Duration = Duration::from_millis(200);
const TARGET: f64 = 1.0;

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
        (
            format!("a list of {groups} groups of {entities}"),
            "identity/group/id?list=true",
        ),
        (
            format!("a list of {entities} entities"),
            "identity/entity/id?list=true",
        ),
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
        (
            format!("a list of {count} certificates"),
            "pki/certs?list=true",
        ),
        (format!("a CRL of {count} entries"), "pki/crl"),
    ];
    compare(arguments, &servers, &reads).await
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
    let request = ("pki/issue/web", json!({ "common_name": "a.example.com" }));
    let issued = server.write_all(vec![request; count]).await?;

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

/// Measures each read, which is a description and a path.
async fn compare(
    arguments: &Arguments,
    servers: &[Server; 2],
    reads: &[(String, &str)],
) -> Outcome<Vec<Ratio>> {
    let mut ratios = Vec::new();

    for (description, path) in reads {
        let [tenure, openbao] = arguments
            .take_turns(async |index| read_cpu_ms(&servers[index], path).await)
            .await?;

        ratios.push(Ratio {
            label: format!("CPU of {description} / OpenBao"),
            measured: Figure::Millis(tenure),
            baseline: Figure::Millis(openbao),
            at_most: Some(TARGET),
        });
    }

    Ok(ratios)
}

/// Repeats a read for one round, and returns the server's mean CPU time.
async fn read_cpu_ms(server: &Server, path: &str) -> Outcome<f64> {
    let cluster = &server.cluster;
    let node = cluster.active().await?;
    let mut http = node.api.connect().await?;
    let path = format!("/v1/{path}");

    let started = Instant::now();
    let cpu_before = cpu_clock::process_time(node.process.pid())?;
    let mut reads = 0;
    while reads == 0 || started.elapsed() < ROUND_TIME {
        let response = http.call(Method::GET, &path, &cluster.root, Bytes::new());
        match response.await? {
            (200, _) => reads += 1,
            (status, _) => return Err(format!("{path}: status {status}")),
        }
    }
    let cpu_time = cpu_clock::process_time(node.process.pid())? - cpu_before;

    Ok((cpu_time / reads).as_secs_f64() * 1_000.0)
}
