//! Tests that the number of renderings does not grow with the number of secrets, and that batching
//! them does not let one secret delay another.

use std::cell::Cell;

use tokio::time::{Instant, sleep};

use super::*;
use crate::limits::TEMPLATE_POLL_RENDERINGS_MAX;

const SECRETS: usize = 200;
const HANGS: Duration = Duration::from_secs(86_400);

thread_local! {
    /// How often the renderer on this thread has rendered its due templates.
    pub(in crate::template) static PASSES: Cell<u32> = const { Cell::new(0) };
}

/// Returns an upstream whose secrets arrive one by one, each with the value `a`.
fn many_secrets() -> FakeUpstream {
    let fake = FakeUpstream::default();
    for number in 0..SECRETS {
        let path = format!("secret/data/{number}");
        fake.set_kv(&path, "a");
        fake.delay(&path, Duration::from_millis(1 + number as u64 % 19));
    }
    fake
}

fn read(name: impl std::fmt::Display) -> String {
    format!("{{{{ with secret `secret/data/{name}` }}}}{{{{ .Data.data.value }}}}{{{{ end }}}}")
}

fn template(contents: &str, file: impl std::fmt::Display) -> String {
    format!("template {{\n contents = \"{contents}\"\n destination = \"@/{file}\"\n}}\n")
}

fn one_template() -> String {
    template(&(0..SECRETS).map(read).collect::<String>(), "file")
}

fn separate_templates() -> String {
    (0..SECRETS).map(|n| template(&read(n), n)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_start_takes_few_renderings() {
    for config in [one_template(), separate_templates()] {
        PASSES.set(0);

        let agent = Agent::start(&many_secrets(), true, &config);

        assert_eq!(agent.task.await.unwrap().unwrap(), RenderExit::Rendered);
        assert!(PASSES.get() <= 5, "{} renderings", PASSES.get());
    }
}

#[tokio::test(start_paused = true)]
async fn a_round_of_polls_takes_few_renderings_and_restores_the_file() {
    let content = "a".repeat(SECRETS);
    let agent = Agent::start(&many_secrets(), false, &one_template());
    agent.wait_for_content("file", &content).await;
    std::fs::remove_file(agent.dir.path().join("file")).unwrap();
    PASSES.set(0);

    sleep(Duration::from_secs(400)).await;

    assert_eq!(agent.file_content("file"), content);
    let passes = PASSES.get();
    assert!(
        passes <= TEMPLATE_POLL_RENDERINGS_MAX,
        "{passes} renderings"
    );
}

#[tokio::test(start_paused = true)]
async fn replacing_all_leases_takes_few_renderings() {
    let fake = many_secrets();
    let issue_all = |value: &str| {
        for number in 0..SECRETS {
            let data = json!({"data": {"value": value}});
            let response = json!({"lease_id": value, "lease_duration": 3_600, "data": data});
            fake.set(&format!("secret/data/{number}"), response);
        }
    };

    issue_all("a");
    let agent = Agent::start(&fake, false, &one_template());
    agent.wait_for_content("file", &"a".repeat(SECRETS)).await;
    PASSES.set(0);

    let revoked_at = Instant::now();
    issue_all("b");
    agent.terminations.send("a".into()).unwrap();
    agent.wait_for_content("file", &"b".repeat(SECRETS)).await;

    assert!(revoked_at.elapsed() < Duration::from_secs(5));
    assert!(PASSES.get() <= 5, "{} renderings", PASSES.get());
}

#[tokio::test(start_paused = true)]
async fn a_hanging_read_does_not_delay_a_rotation_in_its_template() {
    let fake = many_secrets();
    fake.set_leased_secret("one", 3_600);
    let user = "{{ (secret `database/creds/app`).Data.username }}";
    let agent = Agent::start(&fake, false, &template(&(read(0) + user), "file"));
    agent.wait_for_content("file", "aone").await;

    // The first poll starts within five minutes.
    fake.delay("secret/data/0", HANGS);
    sleep(Duration::from_secs(301)).await;

    let revoked_at = Instant::now();
    fake.set_leased_secret("two", 3_600);
    agent.terminations.send("one".into()).unwrap();
    agent.wait_for_content("file", "atwo").await;

    assert!(revoked_at.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_hanging_read_does_not_hide_the_failure_of_a_nested_secret() {
    let fake = many_secrets();
    fake.delay("secret/data/0", HANGS);
    let nested = format!(
        "{{{{ if secret `secret/data/1` }}}}{}{{{{ end }}}}",
        read("none")
    );
    let settings = "template_config { exit_on_retry_failure = true }\n".to_owned();
    let started_at = Instant::now();

    let agent = Agent::start(
        &fake,
        true,
        &(settings + &template(&(read(0) + &nested), "file")),
    );

    let error = agent.task.await.unwrap().unwrap_err().to_string();
    assert!(error.contains("secret/data/none"), "{error}");
    assert!(started_at.elapsed() < HANGS);
}

#[tokio::test(start_paused = true)]
async fn a_hanging_read_does_not_delay_each_step_of_a_chain() {
    let fake = many_secrets();
    fake.delay("secret/data/0", HANGS);
    let steps = 20;
    let mut chain = "done".to_owned();
    for step in 0..steps {
        fake.set_kv(&format!("secret/data/step{step}"), "a");
        chain = format!("{{{{ if secret `secret/data/step{step}` }}}}{chain}{{{{ end }}}}");
    }
    let started_at = Instant::now();

    let agent = Agent::start(&fake, false, &(one_template() + &template(&chain, "chain")));
    agent.wait_for_content("chain", "done").await;

    let elapsed = started_at.elapsed();
    assert!(elapsed < Duration::from_secs(1), "{elapsed:?}");
}
