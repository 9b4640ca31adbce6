//! Timing side channels. Denying an unauthorized request takes the same time whether or not its
//! target exists.

use std::time::{Duration, Instant};

use prost::Message;
use prost::bytes::Bytes;
use tenure_client::proto::{LookupAccessorRequest, MountRequest, ReadRequest, WriteRequest};
use tenure_tests::server_cluster::ServerOptions;
use tenure_tests::{Random, is_slow_run, scale};
use tonic::transport::Channel;

use crate::support::raw_grpc;
use crate::{TestResult, create_token, run, start, token_request};

/// Calls of each kind per trial, at scale 1.
const SAMPLES: usize = 2_000;
/// A difference counts only if this many trials all show it, which happens by chance once in 10⁶
/// runs.
const TRIALS: usize = 3;
/// A trial shows a difference if the rank test's |z| exceeds this (p < 0.01).
const Z_MAX: f64 = 2.576;

/// Two calls that differ only in whether their target exists.
struct Pair {
    label: &'static str,
    method: &'static str,
    present: Bytes,
    absent: Bytes,
}

/// Checks guarantee G19 in GUARANTEES.md. Fails if, for example, an unauthorized write checks
/// whether its path exists before it is denied. Only `make suite S=slow` compares the times.
#[test]
#[ignore = "system: real time"]
fn timing_does_not_reveal_existence() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let client = cluster.client()?;
        let mount = MountRequest {
            path: "known".to_owned(),
            r#type: "kv".to_owned(),
            ..MountRequest::default()
        };
        client.mount(mount).await?;
        let data = format!(r#"{{"k":"{}"}}"#, "v".repeat(50_000));
        let secret = write_request("known/aaaaaaaa", &data);
        client.write(secret).await?;
        let (_, accessor) = create_token(&client, token_request("somebody")).await?;
        let (unauthorized, _) = create_token(&client, token_request("stranger")).await?;

        let channel = raw_grpc::channel(&cluster, 0)?;
        let mut random = Random::new(scenario.seed);
        for pair in pairs(&accessor) {
            let mut scores = Vec::new();
            for _ in 0..TRIALS {
                let token = unauthorized.expose();
                let (present, absent) = run_trial(&channel, token, &pair, &mut random).await?;
                scores.push(rank_score(&present, &absent));
                if scores.last().is_some_and(|z: &f64| z.abs() <= Z_MAX) {
                    break;
                }
            }
            scenario.log(format!("{}: z = {scores:.2?}", pair.label));
            let same_sign = scores.iter().all(|z| *z > 0.0) || scores.iter().all(|z| *z < 0.0);
            let significant = scores.len() == TRIALS && scores.iter().all(|z| z.abs() > Z_MAX);
            ensure!(
                !(significant && same_sign && is_slow_run()),
                "{}: timing reveals existence: z = {scores:.2?}",
                pair.label
            );
        }
        Ok(())
    });
}

fn write_request(path: &str, data: &str) -> WriteRequest {
    WriteRequest {
        path: path.to_owned(),
        data: data.as_bytes().to_vec(),
        ..WriteRequest::default()
    }
}

fn pairs(accessor: &str) -> Vec<Pair> {
    let read = |path: &str| ReadRequest { path: path.to_owned(), ..ReadRequest::default() };
    let lookup = |accessor: &str| LookupAccessorRequest { accessor: accessor.to_owned() };
    const READ: &str = "/tenure.v1.SecretsService/Read";
    const WRITE: &str = "/tenure.v1.SecretsService/Write";
    const LOOKUP: &str = "/tenure.v1.TokenService/LookupAccessor";
    let (present, absent) = (read("known/aaaaaaaa"), read("known/bbbbbbbb"));
    let unknown_mount = read("other/aaaaaaaa");
    vec![
        pair("a secret, read", READ, &present, &absent),
        pair("a mount, read", READ, &present, &unknown_mount),
        pair(
            "a secret, written",
            WRITE,
            &write_request("known/aaaaaaaa", "{}"),
            &write_request("known/bbbbbbbb", "{}"),
        ),
        pair("an accessor", LOOKUP, &lookup(accessor), &lookup(&"x".repeat(accessor.len()))),
    ]
}

fn pair<M: Message>(label: &'static str, method: &'static str, present: &M, absent: &M) -> Pair {
    Pair {
        label,
        method,
        present: present.encode_to_vec().into(),
        absent: absent.encode_to_vec().into(),
    }
}

/// Times both calls in random order over one connection.
async fn run_trial(
    channel: &Channel,
    token: &str,
    pair: &Pair,
    random: &mut Random,
) -> TestResult<(Vec<Duration>, Vec<Duration>)> {
    let (mut present, mut absent) = (Vec::new(), Vec::new());
    let samples = if is_slow_run() { SAMPLES * scale() } else { 10 };
    while present.len() < samples || absent.len() < samples {
        let is_present = random.below(2) == 0;
        let message = if is_present { &pair.present } else { &pair.absent };
        let started = Instant::now();
        let result = raw_grpc::call(channel, pair.method, message.clone(), Some(token)).await;
        let took = started.elapsed();
        let code = result.err().map(|status| status.code());
        ensure!(code == Some(tonic::Code::PermissionDenied), "{}: {code:?}", pair.label);
        if is_present {
            present.push(took);
        } else {
            absent.push(took);
        }
    }
    Ok((present, absent))
}

/// Returns the z-score of the Mann-Whitney U test. Equal times are rare, so ties are not corrected
/// for.
fn rank_score(one: &[Duration], other: &[Duration]) -> f64 {
    let mut all: Vec<(Duration, bool)> = (one.iter().map(|took| (*took, true)))
        .chain(other.iter().map(|took| (*took, false)))
        .collect();
    all.sort();
    let ranks: f64 = (1u32..)
        .zip(&all)
        .filter(|(_, (_, is_one))| *is_one)
        .map(|(rank, _)| f64::from(rank))
        .sum();
    let count = |times: &[Duration]| f64::from(u32::try_from(times.len()).unwrap_or(u32::MAX));
    let (n, m) = (count(one), count(other));
    let mean = n * (n + m + 1.0) / 2.0;
    let deviation = (n * m * (n + m + 1.0) / 12.0).sqrt();
    (ranks - mean) / deviation
}
