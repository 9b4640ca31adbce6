//! Tests of `pkiCert` and `writeToFile`, against a fake PKI engine.

use std::os::unix::fs::MetadataExt as _;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value as Json, json};
use tenure_client::Secret;
use time::{Duration, OffsetDateTime};
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

use super::certificate::is_issued_by;
use super::config_tests::parse_config;
use super::language::{json::parse_response, pem_encoded};
use super::response::{Validity, to_secret, to_written_secret};
use super::{TemplateError, Upstream, run};
use crate::session::Session;
use crate::testing::unreachable_client;

/// Issues certificates for 100 hours, of which the parameter `age` has passed.
#[derive(Clone)]
struct FakePki {
    ca: Arc<Mutex<CertifiedIssuer<'static, KeyPair>>>,
    /// The status of the list of issuers.
    list_status: Arc<Mutex<StatusCode>>,
    refuses_to_issue: Arc<AtomicBool>,
    issued: Arc<AtomicUsize>,
}

/// Every CA has the same name, as after a careless rotation.
fn new_ca() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

impl FakePki {
    fn ca_pem(&self) -> String {
        self.ca.lock().unwrap().pem()
    }

    fn replace_ca(&self) {
        *self.ca.lock().unwrap() = new_ca();
    }

    fn set_list_status(&self, status: StatusCode) {
        *self.list_status.lock().unwrap() = status;
    }

    fn take_issued(&self) -> usize {
        self.issued.swap(0, Ordering::SeqCst)
    }

    fn read(&self, path: &str) -> Response<Bytes> {
        let (status, data) = match path {
            "/v1/pki/issuers" => (*self.list_status.lock().unwrap(), json!({"keys": ["id"]})),
            "/v1/pki/issuer/id/json" => (StatusCode::OK, json!({"certificate": self.ca_pem()})),
            _ => (StatusCode::OK, json!({"type": "pki", "path": "pki/"})),
        };

        let body = json!({"data": data}).to_string().into();
        Response::builder().status(status).body(body).unwrap()
    }
}

impl Upstream for FakePki {
    async fn execute(&self, request: Request<Bytes>) -> Response<Bytes> {
        if request.method() == Method::GET {
            return self.read(request.uri().path());
        }

        if self.refuses_to_issue.load(Ordering::SeqCst) {
            let refusal = Response::builder().status(StatusCode::BAD_REQUEST);
            return refusal.body(Bytes::new()).unwrap();
        }

        let fields: Json = serde_json::from_slice(request.body()).unwrap();
        let name = fields["common_name"].as_str().unwrap();
        let others = fields["alt_names"].as_str().into_iter();
        let names: Vec<_> = others
            .chain([name])
            .map(|name| name.replace("bücher", "xn--bcher-kva"))
            .collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        let age = fields["age"].as_str().map_or(0, |age| age.parse().unwrap());
        let now = OffsetDateTime::UNIX_EPOCH + SystemTime::UNIX_EPOCH.elapsed().unwrap();
        params.not_before = now - Duration::hours(age);
        params.not_after = params.not_before + Duration::hours(100);
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().unwrap();
        let ca = self.ca.lock().unwrap();
        let data = json!({
            "certificate": params.signed_by(&key, &ca).unwrap().pem().trim(),
            "private_key": key.serialize_pem().trim(),
            "issuing_ca": ca.pem().trim(),
            "ca_chain": [ca.pem().trim()],
        });
        self.issued.fetch_add(1, Ordering::SeqCst);
        Response::new(json!({"data": data}).to_string().into())
    }
}

struct Machine {
    dir: tempfile::TempDir,
    pki: FakePki,
}

impl Machine {
    fn new() -> Self {
        let pki = FakePki {
            ca: Arc::new(Mutex::new(new_ca())),
            list_status: Arc::new(Mutex::new(StatusCode::OK)),
            refuses_to_issue: Arc::default(),
            issued: Arc::default(),
        };
        let dir = tempfile::tempdir().unwrap();
        Self { dir, pki }
    }

    /// Runs an agent until it has rendered `template` to `out`, and returns how many certificates
    /// it obtained. `@` stands for the test's directory.
    async fn render(&self, template: &str) -> Result<usize, TemplateError> {
        self.run(template, r#"command = "echo >> @/runs""#, true)
            .await?;
        Ok(self.pki.take_issued())
    }

    async fn run(&self, template: &str, setting: &str, exits: bool) -> Result<(), TemplateError> {
        let config = format!(
            r#"template_config {{ exit_on_retry_failure = true }}
            template {{
              contents     = {template:?}
              destination  = "@/out"
              sandbox_path = "@"
              {setting}
            }}"#
        );
        let config = parse_config(&config.replace('@', self.dir.path().to_str().unwrap())).unwrap();
        let session = Session {
            secrets_namespace: String::new(),
            client: unreachable_client(),
            token: Secret::new("token"),
            accessor: String::new(),
            is_use_limited: false,
            initial_ttl: None,
        };
        let (_session, sessions) = watch::channel(Some(Arc::new(session)));
        let (config, terminations) = (watch::channel(config).1, broadcast::channel(1).1);
        let stop = CancellationToken::new();
        run(
            config,
            self.pki.clone(),
            sessions,
            terminations,
            exits,
            stop,
        )
        .await?;
        Ok(())
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(file)).unwrap()
    }
}

fn bundle(parameters: &str) -> String {
    format!(
        r#"{{{{ with pkiCert "pki/issue/app" {parameters} }}}}
        {{{{ .Cert }}}}{{{{ .Data.Key }}}}{{{{ range .CAChain }}}}{{{{ . }}}}{{{{ end }}}}{{{{ end }}}}"#
    )
}

#[tokio::test]
async fn a_restart_reuses_the_certificate_unless_it_is_due_or_has_other_names() {
    let machine = Machine::new();
    let both = bundle(r#""common_name=a.test""#) + &bundle(r#""common_name=b.test""#);
    assert_eq!(machine.render(&both).await.unwrap(), 2);
    let first = machine.read("out");
    assert_eq!(first.matches("-----BEGIN").count(), 6);
    assert_eq!(machine.render(&both).await.unwrap(), 0);
    assert_eq!(
        (machine.read("out"), machine.read("runs")),
        (first, "\n".to_owned())
    );
    for (parameters, issued) in [
        (r#""common_name=a.test" "alt_names=c.test""#, 1),
        (r#""common_name=a.test" "alt_names=C.test""#, 0),
        (r#""common_name=a.test" "age=89""#, 1),
        (r#""common_name=a.test""#, 0),
        (r#""common_name=d.test" "age=91""#, 1),
        (r#""common_name=d.test""#, 1),
        (r#""common_name=bücher.test" "alt_names=a.bücher.test""#, 1),
        (r#""common_name=bücher.test" "alt_names=a.bücher.test""#, 0),
    ] {
        assert_eq!(
            machine.render(&bundle(parameters)).await.unwrap(),
            issued,
            "{parameters}"
        );
    }
}

#[tokio::test]
async fn a_restart_replaces_a_certificate_whose_issuer_is_known_to_be_deleted() {
    let machine = Machine::new();
    let template = bundle(r#""common_name=a.test""#);
    assert_eq!(machine.render(&template).await.unwrap(), 1);
    machine.pki.replace_ca();

    for (status, issued) in [
        (StatusCode::SERVICE_UNAVAILABLE, 0),
        (StatusCode::NOT_FOUND, 0),
        (StatusCode::OK, 1),
        (StatusCode::OK, 0),
    ] {
        machine.pki.set_list_status(status);
        assert_eq!(machine.render(&template).await.unwrap(), issued, "{status}");
    }
}

/// Otherwise every check would replace the certificates of such a CA.
#[tokio::test]
async fn an_unreadable_ca_may_be_the_issuer() {
    let machine = Machine::new();
    let template = r#"{{ (pkiCert "pki/issue/app" "common_name=a.test").Cert }}"#;
    machine.render(template).await.unwrap();
    let certificate = pem_encoded(&machine.read("out"), "", &[]);

    let response = json!({"data": {"certificate": "unreadable"}}).to_string();
    let issuer = parse_response(response.as_bytes()).unwrap();

    assert_eq!(is_issued_by(&certificate, &issuer), None);
}

#[tokio::test(start_paused = true)]
async fn a_running_agent_replaces_a_certificate_when_its_issuer_is_deleted_or_it_is_due() {
    let machine = Machine::new();
    let pki = &machine.pki;
    let template = bundle(r#""common_name=a.test" "age=80""#);
    let issued_within = async |minutes: u64| {
        tokio::time::sleep(std::time::Duration::from_secs(minutes * 60)).await;
        pki.take_issued()
    };

    let steps = async {
        assert_eq!(issued_within(20).await, 1);

        pki.set_list_status(StatusCode::SERVICE_UNAVAILABLE);
        pki.replace_ca();
        assert_eq!(issued_within(20).await, 0);

        // The agent does not exit, although `exit_on_retry_failure` is set.
        pki.set_list_status(StatusCode::OK);
        pki.refuses_to_issue.store(true, Ordering::SeqCst);
        assert_eq!(issued_within(120).await, 0);

        pki.refuses_to_issue.store(false, Ordering::SeqCst);
        assert_eq!(issued_within(6).await, 1);
        assert!(machine.read("out").contains(&pki.ca_pem()));

        // It is due after nine to ten hours, however often it is checked.
        assert_eq!(issued_within(530).await, 0);
        assert_eq!(issued_within(75).await, 1);
    };

    tokio::select! {
        () = steps => {}
        result = machine.run(&template, "", false) => panic!("the agent exited: {result:?}"),
    }
}

#[tokio::test]
async fn a_restart_finds_the_key_in_the_files_of_write_to_file() {
    let machine = Machine::new();
    let template = r#"{{ with pkiCert "pki/issue/app" "common_name=a.test" }}
        {{- .Key | writeToFile "@/tls/key" "" "" "0600" }}
        {{- .Cert | writeToFile "@/tls/chain" "" "" "0644" }}
        {{- .CA | writeToFile "@/tls/chain" "" "" "0644" "append,newline" }}{{ end }}"#;
    let files = || (machine.read("tls/key"), machine.read("tls/chain"));
    assert_eq!(machine.render(template).await.unwrap(), 1);
    let (first, key_file) = (files(), machine.dir.path().join("tls/key"));
    assert!(first.1.ends_with(&format!("{}\n", machine.pki.ca_pem())));
    assert_eq!(key_file.metadata().unwrap().mode() & 0o777, 0o600);
    assert_eq!(machine.render(template).await.unwrap(), 0);
    assert_eq!(files(), first);

    // A crash between two files leaves a key that does not match.
    std::fs::write(&key_file, KeyPair::generate().unwrap().serialize_pem()).unwrap();
    assert_eq!(machine.render(template).await.unwrap(), 1);
    std::fs::remove_file(&key_file).unwrap();
    assert_eq!(machine.render(template).await.unwrap(), 1);
    assert_eq!(
        machine.read("runs"),
        "\n\n\n",
        "the command follows the extra files"
    );
}

#[tokio::test]
async fn a_failed_rendering_writes_no_file() {
    let machine = Machine::new();
    for (arguments, problem) in [
        (r#""@/b" "" "" "rw""#, "octal"),
        (r#""@/b" "" "" "0600" "apend""#, "flags"),
        (r#""@/../b" "" "" "0600""#, "sandbox_path"),
        (r#""@/new/../../b" "" "" "0600""#, "sandbox_path"),
        (r#""@/out" "" "" "0600""#, "destination"),
    ] {
        let template = format!(
            r#"{{{{ "x" | writeToFile "@/a" "" "" "0600" }}}}{{{{ "x" | writeToFile {arguments} }}}}"#
        );
        let error = machine.render(&template).await.unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
        assert_eq!(machine.dir.path().read_dir().unwrap().count(), 0);
    }
}

#[test]
fn an_issued_certificate_expires_but_a_stored_one_is_polled() {
    let hour = std::time::Duration::from_secs(3_600);
    let expiration = (SystemTime::UNIX_EPOCH.elapsed().unwrap() + 2 * hour).as_secs();
    let data = json!({"certificate": "a", "issuing_ca": "b", "expiration": expiration});
    let response = parse_response(json!({"data": data}).to_string().as_bytes()).unwrap();
    let issued = to_written_secret(&response).validity;
    assert!(matches!(issued, Validity::Leased(ttl) if (hour..=2 * hour).contains(&ttl)));
    assert!(matches!(
        to_secret(&response).validity,
        Validity::Static(None)
    ));
}
