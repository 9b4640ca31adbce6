//! Which changes are in flight together, and what a failure or an interrupt then reports.

use std::sync::Mutex;

use tenure_apply::{
    BoxFuture, Cluster, Config, Error, Method, Options, Request, ResendRules, Response,
};

use super::{assert_contains, faults, order::policy};
use crate::dev_server::DevServer;

const POLICIES: &str = "sys/policies/acl/";

/// What happens to a write.
enum Fate {
    Served,
    Rejected(u16),
    ResponseLost,
    Interrupt,
}

#[derive(Default)]
struct Traffic {
    /// The paths of the writes in flight.
    in_flight: Vec<String>,
    /// The path of each write, and the number of other writes that were in flight at its start.
    writes: Vec<(String, usize)>,
    /// The length of the longest chain of requests that each followed the previous one's response.
    round_trips: usize,
    is_interrupted: bool,
    /// The paths of the writes with status 429 that a connection would have resent.
    resendable: Vec<String>,
}

/// Delays every response until all other requests that can start have started.
struct Network<'a> {
    server: &'a DevServer,
    /// Gets a write's path, and the number of other writes in flight.
    fate: fn(&str, usize) -> Fate,
    traffic: Mutex<Traffic>,
}

impl Network<'_> {
    async fn exchange(&self, request: Request) -> Result<Response, String> {
        let path = &request.path;
        let mut fate = Fate::Served;
        let depth = {
            let mut traffic = self.traffic.lock().unwrap();
            if matches!(request.method, Method::Post | Method::Delete) {
                let others = traffic.in_flight.len();
                fate = (self.fate)(path, others);
                traffic.writes.push((path.clone(), others));
                traffic.in_flight.push(path.clone());
            }
            traffic.round_trips + 1
        };

        tokio::task::yield_now().await;

        let mut traffic = self.traffic.lock().unwrap();
        traffic.round_trips = traffic.round_trips.max(depth);
        traffic.in_flight.retain(|other| other != path);
        traffic.is_interrupted |= matches!(fate, Fate::Interrupt);

        if let Fate::Rejected(status) = fate {
            return Ok(Response {
                status,
                may_be_applied: Some(false),
                retry_after: None,
                body: br#"{"errors": ["rejected"]}"#.to_vec().into(),
            });
        }

        let response = faults::send(self.server, &request);
        match fate {
            Fate::ResponseLost => Err("lost".to_owned()),
            _ => Ok(response),
        }
    }
}

impl Cluster for Network<'_> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        Box::pin(self.exchange(request))
    }

    fn send_with_rules<'a>(
        &'a self,
        request: Request,
        rules: ResendRules<'a>,
    ) -> BoxFuture<'a, Result<Response, String>> {
        Box::pin(async move {
            let path = request.path.clone();
            let response = self.exchange(request).await?;

            if response.status == 429 && rules.includes_rate_limits && (rules.may_continue)() {
                self.traffic.lock().unwrap().resendable.push(path);
            }
            Ok(response)
        })
    }

    fn is_interrupted(&self) -> bool {
        self.traffic.lock().unwrap().is_interrupted
    }
}

struct Outcome {
    result: Result<(), Error>,
    lines: Vec<String>,
    traffic: Traffic,
}

async fn apply(server: &DevServer, files: &str, fate: fn(&str, usize) -> Fate) -> Outcome {
    apply_after(server, files, "", fate).await
}

/// Plans, runs the script `between`, and applies.
async fn apply_after(
    server: &DevServer,
    files: &str,
    between: &str,
    fate: fn(&str, usize) -> Fate,
) -> Outcome {
    server.write("config/main.hcl", files);
    let config = Config::load(&[server.home.path().join("config")]).unwrap();
    let options = Options {
        delete: vec!["auth/userpass".to_owned()],
        ..faults::options(server)
    };
    let network = Network {
        server,
        fate,
        traffic: Mutex::default(),
    };

    let plan = tenure_apply::plan(&config, &network, &options).await;
    network.traffic.lock().unwrap().round_trips = 0;
    server.run(between);

    let mut lines = Vec::new();
    let mut progress = |line: &str| lines.push(line.to_owned());
    let result = tenure_apply::apply(&plan.unwrap(), &network, &options, &mut progress).await;

    let traffic = network.traffic.into_inner().unwrap();
    assert!(traffic.in_flight.is_empty(), "a write was abandoned");
    Outcome {
        result,
        lines,
        traffic,
    }
}

fn policies(count: usize) -> String {
    let one = |n| policy(&format!("p{n:02}"), "shared/*=read");
    (0..count).map(one).collect()
}

fn created_policies(numbers: impl Iterator<Item = usize>) -> Vec<String> {
    numbers
        .map(|n| format!("created policy \"p{n:02}\""))
        .collect()
}

#[tokio::test]
async fn new_services_need_a_tenth_of_the_round_trips() {
    const SERVICES: usize = 20;
    let server = DevServer::start_empty();
    let services = (0..SERVICES).map(|n| {
        format!(
            r#"resource "auth/approle/role/r{n}" {{ token_policies = "p{n:02}" }}
            entity "e{n}" {{ alias "approle" {{ name = "role_id(r{n})" }} }}
            group "g{n}" {{ member_entities = "e{n}"  policies = "p{n:02}" }}
            "#
        )
    });
    let files = policies(SERVICES) + "auth \"approle\" {}\n" + &services.collect::<String>();
    let without_aliases = files.replace("{ alias", "{} # ");

    let outcome = apply(&server, &without_aliases, |_, _| Fate::Served).await;
    outcome.result.unwrap();
    assert_eq!(outcome.lines[..SERVICES], created_policies(0..SERVICES));
    // Each of the four objects needs a read and a write.
    let round_trips = outcome.traffic.round_trips;
    assert!(round_trips <= SERVICES * 4 * 2 / 10, "{round_trips}");

    let outcome = apply(&server, &files, |_, _| Fate::Served).await;
    outcome.result.unwrap();
    assert_eq!(outcome.traffic.round_trips, 3);
    server.run("tenure plan -prune config");
}

#[tokio::test]
async fn changes_overlap_only_if_no_token_depends_on_both() {
    let server = DevServer::start_empty();
    let base = r#"entity "x" {}
        entity "y" {}
        entity "holder" { policies = "a,b" }
        "#;
    let pair = |a, b| policy("a", a) + &policy("b", b);
    let groups = |a: &str, b: &str| format!("group \"g\" {{ {a} }}\ngroup \"h\" {{ {b} }}\n");
    let (x, y) = ("member_entities = \"x\"", "member_entities = \"y\"");
    let blocking = r#"resource "sys/quotas/rate-limit/q" { rate = 10000  block_interval = "5m" }
        "#;

    for (old, new, overlaps) in [
        (String::new(), pair("k/1=read", "l/*=update"), true),
        // The wide rule must not take effect before the one that overrides it.
        (String::new(), pair("k/1=read", "k/*=update"), false),
        (
            pair("k=read", "l=read"),
            pair("k=read,list", "l=read,list"),
            true,
        ),
        (
            pair("k=read", "k*=read"),
            pair("k=read,list", "k*=read,list"),
            false,
        ),
        // A loss precedes a gain.
        (
            pair("k=read,list", "l=read"),
            pair("k=read", "l=read,list"),
            false,
        ),
        (String::new(), groups(x, y), true),
        (String::new(), groups(x, x), false),
        (String::new(), groups(x, "member_groups = \"g\""), false),
        (
            blocking.to_owned(),
            blocking.to_owned() + &groups(x, y),
            false,
        ),
    ] {
        let before = apply(&server, &format!("{base}{old}"), |_, _| Fate::Served).await;
        before.result.unwrap();

        let outcome = apply(&server, &format!("{base}{new}"), |_, _| Fate::Served).await;
        outcome.result.unwrap();
        let others = Vec::from_iter(outcome.traffic.writes.iter().map(|write| write.1));
        assert_eq!(others, [0, usize::from(overlaps)], "{new}");
    }
}

#[tokio::test]
async fn new_policies_keep_their_order_for_an_existing_token() {
    let server = DevServer::start_empty();
    server.run("tenure token create -policy=p00 -policy=p01");

    let outcome = apply(&server, &policies(2), |_, _| Fate::Served).await;

    outcome.result.unwrap();
    assert!(outcome.traffic.writes.iter().all(|write| write.1 == 0));
}

#[tokio::test]
async fn a_failure_reports_every_write_in_flight() {
    let server = DevServer::start_empty();
    let files = policies(5) + "entity \"later\" {}";

    let outcome = apply(&server, &files, |path, _| {
        match path.strip_prefix(POLICIES) {
            Some("p01") => Fate::Rejected(400),
            Some("p02" | "p03") => Fate::ResponseLost,
            _ => Fate::Served,
        }
    })
    .await;

    assert_eq!(outcome.lines, created_policies([0, 4].into_iter()));
    assert_eq!(outcome.traffic.writes.len(), 5);
    assert_contains(
        &outcome.result.unwrap_err().to_string(),
        &[
            "policy \"p01\": failed to write sys/policies/acl/p01 (HTTP 400): rejected\n",
            "Stopped after 2 of 6 changes, with 4 remaining.",
            "may have been applied: policy \"p02\", policy \"p03\"",
        ],
    );
}

#[tokio::test]
async fn a_failed_check_prevents_the_writes_that_have_not_started() {
    let server = DevServer::start_empty();
    let between = "echo '# a' | tenure policy write p00 -; echo '# a' | tenure policy write p02 -";

    let outcome = apply_after(&server, &policies(3), between, |_, _| Fate::Served).await;

    let error = outcome.result.unwrap_err().to_string();
    assert_eq!(error.matches("was created since the plan").count(), 2);
    assert!(!error.contains("unknown"), "{error}");
    assert!(outcome.traffic.writes.is_empty());
}

#[tokio::test]
async fn an_interrupt_reports_the_writes_in_flight_and_the_remaining_access() {
    let server = DevServer::start_empty();
    let user = r#"auth "userpass" {}
        resource "auth/userpass/users/temp" { password = { file = "password" }  token_policies = "p00" }"#;
    server.apply("", &(policy("p00", "dev=read") + user));

    // The user's mount would be deleted last.
    let outcome = apply(&server, &policies(1), |_, _| Fate::Interrupt).await;

    assert_contains(
        &outcome.result.unwrap_err().to_string(),
        &["interrupted after 1 of 2 changes", "gains read on shared/*"],
    );
}

#[tokio::test]
async fn writes_that_a_limit_rejects_are_repeated_alone() {
    let server = DevServer::start_empty();

    let outcome = apply(&server, &policies(6), |_, others| match others {
        ..2 => Fate::Served,
        2 => Fate::Rejected(429),
        _ => Fate::Rejected(503),
    })
    .await;

    outcome.result.unwrap();
    assert_eq!(outcome.lines, created_policies(0..6));
    assert!(outcome.traffic.resendable.is_empty());
}

#[tokio::test]
async fn a_partly_created_issuer_is_not_signed_again() {
    let server = DevServer::start_empty();
    let files = r#"secrets "pki" { max_lease_ttl = "8760h" }
        resource "pki/issuer/root" {
          generate = { common_name = "Root CA", key_type = "ec", ttl = "8000h" }
        }
        secrets "pki-web" { type = "pki" }
        resource "pki-web/issuer/web" {
          generate = { common_name = "Web CA", key_type = "ec", signed_by = "pki/issuer/root" }
        }"#;

    let outcome = apply(&server, files, |path, _| match path {
        "pki-web/intermediate/set-signed" => Fate::Rejected(429),
        _ => Fate::Served,
    })
    .await;

    let error = outcome.result.unwrap_err().to_string();
    assert_contains(&error, &["may have been applied"]);
    let is_signing = |write: &&(String, usize)| write.0.ends_with("/sign-intermediate");
    assert_eq!(outcome.traffic.writes.iter().filter(is_signing).count(), 1);
    assert_eq!(
        outcome.traffic.resendable,
        ["pki-web/intermediate/set-signed"]
    );
}

#[test]
fn ctrl_c_reports_the_applied_changes() {
    let server = DevServer::start_empty();
    server.write("config/main.hcl", &policies(3));
    server
        .run("tenure quota rate-limit write slow -path=sys/policies/acl/p00 -rate=1 -interval=1h");

    // The limit holds back the first change, and with it the output of the others.
    let output = server.run_with_jobs(
        "tenure apply config >output 2>&1 &
         wait_for tenure policy read p02
         kill -INT $!
         wait $! || echo \"exit $?\"
         cat output",
    );

    assert_contains(&output, &["exit 130", "created policy \"p02\""]);
    assert!(!output.contains("created policy \"p00\""), "{output}");
    assert_contains(&output, &["interrupted after "]);
    assert!(!output.contains("HTTP 429"), "{output}");
}

#[test]
fn a_plan_reports_that_its_reads_wait_for_a_rate_limit() {
    let server = DevServer::start_empty();
    server.write("config/main.hcl", &policies(3));
    server.run(
        "tenure apply config
         tenure quota rate-limit write slow -path=sys/policies -rate=1 -interval=1h",
    );

    let output = server.run_with_jobs(
        "tenure plan config >output 2>&1 &
         wait_for grep -q 'for a rate limit' output
         kill -INT $!
         wait $! || true
         cat output",
    );

    let notices = output.matches("Waiting for a rate limit.").count();
    assert_eq!(notices, 1, "{output}");
}
