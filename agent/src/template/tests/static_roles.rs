//! Tests of templates that read a static database role, whose user can change with its password.

use tokio::time::{Instant, sleep};

use super::*;

const ROLE: &str = "database/static-creds/app";
const POLLING: &str = "template_config { static_secret_render_interval = \"1s\" }\n";

impl FakeUpstream {
    /// Serves the role with this user, a password that is named after it, and the fields in `data`.
    fn set_static_role(&self, user: &str, mut data: Json) {
        data["username"] = json!(user);
        data["password"] = json!(format!("{user}-pw"));
        data["last_vault_rotation"] = json!("2026-01-01T00:00:00Z");

        self.set(ROLE, json!({ "data": data }));
    }

    fn count_role_reads(&self) -> usize {
        let hits = self.hits.lock().unwrap();
        hits.iter().filter(|path| path.ends_with(ROLE)).count()
    }
}

/// Returns a template that renders one field of `path` to the file with the field's name.
fn field_template(path: &str, field: &str, more: &str) -> String {
    let contents = format!("{{{{ (secret `{path}`).Data.{field} }}}}");
    format!("template {{\n contents = \"{contents}\"\n destination = \"@/{field}\"\n {more}\n}}\n")
}

#[tokio::test(start_paused = true)]
async fn spellings_of_a_role_share_one_read() {
    let fake = FakeUpstream::default();
    fake.set_static_role("blue", json!({"ttl": 3_600}));
    let user = field_template(ROLE, "username", "");
    let password = field_template("/database//./static-creds/app/", "password", "");

    let agent = Agent::start(&fake, false, &(user + &password));
    agent.wait_for_content("username", "blue").await;
    agent.wait_for_content("password", "blue-pw").await;

    assert_eq!(fake.count_role_reads(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_longer_wait_does_not_separate_the_password_from_its_user() {
    let fake = FakeUpstream::default();
    fake.set_static_role("blue", json!({"ttl": 3_600}));
    let user = field_template(ROLE, "username", "wait = \"10s\"");
    let password = field_template(ROLE, "password", "wait = \"10m\"");
    let agent = Agent::start(&fake, false, &[POLLING, &password, &user].concat());
    agent.wait_for_content("password", "blue-pw").await;

    let rotated_at = Instant::now();
    fake.set_static_role("green", json!({"ttl": 3_600}));
    agent.wait_for_content("username", "green").await;

    assert_eq!(agent.file_content("password"), "green-pw");
    assert!(rotated_at.elapsed() >= Duration::from_secs(10));
}

#[tokio::test]
async fn the_child_process_gets_the_user_and_the_password_together() {
    // The supervisor's signal handlers stay installed, and would make the other tests ignore Ctrl-C.
    if passed_in_own_process(
        "template::tests::static_roles::the_child_process_gets_the_user_and_the_password_together",
    ) {
        return;
    }

    let fake = FakeUpstream::default();
    fake.set_static_role("blue", json!({}));
    fake.set_kv("secret/data/blue", "db1");
    let config = r#"
        env_template "DB_USER" {
          contents = "{{ (secret `database/static-creds/app`).Data.username }}"
        }
        env_template "DB_LOGIN" {
          contents = <<EOT
{{- with secret `database/static-creds/app` -}}
{{ .Data.password }} {{ with secret (print `secret/data/` .Data.username) }}{{ .Data.data.value }}{{ end }}
{{- end -}}
EOT
        }
        exec { command = ["sh", "-c", "echo $DB_USER $DB_LOGIN >> @/seen; exec sleep 600"] }"#;
    let agent = Agent::start(&fake, false, &[POLLING, config].concat());
    agent.wait_for_content("seen", "blue blue-pw db1\n").await;

    // The variable with the password cannot be rendered until the new user's kv secret exists.
    fake.set_static_role("green", json!({}));
    fake.wait_for_misses("secret/data/green", 3).await;
    assert_eq!(agent.file_content("seen"), "blue blue-pw db1\n");

    fake.set_kv("secret/data/green", "db2");
    let both = "blue blue-pw db1\ngreen green-pw db2\n";
    agent.wait_for_content("seen", both).await;
    agent.shut_down().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_role_is_never_polled_busily() {
    let schedule =
        json!({"rotation_schedule": "0 3 * * *", "rotation_window": 3_600, "ttl": 9_000});
    let overdue = json!({"rotation_period": 60, "ttl": 0});

    for (data, reads_max) in [(json!({}), 3), (schedule, 3), (overdue, 100)] {
        let fake = FakeUpstream::default();
        fake.set_static_role("blue", data.clone());
        let agent = Agent::start(&fake, false, &field_template(ROLE, "password", ""));
        agent.wait_for_content("password", "blue-pw").await;

        sleep(Duration::from_secs(600)).await;
        let reads = fake.count_role_reads();
        assert!(reads <= reads_max, "{data}: {reads} reads");

        // A corrected password can have the same time of rotation.
        fake.set_static_role("green", data);
        agent.wait_for_content("password", "green-pw").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_rotation_does_not_delay_the_polls_for_the_next_one() {
    let fake = FakeUpstream::default();
    fake.set_static_role("blue", json!({"ttl": 0}));
    let agent = Agent::start(&fake, false, &field_template(ROLE, "username", ""));
    sleep(Duration::from_secs(600)).await;

    fake.set_static_role("green", json!({"ttl": 0}));
    agent.wait_for_content("username", "green").await;

    let rotated_at = Instant::now();
    fake.set_static_role("blue", json!({"ttl": 3_600}));
    agent.wait_for_content("username", "blue").await;

    assert!(rotated_at.elapsed() < Duration::from_secs(2));
}
