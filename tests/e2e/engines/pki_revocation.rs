//! Certificate revocation across a cluster, checked with curl and OpenSSL: CRLs and OCSP on
//! standbys, leases, and raw responses over gRPC and in the audit log.

use std::{fs, path::PathBuf};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use crate::operations::audit::{audit_log_path, options_with_file_device, read_records};
use crate::{TestResult, http_client::Http, other_nodes_of, run, start};

/// Runs programs in one directory.
struct Tools(PathBuf);

impl Tools {
    /// Returns the standard output and standard error of a command, whatever its exit status.
    fn run(&self, line: &str) -> TestResult<String> {
        let mut words = line.split(' ');
        let mut command = tenure_tests::command(words.next().unwrap_or_default());
        let output = command.args(words).current_dir(&self.0).output()?;
        Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }

    fn expect(&self, line: &str, parts: &[&str]) -> TestResult {
        let output = self.run(line)?;
        let has_all = parts.iter().all(|part| output.contains(part));
        ensure!(has_all, "{line}: expected {parts:?} in {output}");
        Ok(())
    }

    fn download(&self, url: &str, file: &str, content_type: &str) -> TestResult {
        let line =
            format!("curl -sS --path-as-is -o {file} -w %{{http_code}}:%{{content_type}} {url}");
        self.expect(&line, &[&format!("200:{content_type}")])
    }

    /// Returns whether the CRL at `pki` is valid and lists the certificate.
    fn is_on_crl(&self, pki: &str, certificate: &str) -> TestResult<bool> {
        self.download(&format!("{pki}/crl/pem"), "crl.pem", "application/x-pem-file")?;
        let verify = "openssl verify -crl_check -CAfile ca.pem -CRLfile crl.pem";
        match self.run(&format!("{verify} {certificate}"))? {
            output if output.contains("certificate revoked") => Ok(true),
            output if output.contains(": OK") => Ok(false),
            output => Err(output.into()),
        }
    }

    /// Issues a certificate into a file, and returns the response.
    async fn issue(&self, http: &mut Http, file: &str) -> TestResult<Value> {
        let request = json!({ "common_name": "app.test", "ttl": "1h" });
        let issued = post(http, "pki/issue/web", request).await?;
        let certificate = issued["data"]["certificate"].as_str().unwrap_or_default();
        fs::write(self.0.join(file), certificate)?;
        Ok(issued)
    }
}

async fn post(http: &mut Http, path: &str, body: Value) -> TestResult<Value> {
    let response = http.request("POST", path, &body.to_string()).await?;
    ensure!(response.status < 300, "{path}: {response:?}");
    Ok(response.json())
}

/// Asks by POST, and by GET with requests that are not valid paths.
fn check_ocsp(tools: &Tools, pki: &str) -> TestResult {
    let ask = "openssl ocsp -CAfile ca.pem -issuer ca.pem -cert revoked.pem";
    let expected = ["Response verify OK", "revoked.pem: revoked"];
    // OpenSSL warns if the response lacks the request's nonce.
    let output = tools.run(&format!("{ask} -cert good.pem -url {pki}/ocsp"))?;
    let is_right = expected.iter().all(|part| output.contains(part))
        && output.contains("good.pem: good")
        && !output.contains("WARNING");
    ensure!(is_right, "{output}");

    // In base64, these serial numbers have runs of slashes and of plus signs.
    let awkward = " -serial 0x7FFFFFFFFFFFFF -serial 0x7BEFBEFBEFBEFB00FBEFBEFBEFBE00FBEFBEFBEFBE";
    for more in ["", awkward] {
        tools.run(&format!("{ask}{more} -no_nonce -reqout request.der"))?;
        let plain = STANDARD.encode(fs::read(tools.0.join("request.der"))?);
        let is_awkward = plain.contains("//") && plain.contains("++");
        ensure!(more.is_empty() || is_awkward, "{plain}");
        let escaped = plain.replace('/', "%2F").replace('+', "%2B").replace('=', "%3D");
        for request in [plain, escaped] {
            let url = format!("{pki}/ocsp/{request}");
            tools.download(&url, "response.der", "application/ocsp-response")?;
            tools.expect(&format!("{ask} -no_nonce -respin response.der"), &expected)?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "system: other programs"]
fn every_node_reports_a_revocation_without_a_token() {
    run(async |scenario| {
        let mut options = options_with_file_device(3)?;
        options.tls = false;
        let mut cluster = start(scenario, options).await?;
        let (active, root) = (cluster.wait_active().await?, cluster.root());
        let [first, second] = other_nodes_of(active);
        let url = |index| TestResult::Ok(format!("http://{}/v1/pki", cluster.node(index)?.api));
        let (first_url, second_url) = (url(first)?, url(second)?);
        let tools = Tools(scenario.dir().to_owned());
        let http = &mut Http::plain(cluster.node(first)?.api, root.expose()).await?;
        post(http, "sys/mounts/pki", json!({ "type": "pki" })).await?;
        // P-384 signs in the compute pool, like RSA, but its keys are generated quickly.
        let ca = json!({ "common_name": "Root", "key_type": "ec", "key_bits": 384, "ttl": "24h" });
        post(http, "pki/root/generate/internal", ca).await?;
        let role = json!({ "allow_any_name": true, "key_type": "ec", "generate_lease": true });
        post(http, "pki/roles/web", role).await?;
        let pem_type = "application/pem-certificate-chain";
        tools.download(&format!("{first_url}/ca/pem"), "ca.pem", pem_type)?;

        tools.issue(http, "good.pem").await?;
        let issued = tools.issue(http, "revoked.pem").await?;
        ensure!(!tools.is_on_crl(&second_url, "revoked.pem")?, "listed too early");
        let serial = json!({ "serial_number": issued["data"]["serial_number"] });
        post(http, "pki/revoke", serial).await?;
        for pki in [&second_url, &first_url] {
            ensure!(tools.is_on_crl(pki, "revoked.pem")?, "not listed at {pki}");
        }
        check_ocsp(&tools, &second_url)?;

        // A standby serves the same bytes over gRPC, and audits the requests that it served.
        tools.download(&format!("{first_url}/crl"), "crl.der", "application/pkix-crl")?;
        let read = cluster.node(second)?.client().read("pki/crl", b"").await;
        let raw = read?.raw.ok_or("the response has no raw body")?;
        let downloaded = fs::read(tools.0.join("crl.der"))?;
        ensure!(raw.body == downloaded, "the nodes serve different CRLs");
        let records = read_records(&audit_log_path(&cluster, second)?)?;
        for (path, operation) in [("pki/crl", "read"), ("pki/ocsp", "update")] {
            let is_audited = records.iter().any(|record| {
                let body = record["response"]["data"]["http_raw_body"].as_str();
                record["request"]["path"] == path
                    && record["request"]["operation"] == operation
                    && body.is_some_and(|body| body.starts_with("hmac-sha256:"))
            });
            ensure!(is_audited, "the standby did not audit {path}");
        }

        let leased = tools.issue(http, "leased.pem").await?;
        post(http, "sys/leases/revoke", json!({ "lease_id": leased["lease_id"] })).await?;
        ensure!(tools.is_on_crl(&second_url, "leased.pem")?, "the lease left it valid");

        let token = post(http, "auth/token/create", json!({ "ttl": "1h" })).await?;
        http.with_token(token["auth"]["client_token"].as_str().unwrap_or_default());
        tools.issue(http, "owned.pem").await?;
        post(http, "auth/token/revoke-self", json!({})).await?;
        wait_until("the token's certificate is revoked", WAIT_TIMEOUT, async || {
            ensure!(tools.is_on_crl(&second_url, "owned.pem")?, "not listed");
            Ok(())
        })
        .await?;
        ensure!(!tools.is_on_crl(&second_url, "good.pem")?, "listed by mistake");

        // Unmounting waits for the remaining leases.
        let unmounted = http.with_token(root.expose()).request("DELETE", "sys/mounts/pki", "");
        unmounted.await?.must_be(204).map(drop)
    });
}
