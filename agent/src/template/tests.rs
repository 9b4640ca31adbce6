//! Tests of templates against a fake upstream: what is fetched, written and run, and when.

mod many_secrets;
mod static_roles;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use serde_json::{Value as Json, json};
use tenure_client::Secret;
use tenure_testing::time_limit;
use tokio::sync::{broadcast, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub(super) use self::many_secrets::PASSES;
use super::config::Settings;
use super::config_tests::parse_config;
use super::language::Query;
use super::store::{FetchEvent, Store};
use super::{RenderExit, TemplateError, Upstream, run};
use crate::session::Session;
use crate::testing::{passed_in_own_process, unreachable_client};

/// A fake upstream that maps paths to responses.
#[derive(Clone, Default)]
struct FakeUpstream {
    responses: Arc<Mutex<BTreeMap<String, Json>>>,
    /// The time that requests for each path take.
    delays: Arc<Mutex<BTreeMap<String, Duration>>>,
    /// The path of every request that found a response.
    hits: Arc<Mutex<Vec<String>>>,
    /// The path of every request that found nothing.
    misses: watch::Sender<Vec<String>>,
}

impl FakeUpstream {
    fn set(&self, path: &str, response: Json) {
        let path = format!("/v1/{path}");
        self.responses.lock().unwrap().insert(path, response);
    }

    fn delay(&self, path: &str, delay: Duration) {
        let path = format!("/v1/{path}");
        self.delays.lock().unwrap().insert(path, delay);
    }

    fn set_kv(&self, path: &str, value: &str) {
        self.set(path, json!({"data": {"data": {"value": value}}}));
    }

    async fn wait_for_misses(&self, path: &str, count: usize) {
        let (path, mut misses) = (format!("/v1/{path}"), self.misses.subscribe());
        let missed = misses.wait_for(|paths| paths.iter().filter(|p| **p == path).count() >= count);
        let missed = tokio::time::timeout(time_limit(Duration::from_secs(120)), missed).await;
        assert!(missed.is_ok(), "{path} was not requested {count} times");
    }

    fn set_leased_secret(&self, id: &str, seconds: u64) {
        let response = json!({"lease_id": id, "lease_duration": seconds, "renewable": true, "data": {"username": id}});
        self.set("database/creds/app", response);
    }
}

impl Upstream for FakeUpstream {
    async fn execute(&self, request: Request<Bytes>) -> Response<Bytes> {
        let path = request.uri().path();
        let delay = self.delays.lock().unwrap().get(path).copied();
        if let Some(delay) = delay {
            tokio::time::sleep(delay).await;
        }

        let found = self.responses.lock().unwrap().get(path).cloned();
        if found.is_some() {
            self.hits.lock().unwrap().push(path.to_owned());
        } else {
            self.misses.send_modify(|paths| paths.push(path.to_owned()));
        }
        let status = if found.is_some() { 200 } else { 404 };
        let body = Bytes::from(found.unwrap_or_default().to_string());
        Response::builder().status(status).body(body).unwrap()
    }
}

struct Agent {
    dir: tempfile::TempDir,
    fake: FakeUpstream,
    terminations: broadcast::Sender<Arc<str>>,
    stop: CancellationToken,
    task: JoinHandle<Result<RenderExit, TemplateError>>,
}

impl Agent {
    /// Starts the renderer. `@` in `config` stands for the test's directory.
    fn start(fake: &FakeUpstream, exit_after_render: bool, config: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = parse_config(&config.replace('@', dir.path().to_str().unwrap())).unwrap();
        Self::with_config(fake, exit_after_render, config, dir)
    }

    fn with_config(
        fake: &FakeUpstream,
        exit_after_render: bool,
        config: super::config::TemplateConfig,
        dir: tempfile::TempDir,
    ) -> Self {
        let session = Session {
            secrets_namespace: String::new(),
            client: unreachable_client(),
            token: Secret::new("token"),
            accessor: "accessor".to_owned(),
            is_use_limited: false,
            initial_ttl: None,
        };
        let (session, sessions) = watch::channel(Some(Arc::new(session)));
        let (terminations, terminated) = broadcast::channel(10);
        let stop = CancellationToken::new();
        let (upstream, stopped) = (fake.clone(), stop.clone());
        let task = tokio::spawn(async move {
            let _session = session;
            run(
                watch::channel(config).1,
                upstream,
                sessions,
                terminated,
                exit_after_render,
                stopped,
            )
            .await
        });
        let fake = fake.clone();
        Self {
            dir,
            fake,
            terminations,
            stop,
            task,
        }
    }

    fn file_content(&self, file: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }

    async fn wait_for_content(&self, file: &str, expected: &str) {
        for _ in 0..60_000 {
            if self.file_content(file) == expected {
                return;
            }
            assert!(!self.task.is_finished(), "the renderer exited");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("{file} is {:?}, not {expected:?}", self.file_content(file));
    }

    async fn shut_down(self) -> Result<RenderExit, TemplateError> {
        self.stop.cancel();
        self.task.await.unwrap()
    }
}

#[tokio::test]
async fn a_utf16_template_is_decoded_and_others_keep_their_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("source");
    let destination = dir.path().join("rendered");
    let config = format!("template {{ source = {source:?}, destination = {destination:?} }}");
    let config = || parse_config(&config).unwrap();

    let latin1 = b"\xe9 {{ 1 }}";
    let mut utf16 = vec![0xff, 0xfe];
    utf16.extend(latin1.iter().flat_map(|byte| [*byte, 0]));

    for (saved, expected) in [
        (&latin1[..], &b"\xe9 1"[..]),
        (&utf16, "é 1".as_bytes()),
        ("\u{feff}{{ 1 }}".as_bytes(), "\u{feff}1".as_bytes()),
    ] {
        std::fs::write(&source, saved).unwrap();
        let agent_dir = tempfile::tempdir().unwrap();
        let agent = Agent::with_config(&FakeUpstream::default(), true, config(), agent_dir);

        assert!(agent.task.await.unwrap().is_ok());
        assert_eq!(std::fs::read(&destination).unwrap(), expected);
    }

    utf16.pop();
    std::fs::write(&source, utf16).unwrap();
    let error = super::job::build_jobs(&config()).err().unwrap();
    assert!(error.contains("line 1 is not valid UTF-16LE"), "{error}");
}

#[tokio::test]
async fn files_track_secrets_and_shared_command_runs_once() {
    let fake = FakeUpstream::default();
    fake.set_kv("secret/data/a", "one");
    let agent = Agent::start(
        &fake,
        false,
        r#"
        template_config { static_secret_render_interval = "1s" }
        template {
          contents = "{{ with secret \"secret/data/a\" }}{{ .Data.data.value }}{{ end }}"
          destination = "@/first"
          command = "echo x >> @/runs"
        }
        template {
          contents = "2 {{ with secret \"secret/data/a\" }}{{ .Data.data.value }}{{ end }}"
          destination = "@/second"
          exec { command = "echo x >> @/runs" }
        }
        template {
          contents = "{{ with secret \"secret/data/late\" }}{{ .Data.data.value }}{{ end }}"
          destination = "@/late"
        }"#,
    );
    // A missing secret does not block other templates.
    agent.wait_for_content("first", "one").await;
    agent.wait_for_content("second", "2 one").await;
    agent.wait_for_content("runs", "x\n").await;
    assert!(!agent.dir.path().join("late").exists());
    agent.fake.set_kv("secret/data/late", "there");
    agent.wait_for_content("late", "there").await;

    agent.fake.set_kv("secret/data/a", "two");
    agent.wait_for_content("first", "two").await;
    agent.wait_for_content("runs", "x\nx\n").await;
    // Deleting a secret leaves the file unchanged.
    agent.fake.responses.lock().unwrap().clear();
    // The second read starts only after the renderer has handled the first one's failure.
    agent.fake.wait_for_misses("secret/data/a", 2).await;
    assert_eq!(agent.file_content("first"), "two");
    assert_eq!(agent.file_content("runs"), "x\nx\n");
    assert_eq!(agent.shut_down().await.unwrap(), RenderExit::Stopped);
}

/// Uses paused time, which advances whenever all tasks are idle.
#[tokio::test(start_paused = true)]
async fn terminated_lease_rerenders_the_file() {
    let fake = FakeUpstream::default();
    fake.set_leased_secret("one", 3_600);
    let agent = Agent::start(
        &fake,
        false,
        r#"template {
          contents = "{{ with secret \"database/creds/app\" }}{{ .Data.username }}{{ end }}"
          destination = "@/file"
        }"#,
    );
    agent.wait_for_content("file", "one").await;
    agent.fake.set_leased_secret("two", 3_600);
    let before = tokio::time::Instant::now();
    agent.terminations.send("another".into()).unwrap();
    agent.terminations.send("one".into()).unwrap();
    agent.wait_for_content("file", "two").await;
    // The refetch is prompt but rate-limited, in case leases are revoked as soon as they are
    // issued.
    let passed = before.elapsed();
    assert!((1..5).contains(&passed.as_secs()), "{passed:?}");
    // Without an event, the secret is read again before its lease expires.
    agent.fake.set_leased_secret("three", 3_600);
    agent.wait_for_content("file", "three").await;
    let passed = before.elapsed().as_secs();
    assert!((2_900..3_250).contains(&passed), "{passed}");
    agent.shut_down().await.unwrap();
}

pub(super) fn template_for(path: &str, more: &str) -> String {
    let contents =
        format!("{{{{ with secret \\\"{path}\\\" }}}}{{{{ .Data.data.value }}}}{{{{ end }}}}");
    format!("template {{\n contents = \"{contents}\"\n destination = \"@/file\"\n {more}\n}}\n")
}

#[tokio::test(start_paused = true)]
async fn lease_terminated_during_fetch_is_refetched() {
    let fake = FakeUpstream::default();
    fake.set_leased_secret("one", 3_600);
    for (terminated, is_soon) in [("one", true), ("another", false)] {
        let (mut store, now) = (
            Store::new(fake.clone(), Settings::default()),
            tokio::time::Instant::now(),
        );
        store.set_tracked_queries(&[Query::Read("database/creds/app".into())].into(), now);
        store.start_due_fetches(now);
        store.lease_terminated(&terminated.into(), now);
        store.next_event().await;
        let wait = store.start_due_fetches(now).unwrap() - now;
        assert_eq!(wait.as_secs() < 5, is_soon, "{terminated}: {wait:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn change_during_a_fetch_causes_another_fetch() {
    let fake = FakeUpstream::default();
    fake.set_kv("secret/data/a", "one");
    let (query, now) = (
        Query::Read("secret/data/a".into()),
        tokio::time::Instant::now(),
    );
    let mut store = Store::new(fake, Settings::default());
    store.set_tracked_queries(&[query.clone()].into(), now);
    store.start_due_fetches(now);
    store.secret_changed(&query, now);
    assert!(matches!(
        store.next_event().await,
        FetchEvent::Changed { .. }
    ));
    assert_eq!(store.start_due_fetches(now + Duration::from_secs(1)), None);
    // The value is the same, so no template is rendered and no command runs.
    assert!(matches!(store.next_event().await, FetchEvent::Unchanged));
}

#[tokio::test(start_paused = true)]
async fn reloading_watch_secrets_rereads_only_secrets_without_a_lease() {
    let fake = FakeUpstream::default();
    fake.set_kv("secret/data/a", "one");
    fake.set_leased_secret("one", 3_600);
    for (path, watch_secrets, is_read) in [
        ("secret/data/a", false, true),
        ("secret/data/a", true, false),
        ("database/creds/app", false, false),
    ] {
        let now = tokio::time::Instant::now();
        let mut store = Store::new(fake.clone(), Settings::default());
        store.set_tracked_queries(&[Query::Read(path.into())].into(), now);
        store.start_due_fetches(now);
        store.next_event().await;
        let settings = Settings {
            watch_secrets,
            ..Settings::default()
        };
        store.set_settings(settings, now);
        assert_eq!(store.start_due_fetches(now).is_none(), is_read, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn failed_write_is_retried() {
    let fake = FakeUpstream::default();
    fake.set_kv("secret/data/a", "one");
    let blocked =
        template_for("secret/data/a", "create_dest_dirs = false").replace("@/", "@/late/");
    let agent = Agent::start(
        &fake,
        false,
        &(blocked + &template_for("secret/data/a", "")),
    );
    // Files are written in order, so the first one has failed by now.
    agent.wait_for_content("file", "one").await;
    std::fs::create_dir(agent.dir.path().join("late")).unwrap();
    agent.wait_for_content("late/file", "one").await;
}

#[tokio::test]
async fn once_mode_exits_after_rendering() {
    let fake = FakeUpstream::default();
    fake.set_kv("secret/data/a", "one");
    let copies = template_for("secret/data/a", "command = \"cp @/file @/copy\"");
    let agent = Agent::start(&fake, true, &copies);
    let dir = agent.dir;
    assert_eq!(agent.task.await.unwrap().unwrap(), RenderExit::Rendered);
    assert_eq!(std::fs::read(dir.path().join("copy")).unwrap(), b"one");

    let fails = template_for("secret/data/a", "command = \"exit 4\"");
    let failing = Agent::start(&fake, true, &fails);
    let error = failing.task.await.unwrap().unwrap_err().to_string();
    assert!(error.contains("exit status: 4"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn exit_on_retry_failure_stops_the_agent() {
    let settings = "template_config { exit_on_retry_failure = true }\n";
    let missing = template_for("secret/data/none", "");
    let fake = FakeUpstream::default();
    let agent = Agent::start(&fake, true, &format!("{settings}{missing}"));
    let error = agent.task.await.unwrap().unwrap_err().to_string();
    assert!(
        error.contains("secret/data/none") && error.contains("12 attempts"),
        "{error}"
    );
    let lenient = template_for("secret/data/none", "error_fatal = false");
    let agent = Agent::start(&fake, true, &format!("{settings}{lenient}"));
    tokio::time::sleep(Duration::from_secs(3_000)).await;
    assert_eq!(agent.shut_down().await.unwrap(), RenderExit::Stopped);
}

#[tokio::test]
async fn a_missing_key_stops_only_an_agent_without_a_working_file() {
    let config = r#"
        template_config {
          exit_on_retry_failure = true
          static_secret_render_interval = "1s"
        }
        template {
          contents = "{{ with secret \"secret/data/a\" }}{{ .Data.data.value }}{{ end }}"
          destination = "@/value"
        }
        template {
          contents = "{{ with secret \"secret/data/a\" }}{{ .Data.data | toJSON }}{{ end }}"
          destination = "@/all"
        }"#;
    let fake = FakeUpstream::default();
    fake.set_kv("secret/data/a", "one");
    let agent = Agent::start(&fake, false, config);
    agent.wait_for_content("value", "one").await;

    fake.set("secret/data/a", json!({"data": {"data": {"other": 1}}}));
    agent.wait_for_content("all", r#"{"other":1}"#).await;
    assert_eq!(agent.file_content("value"), "one");
    let error = Agent::start(&fake, false, config)
        .task
        .await
        .unwrap()
        .unwrap_err();
    assert!(error.to_string().contains("is missing"), "{error}");

    fake.set_kv("secret/data/a", "two");
    agent.wait_for_content("value", "two").await;
    assert_eq!(agent.shut_down().await.unwrap(), RenderExit::Stopped);
}

/// Starts an agent whose template reads a missing secret.
fn start_with_retries(fake: &FakeUpstream, num_retries: i64, exits: bool) -> Agent {
    let dir = tempfile::tempdir().unwrap();
    let template = template_for("secret/data/none", "").replace('@', dir.path().to_str().unwrap());
    let text = format!(
        r#"vault {{ retry {{ num_retries = {num_retries} }} }}
        auto_auth {{ method "token_file" {{ config {{ token_file_path = "token" }} }} }}
        template_config {{ exit_on_retry_failure = {exits} }}
        {template}"#
    );

    let config = crate::config::AgentConfig::parse(
        "agent.hcl",
        &text,
        &Default::default(),
        &Default::default(),
    );
    Agent::with_config(fake, true, config.unwrap().template, dir)
}

#[tokio::test(start_paused = true)]
async fn num_retries_limits_the_attempts() {
    for (num_retries, attempts) in [(-1, 1), (0, 12), (2, 3), (20, 21)] {
        let agent = start_with_retries(&FakeUpstream::default(), num_retries, true);

        let error = agent.task.await.unwrap().unwrap_err().to_string();
        assert!(
            error.contains(&format!("after {attempts} attempt")),
            "{error}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn num_retries_has_no_effect_without_exit_on_retry_failure() {
    let fake = FakeUpstream::default();
    let agent = start_with_retries(&fake, 1, false);

    fake.wait_for_misses("secret/data/none", 5).await;

    assert_eq!(agent.shut_down().await.unwrap(), RenderExit::Stopped);
}

#[tokio::test]
async fn child_process_gets_secrets_as_variables() {
    // The supervisor's signal handlers stay installed, and would make the other tests ignore Ctrl-C.
    if passed_in_own_process("template::tests::child_process_gets_secrets_as_variables") {
        return;
    }

    let fake = FakeUpstream::default();
    fake.set_leased_secret("one", 3_600);
    let config = |script: &str, more: &str| {
        format!(
            r#"env_template "DB_User" {{
              contents = "{{{{ with secret \"database/creds/app\" }}}}{{{{ .Data.username }}}}{{{{ end }}}}"
            }}
            exec {{
              command = ["sh", "-c", "{script}"]
              {more}
            }}"#
        )
    };
    let waits = "echo $DB_User >> @/seen; trap 'exit 7' USR1; while :; do sleep 0.01; done";
    let agent = Agent::start(
        &fake,
        true,
        &config(waits, "restart_stop_signal = \"SIGUSR1\""),
    );
    agent.wait_for_content("seen", "one\n").await;
    fake.set_leased_secret("two", 3_600);
    agent.terminations.send("one".into()).unwrap();
    agent.wait_for_content("seen", "one\ntwo\n").await;
    // On shutdown the child gets SIGTERM, so the exit code is 128 + 15.
    assert_eq!(agent.shut_down().await.unwrap(), RenderExit::Exited(143));

    let outputs = "child_process_stdout = \"@/out\"\nchild_process_stderr = \"@/err\"";
    let prints = "echo $DB_User; echo failed >&2; exit 9";
    let mut agent = Agent::start(&fake, false, &config(prints, outputs));
    assert_eq!(
        (&mut agent.task).await.unwrap().unwrap(),
        RenderExit::Exited(9)
    );
    assert_eq!(agent.file_content("out"), "two\n");
    assert_eq!(agent.file_content("err"), "failed\n");
}

#[tokio::test(start_paused = true)]
async fn deleted_file_is_restored_by_the_next_read() {
    let fake = FakeUpstream::default();
    fake.set_kv("secret/data/a", "one");
    let agent = Agent::start(&fake, false, &template_for("secret/data/a", ""));
    agent.wait_for_content("file", "one").await;
    std::fs::remove_file(agent.dir.path().join("file")).unwrap();
    agent.wait_for_content("file", "one").await;
}
