//! No secret or name appears on disk or in logs. The test sends canary strings in every field, then
//! searches everything that the nodes wrote for their raw, base64 and hex forms.

use std::fs;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use tenure_client::Secret;
use tenure_client::proto::{
    CreateTokenRequest, GrantLeaseRequest, MountRequest, RekeyTarget, StartRekeyRequest,
    WriteRequest,
};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};

use crate::http_client::Http;
use crate::{TestResult, create_token, run, start, token_request};

/// Catches leaks such as a forwarded token or a request URI in a TRACE log line. The test also
/// writes canaries to a file on purpose, to check that the scanner finds them.
#[test]
#[ignore = "system: elections"]
fn no_name_and_no_secret_on_disk_or_in_logs() {
    run(async |scenario| {
        let options = ServerOptions {
            log_level: "trace".to_owned(),
            ..ServerOptions::new(3)?.with_elections()
        };
        let mut cluster = start(scenario, options).await?;
        let mut canaries = exercise_all_fields(&mut cluster).await?;
        exercise_key_operations(&mut cluster, &mut canaries).await?;
        let keys = cluster.keys()?.clone();
        canaries.push(("the root token", keys.root.expose().as_bytes().to_vec()));
        for share in keys.shares {
            canaries.push(("a share", share));
        }
        check_scanner_finds_canaries(scenario)?;
        ensure_not_leaked(&mut cluster, scenario, &canaries)
    });
}

/// Stops the nodes and checks that no canary appears in their data or logs.
pub fn ensure_not_leaked(
    cluster: &mut ServerCluster,
    scenario: &Scenario,
    canaries: &[(&'static str, Vec<u8>)],
) -> TestResult {
    // A clean shutdown flushes everything to disk.
    for node in &mut cluster.nodes {
        node.process()?.terminate();
    }
    for node in &mut cluster.nodes {
        let exit = node.process()?.wait_exit(std::time::Duration::from_secs(30))?;
        ensure!(exit.success(), "{} exited with {exit}", node.name);
    }
    let mut files = Vec::new();
    for node in &cluster.nodes {
        list_files(&node.data, &mut files)?;
    }
    let data_file_count = files.len();
    ensure!(data_file_count > 10, "only {data_file_count} data files: the scan proves nothing");
    list_files(&scenario.logs(), &mut files)?;
    let searched = Canaries::new(canaries);
    let mut bytes = 0;
    for file in &files {
        bytes += searched.scan(file)?;
    }
    scenario.log(format!("{} canaries, {} files, {bytes} bytes", canaries.len(), files.len()));
    ensure!(bytes > 100_000, "only {bytes} bytes: the scan proves nothing");
    Ok(())
}

/// Sends canaries in lease fields.
async fn exercise_leases(cluster: &ServerCluster, index: usize) -> TestResult {
    let root = cluster.root_at(index)?;
    let name = |label: &str| format!("QZJXKlease{label}{index}VWPTGH");
    let path = format!("{}/{}", name("a"), name("b"));
    let request = GrantLeaseRequest {
        path: path.clone(),
        payload: name("payload").into_bytes(),
        request_id: name("request"),
        ..GrantLeaseRequest::default()
    };
    let granted = root.grant_lease(request).await?;
    let other_node = cluster.root_at((index + 1) % 3)?;
    let found = other_node.lookup_lease(&granted.lease_id).await;
    let payload = found?.payload;
    ensure!(payload == Some(name("payload").into_bytes()), "the payload read back differs");
    let listed = other_node.list_leases(&path, 0, "").await?;
    ensure!(listed.leases.len() == 1, "{} leases", listed.leases.len());
    other_node.renew_lease(&granted.lease_id, None).await?;
    let unknown = format!("{path}/{}", "a".repeat(24));
    ensure!(root.lookup_lease(&unknown).await.is_err(), "an unknown lease was returned");
    Ok(root.revoke_prefix(&path).await?)
}

/// Sends canaries in the path, query, headers and body of valid and invalid HTTP requests.
async fn exercise_http(cluster: &ServerCluster, index: usize) -> TestResult {
    let name = |label: &str| format!("QZJXKhttp{label}{index}VWPTGH");
    let root = cluster.root();
    let mut http = Http::connect(cluster, index, root.expose()).await?;
    let grant = format!("sys/leases/grant/{}", name("path"));
    let granted = http.request("PUT", &grant, "").await?.must_be(200)?;
    let renew = format!("sys/leases/renew/{}", granted.text("/lease_id")?);
    http.request("PUT", &renew, "").await?.must_be(200)?;
    let body = format!(
        r#"{{"id":"{}","meta":{{"{}":"{}"}},"{}":0}}"#,
        name("id"),
        name("key"),
        name("value"),
        name("unknown")
    );
    let created = http.request("POST", "auth/token/create", &body).await?;
    created.must_be(200)?;
    let query = format!("auth/token/lookup?token={}&{}=1", name("id"), name("query"));
    http.request("GET", &query, "").await?.must_be(200)?;
    for (method, path, body, status) in [
        ("POST", "auth/token/create".to_owned(), body.replace(":0}", ":1}"), 400),
        ("GET", name("mount"), String::new(), 404),
        ("GET", format!("a/../{}", name("dots")), String::new(), 400),
        ("POST", "auth/token/create".to_owned(), format!(r#"{{"ttl":"{}""#, name("broken")), 400),
        ("POST", "auth/token/create".to_owned(), format!(r#"{{"ttl":"{}"}}"#, name("ttl")), 400),
        ("POST", "sys/unseal".to_owned(), format!(r#"{{"key":"{}"}}"#, name("share")), 400),
    ] {
        http.request(method, &path, &body).await?.must_be(status)?;
    }
    let headers =
        format!("x-vault-token: {}\r\nx-vault-namespace: {}\r\n", name("token"), name("namespace"));
    let target = "/v1/auth/token/lookup-self";
    http.send("GET", target, &headers, "").await?.must_be(403)?;
    let wrong = name("wrong");
    http.with_token(&wrong).request("GET", "auth/token/lookup-self", "").await?.must_be(403)?;
    Ok(())
}

/// Sends canaries to mounts, both kv versions and the cubbyhole.
async fn exercise_secrets(cluster: &ServerCluster, index: usize) -> TestResult {
    let root = cluster.root_at(index)?;
    let other_node = cluster.root_at((index + 1) % 3)?;
    let name = |label: &str| format!("QZJXKsecret{label}{index}VWPTGH");
    let data = format!(r#"{{"{}":"{}"}}"#, name("key"), name("value"));
    let versioned = format!(r#"{{"data":{data},"{}":0}}"#, name("unknown"));
    for kind in ["kv-v1", "kv-v2"] {
        let mount = name(kind);
        root.mount(MountRequest {
            path: mount.clone(),
            r#type: kind.to_owned(),
            description: name("description"),
            ..MountRequest::default()
        })
        .await?;
        let (part, body) = match kind {
            "kv-v1" => (String::new(), data.clone()),
            _ => ("/data".to_owned(), versioned.clone()),
        };
        let path = format!("{mount}{part}/{}/{}", name("folder"), name("name"));
        let write = |path: &str, body: &str| WriteRequest {
            path: path.to_owned(),
            data: body.as_bytes().to_vec(),
            request_id: format!("{}{kind}", name("request")),
        };
        root.write(write(&path, &body)).await?;
        let read = other_node.read(&path, b"").await?;
        let has_value = String::from_utf8_lossy(&read.data).contains(&name("value"));
        ensure!(has_value, "the secret read back differs");
        // Invalid input must not be logged either.
        let broken = format!("{body}{}", name("broken"));
        let wrong = root.write(write(&format!("{path}x"), &broken)).await;
        let unknown = root.read(&name("nomount"), b"").await;
        ensure!(wrong.is_err() && unknown.is_err(), "invalid input was accepted");
    }
    let cubbyhole_write = WriteRequest {
        path: format!("cubbyhole/{}", name("cubbyhole")),
        data: data.into_bytes(),
        ..WriteRequest::default()
    };
    root.write(cubbyhole_write).await?;
    Ok(())
}

/// Exercises generate-root and rekey. The canaries are valid and wrong shares, the root key, the
/// one-time password, and the root token in encoded and plain form.
async fn exercise_key_operations(
    cluster: &mut ServerCluster,
    canaries: &mut Vec<(&'static str, Vec<u8>)>,
) -> TestResult {
    let standby = cluster.standby().await?;
    let root = cluster.root_at(standby)?;
    let keys = cluster.keys()?.clone();
    root.rotate().await?;

    let otp = "QZJXKotp01234567890123VWPTGH";
    let started = root.start_generate_root(otp).await?;
    let nonce = started.status.ok_or("no status")?.nonce;
    let mut wrong = keys.shares[0].clone();
    wrong[1] ^= 0x55;
    let rejected = root.update_generate_root(&nonce, &wrong).await;
    ensure!(rejected.is_err(), "a wrong share was accepted");
    let mut encoded = String::new();
    for share in keys.quorum() {
        let submitted = root.update_generate_root(&nonce, share).await;
        encoded = submitted?.encoded_token;
    }
    let token = STANDARD_NO_PAD.decode(&encoded)?;
    let token = token.iter().zip(otp.bytes()).map(|(a, b)| a ^ b).collect();
    canaries.push(("an encoded root token", encoded.into_bytes()));
    canaries.push(("a generated root token", token));
    canaries.push(("a wrong share", wrong));

    // With a single share, the share is the root key itself.
    let request = StartRekeyRequest {
        shares: 1,
        threshold: 1,
        require_verification: true,
        ..StartRekeyRequest::default()
    };
    let target = RekeyTarget::Root;
    let nonce = root.start_rekey(request).await?.nonce;
    let mut last_update = None;
    for share in keys.quorum() {
        last_update = Some(root.update_rekey(target, &nonce, share).await?);
    }
    let last_update = last_update.ok_or("the rekey returned no response")?;
    let nonce = last_update.status.ok_or("no status")?.verification_nonce;
    let share = last_update.shares.first().ok_or("no share")?;
    let verified = root.verify_rekey(target, &nonce, share).await;
    ensure!(verified?.complete, "verification did not complete");
    canaries.push(("the root key", share.clone()));
    Ok(())
}

/// Sends valid and invalid canaries in every string field through every node, and returns them.
async fn exercise_all_fields(
    cluster: &mut ServerCluster,
) -> TestResult<Vec<(&'static str, Vec<u8>)>> {
    let mut canaries: Vec<(&'static str, Vec<u8>)> = Vec::new();
    for index in 0..3 {
        let root = cluster.root_at(index)?;
        let (id, other) = (format!("QZJXKcustom{index}VWPTGH"), format!("QZJXKwrong{index}VWPTGH"));
        let request = CreateTokenRequest {
            id: Some(id.clone()),
            policies: vec![format!("qzjxkpolicy{index}vwptgh"), "service".to_owned()],
            meta: [(format!("QZJXKkey{index}VWPTGH"), format!("QZJXKvalue{index}VWPTGH"))].into(),
            display_name: format!("QZJXKdisplay{index}VWPTGH"),
            request_id: format!("QZJXKrequest{index}VWPTGH"),
            ..token_request("")
        };
        let rule = format!(r#"path "sys/QZJXKrule{index}VWPTGH/*" {{ capabilities = ["read"] }}"#);
        let policy = format!("qzjxkpolicy{index}vwptgh");
        root.write_policy(&policy, &rule).await?;
        ensure!(root.read_policy(&policy).await? == rule, "the policy read back differs");
        ensure!(
            root.write_policy(&policy, &format!("{rule} QZJXKrule{index}VWPTGH")).await.is_err(),
            "a malformed policy was written"
        );
        let (token, accessor) = create_token(&root, request.clone()).await?;
        create_token(&root, request).await?;
        let (child, child_accessor) =
            create_token(&cluster.node(index)?.client_with_token(&token), token_request(""))
                .await?;
        for token in [&token, &child] {
            cluster.node((index + 1) % 3)?.ensure_accepts(token).await?;
            root.renew_token(token, None).await?;
        }
        exercise_leases(cluster, index).await?;
        exercise_http(cluster, index).await?;
        exercise_secrets(cluster, index).await?;
        let (revoked, revoked_accessor) = create_token(&root, token_request("")).await?;
        root.revoke_accessor(&revoked_accessor).await?;
        // Invalid input must not be logged either.
        let wrong = Secret::new(other.clone());
        let all_rejected = root.lookup_token(&wrong).await.is_err()
            && root.lookup_accessor(&format!("QZJXKaccessor{index}VWPTGH")).await.is_err()
            && cluster.node(index)?.client_with_token(&wrong).lookup_self().await.is_err()
            && cluster.node(index)?.client_with_token(&revoked).lookup_self().await.is_err();
        ensure!(all_rejected, "a wrong token is accepted");
        let join_token = root.create_join_token(None).await?;
        let _ = root.unseal(format!("QZJXKshare{index}VWPTGH").as_bytes()).await;
        for (label, token) in [("a token", &child), ("a revoked token", &revoked)] {
            canaries.push((label, token.expose().as_bytes().to_vec()));
            // Also search for the random part without its prefix.
            let random = token.expose().rsplit('.').next().unwrap_or_default();
            canaries.push((label, random.as_bytes().to_vec()));
        }
        for accessor in [accessor, child_accessor, revoked_accessor] {
            canaries.push(("an accessor", accessor.into_bytes()));
        }
        canaries.push(("a join token", join_token.token.expose().as_bytes().to_vec()));
    }
    canaries.push(("a canary", b"QZJXK".to_vec()));
    canaries.push(("a canary", b"qzjxk".to_vec()));
    canaries.push(("a canary's end", b"VWPTGH".to_vec()));
    canaries.push(("a canary's end", b"vwptgh".to_vec()));
    Ok(canaries)
}

fn list_files(dir: &Path, files: &mut Vec<PathBuf>) -> TestResult {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            list_files(&path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}

/// The canaries, indexed by their first two bytes so that each file needs only one pass.
pub struct Canaries {
    /// Each entry is a description, an encoding name and the encoded bytes.
    by_start: Vec<Vec<(&'static str, &'static str, Vec<u8>)>>,
}

impl Canaries {
    pub fn new(canaries: &[(&'static str, Vec<u8>)]) -> Self {
        let mut by_start = vec![Vec::new(); 1 << 16];
        for (label, canary) in canaries {
            for (encoding, text) in encodings(canary) {
                let start = usize::from(text[0]) << 8 | usize::from(text[1]);
                by_start[start].push((*label, encoding, text));
            }
        }
        Self { by_start }
    }

    /// Searches a file's contents and name. Returns the file's size.
    pub fn scan(&self, file: &Path) -> TestResult<usize> {
        let mut bytes = fs::read(file)?;
        let len = bytes.len();
        bytes.extend_from_slice(file.to_string_lossy().as_bytes());
        for (offset, pair) in bytes.windows(2).enumerate() {
            let start = usize::from(pair[0]) << 8 | usize::from(pair[1]);
            for (label, encoding, text) in &self.by_start[start] {
                if bytes[offset..].starts_with(text) {
                    bail!("{label} ({encoding}) is in {} at {offset}", file.display());
                }
            }
        }
        Ok(len)
    }
}

fn encodings(canary: &[u8]) -> Vec<(&'static str, Vec<u8>)> {
    let mut all = vec![
        ("raw", canary.to_vec()),
        ("hex", hex::encode(canary).into_bytes()),
        ("HEX", hex::encode_upper(canary).into_bytes()),
    ];
    // Base64 output depends on the input's offset modulo 3. For each offset, drop the characters
    // that also depend on neighbouring bytes.
    for shift in 0..3 {
        let padded = [&[0_u8; 2][..shift], canary].concat();
        for (encoding, coded) in [
            ("base64", STANDARD_NO_PAD.encode(&padded)),
            ("base64url", URL_SAFE_NO_PAD.encode(&padded)),
        ] {
            let inner = coded.as_bytes();
            let from = if shift == 0 { 0 } else { shift + 1 };
            let to = inner.len().saturating_sub(usize::from(padded.len() % 3 != 0));
            // Skip fragments short enough to match by chance. Each short canary is also part of a
            // longer one.
            if to > from + 6 {
                all.push((encoding, inner[from..to].to_vec()));
            }
        }
    }
    all
}

/// Checks that the scanner finds a canary in every encoding.
fn check_scanner_finds_canaries(scenario: &Scenario) -> TestResult {
    let file = scenario.dir().join("planted");
    let canary: [(&'static str, Vec<u8>); 1] = [("planted", b"QZJXKplantedVWPTGH".to_vec())];
    let secret = &canary[0].1;
    for before in ["", "x", "xy", "xyz"] {
        let line = [before.as_bytes(), secret, b"tail"].concat();
        let encoded_forms: [Vec<u8>; 4] = [
            line.clone(),
            hex::encode(&line).into_bytes(),
            STANDARD_NO_PAD.encode(&line).into_bytes(),
            URL_SAFE_NO_PAD.encode(&line).into_bytes(),
        ];
        for bytes in encoded_forms {
            fs::write(&file, [b"noise ".as_slice(), &bytes, b" noise"].concat())?;
            ensure!(Canaries::new(&canary).scan(&file).is_err(), "the scan misses a canary");
        }
    }
    Ok(fs::remove_file(&file)?)
}
