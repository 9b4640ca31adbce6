//! Tests of templates against a fake upstream: what is fetched, written and run, and when.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use serde_json::{Value as Json, json};
use tenure_client::{Client, Secret};
use tenure_core::hcl;
use tenure_edge::config::{ConfigError, Section, keys as edge_keys};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::config::{Settings, TemplateConfig};
use super::language::Query;
use super::store::Store;
use super::{Ended, TemplateError, Upstream, run};
use crate::session::Session;

/// A fake upstream that maps paths to responses.
#[derive(Clone, Default)]
struct Fake(Arc<Mutex<BTreeMap<String, Json>>>);

impl Fake {
    fn set(&self, path: &str, answer: Json) {
        let path = format!("/v1/{path}");
        self.0.lock().unwrap().insert(path, answer);
    }

    fn kv(&self, path: &str, value: &str) {
        self.set(path, json!({"data": {"data": {"value": value}}}));
    }

    fn lease(&self, id: &str, seconds: u64) {
        let answer = json!({"lease_id": id, "lease_duration": seconds, "renewable": true, "data": {"username": id}});
        self.set("database/creds/app", answer);
    }
}

impl Upstream for Fake {
    async fn answer(&self, request: Request<Bytes>) -> Response<Bytes> {
        let found = self.0.lock().unwrap().get(request.uri().path()).cloned();
        let status = if found.is_some() { 200 } else { 404 };
        let body = Bytes::from(found.unwrap_or_default().to_string());
        Response::builder().status(status).body(body).unwrap()
    }
}

struct Agent {
    folder: tempfile::TempDir,
    fake: Fake,
    leases: broadcast::Sender<Arc<str>>,
    stop: CancellationToken,
    task: JoinHandle<Result<Ended, TemplateError>>,
}

const TOP: edge_keys::Table = edge_keys::Table {
    stanza: "",
    about: "",
    keys: &[
        edge_keys::key("template", edge_keys::Takes::Stanza, edge_keys::none, ""),
        edge_keys::key(
            "template_config",
            edge_keys::Takes::Stanza,
            edge_keys::none,
            "",
        ),
        edge_keys::key(
            "env_template",
            edge_keys::Takes::Stanza,
            edge_keys::none,
            "",
        ),
        edge_keys::key("exec", edge_keys::Takes::Stanza, edge_keys::none, ""),
    ],
    foreign: &[],
};

fn read(text: &str) -> Result<TemplateConfig, ConfigError> {
    let document = hcl::read(text).unwrap();
    let mut top = Section::top(Arc::from(Path::new("agent.hcl")), document, &TOP);
    let (mut config, mut warnings) = (TemplateConfig::default(), Vec::new());
    config.read(&mut top, &mut warnings)?;
    top.finish(&mut warnings)?;
    config.check()?;
    Ok(config)
}

impl Agent {
    /// Starts the renderer. `@` in `config` stands for the test's directory.
    fn start(fake: &Fake, once: bool, config: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = read(&config.replace('@', folder.path().to_str().unwrap())).unwrap();
        let client = Client::builder()
            .address("http://127.0.0.1:1")
            .build()
            .unwrap();
        let session = Session {
            client,
            token: Secret::new("token"),
            accessor: "accessor".to_owned(),
        };
        let (session, sessions) = watch::channel(Some(Arc::new(session)));
        let (leases, ended) = broadcast::channel(10);
        let stop = CancellationToken::new();
        let (upstream, stopped) = (fake.clone(), stop.clone());
        let task = tokio::spawn(async move {
            let _session = session;
            run(
                watch::channel(config).1,
                upstream,
                sessions,
                ended,
                once,
                stopped,
            )
            .await
        });
        let fake = fake.clone();
        Self {
            folder,
            fake,
            leases,
            stop,
            task,
        }
    }

    fn text(&self, file: &str) -> String {
        std::fs::read_to_string(self.folder.path().join(file)).unwrap_or_default()
    }

    async fn becomes(&self, file: &str, wanted: &str) {
        for _ in 0..60_000 {
            if self.text(file) == wanted {
                return;
            }
            assert!(!self.task.is_finished(), "the renderer exited");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("{file} is {:?}, not {wanted:?}", self.text(file));
    }

    async fn ends(self) -> Result<Ended, TemplateError> {
        self.stop.cancel();
        self.task.await.unwrap()
    }
}

#[tokio::test]
async fn a_file_follows_its_secret_and_one_command_is_for_all() {
    let fake = Fake::default();
    fake.kv("secret/data/a", "one");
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
    agent.becomes("first", "one").await;
    agent.becomes("second", "2 one").await;
    agent.becomes("runs", "x\n").await;
    assert!(!agent.folder.path().join("late").exists());
    agent.fake.kv("secret/data/late", "there");
    agent.becomes("late", "there").await;

    agent.fake.kv("secret/data/a", "two");
    agent.becomes("first", "two").await;
    agent.becomes("runs", "x\nx\n").await;
    // Deleting a secret leaves the file unchanged.
    agent.fake.0.lock().unwrap().clear();
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert_eq!(agent.text("first"), "two");
    assert_eq!(agent.text("runs"), "x\nx\n");
    assert_eq!(agent.ends().await.unwrap(), Ended::Stopped);
}

/// Uses paused time, which advances whenever all tasks are idle.
#[tokio::test(start_paused = true)]
async fn a_lease_that_ends_makes_a_new_file() {
    let fake = Fake::default();
    fake.lease("one", 3_600);
    let agent = Agent::start(
        &fake,
        false,
        r#"template {
          contents = "{{ with secret \"database/creds/app\" }}{{ .Data.username }}{{ end }}"
          destination = "@/file"
        }"#,
    );
    agent.becomes("file", "one").await;
    agent.fake.lease("two", 3_600);
    let before = tokio::time::Instant::now();
    agent.leases.send("another".into()).unwrap();
    agent.leases.send("one".into()).unwrap();
    agent.becomes("file", "two").await;
    // The refetch is prompt but rate-limited, in case leases are revoked as soon as they are
    // issued.
    let passed = before.elapsed();
    assert!((1..5).contains(&passed.as_secs()), "{passed:?}");
    // Without an event, the secret is read again before its lease expires.
    agent.fake.lease("three", 3_600);
    agent.becomes("file", "three").await;
    let passed = before.elapsed().as_secs();
    assert!((2_900..3_250).contains(&passed), "{passed}");
    agent.ends().await.unwrap();
}

fn value_of(path: &str, more: &str) -> String {
    let contents =
        format!("{{{{ with secret \\\"{path}\\\" }}}}{{{{ .Data.data.value }}}}{{{{ end }}}}");
    format!("template {{\n contents = \"{contents}\"\n destination = \"@/file\"\n {more}\n}}\n")
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_ends_before_its_answer_is_read_is_asked_for_again() {
    let fake = Fake::default();
    fake.lease("one", 3_600);
    for (ended, is_soon) in [("one", true), ("another", false)] {
        let (mut store, now) = (
            Store::new(fake.clone(), Settings::default()),
            tokio::time::Instant::now(),
        );
        store.want(&[Query::Read("database/creds/app".into())].into(), now);
        store.start(now);
        store.lease_ended(&ended.into(), now);
        store.news().await;
        let wait = store.start(now).unwrap() - now;
        assert_eq!(wait.as_secs() < 5, is_soon, "{ended}: {wait:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_that_could_not_be_written_is_tried_again() {
    let fake = Fake::default();
    fake.kv("secret/data/a", "one");
    let blocked = value_of("secret/data/a", "create_dest_dirs = false").replace("@/", "@/late/");
    let agent = Agent::start(&fake, false, &(blocked + &value_of("secret/data/a", "")));
    // Files are written in order, so the first one has failed by now.
    agent.becomes("file", "one").await;
    std::fs::create_dir(agent.folder.path().join("late")).unwrap();
    agent.becomes("late/file", "one").await;
}

#[tokio::test]
async fn an_agent_may_end_once_all_is_written() {
    let fake = Fake::default();
    fake.kv("secret/data/a", "one");
    let copies = value_of("secret/data/a", "command = \"cp @/file @/copy\"");
    let agent = Agent::start(&fake, true, &copies);
    let folder = agent.folder;
    assert_eq!(agent.task.await.unwrap().unwrap(), Ended::Rendered);
    assert_eq!(std::fs::read(folder.path().join("copy")).unwrap(), b"one");

    let fails = value_of("secret/data/a", "command = \"exit 4\"");
    let failing = Agent::start(&fake, true, &fails);
    let error = failing.task.await.unwrap().unwrap_err().to_string();
    assert!(error.contains("exit status: 4"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_agent_may_end_when_a_secret_is_not_to_be_had() {
    let settings = "template_config { exit_on_retry_failure = true }\n";
    let missing = value_of("secret/data/none", "");
    let fake = Fake::default();
    let agent = Agent::start(&fake, true, &format!("{settings}{missing}"));
    let error = agent.task.await.unwrap().unwrap_err().to_string();
    assert!(
        error.contains("secret/data/none") && error.contains("12 attempts"),
        "{error}"
    );
    let lenient = value_of("secret/data/none", "error_fatal = false");
    let agent = Agent::start(&fake, true, &format!("{settings}{lenient}"));
    tokio::time::sleep(Duration::from_secs(3_000)).await;
    assert_eq!(agent.ends().await.unwrap(), Ended::Stopped);
}

#[tokio::test]
async fn a_program_gets_secrets_as_variables() {
    let fake = Fake::default();
    fake.lease("one", 3_600);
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
    agent.becomes("seen", "one\n").await;
    fake.lease("two", 3_600);
    agent.leases.send("one".into()).unwrap();
    agent.becomes("seen", "one\ntwo\n").await;
    // On shutdown the child gets SIGTERM, so the exit code is 128 + 15.
    assert_eq!(agent.ends().await.unwrap(), Ended::Exited(143));

    let agent = Agent::start(&fake, false, &config("exit 9", ""));
    assert_eq!(agent.task.await.unwrap().unwrap(), Ended::Exited(9));
}

#[test]
fn stanzas_say_what_is_wrong_with_them() {
    let file = "contents = \"a\"\n destination = \"/a\"\n";
    for (text, wanted) in [
        (
            "template { destination = \"/a\" }".to_owned(),
            "source: is required unless contents is set",
        ),
        (
            "template { contents = \"a\" }".to_owned(),
            "destination: is required",
        ),
        (
            format!("template {{ {file} source = \"b\" }}"),
            "cannot be combined with contents",
        ),
        (
            format!("template {{ {file} perms = \"rw\" }}"),
            "perms: \"rw\" is not a valid file mode",
        ),
        (
            format!("template {{ {file} command = [] }}"),
            "command: must not be empty",
        ),
        (
            format!("template {{ {file} wait {{ min = \"5s\"\n max = \"1s\" }} }}"),
            "max: must not be less than min",
        ),
        (
            format!("template {{ {file} nope = 1 }}"),
            "nope: unknown key",
        ),
        (
            "env_template { contents = \"a\" }".to_owned(),
            "env_template: requires a type",
        ),
        (
            "env_template \"A\" { contents = \"a\" }".to_owned(),
            "is required when env_template is set",
        ),
        (
            "exec { command = [\"a\"]\n restart_stop_signal = \"SIGNOPE\" }".to_owned(),
            "is not a supported stop signal",
        ),
        ("exec { command = [\"a\"] }".to_owned(), "env_template"),
        ("exec { command = \"a\" }".to_owned(), "must be a list"),
        (
            "template_config { lease_renewal_threshold = 2 }".to_owned(),
            "between 0 and 1",
        ),
    ] {
        let error = read(&text).unwrap_err().to_string();
        assert!(error.contains(wanted), "{text}: {error}");
    }
    let json = r#"{"template": [{"contents": "a", "destination": "/a", "perms": "0640", "command": ["a", "b"]}],
      "template_config": {"static_secret_render_interval": "1m"}, "exec": {"command": ["a"]},
      "env_template": [{"Mixed_Case": {"contents": "b"}}]}"#;
    let config = read(json).unwrap();
    assert_eq!(
        config.files.first().and_then(|file| file.file.mode),
        Some(0o640)
    );
    assert_eq!(config.settings.interval, Duration::from_secs(60));
    assert_eq!(config.variables.first().unwrap().0, "Mixed_Case");
}
