//! The web console's files and gRPC-Web. The tests in `ui/` drive the console in a browser.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};

use prost::Message;
use serde_json::json;
use tenure_client::proto;
use tenure_proto::Rpc;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};

use crate::{TestResult, run, start};

const GRPC_WEB: &str = "content-type: application/grpc-web+proto";

fn options(extra_config: &str) -> TestResult<ServerOptions> {
    let mut options = ServerOptions::new(1)?;
    options.tls = false;
    options.extra_config.push_str(extra_config);
    Ok(options)
}

/// An HTTP response. `head` holds the status line and headers in lower case.
#[derive(Debug)]
struct Response {
    head: String,
    body: Vec<u8>,
}

impl Response {
    fn status(&self) -> &str {
        self.head.split(' ').nth(1).unwrap_or_default()
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

fn curl_command(cluster: &ServerCluster, path: &str, arguments: &[&str]) -> TestResult<Command> {
    let mut command = tenure_tests::command("curl");
    command.args(["-sSiN", "--max-time", "60", "--path-as-is", "-H", "expect:"]).args(arguments);
    command.arg(format!("{}{path}", cluster.node(0)?.url()));
    Ok(command)
}

fn read_head(output: &mut impl BufRead) -> TestResult<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(output.read_line(&mut head)? > 0, "the response ends in its head: {head}");
    }
    Ok(head.to_lowercase())
}

fn curl(cluster: &ServerCluster, path: &str, arguments: &[&str]) -> TestResult<Response> {
    let output = curl_command(cluster, path, arguments)?.output()?;
    let mut rest = output.stdout.as_slice();
    Ok(Response { head: read_head(&mut rest)?, body: rest.to_vec() })
}

/// Writes a framed message to a file. Returns the file as curl's `--data-binary` argument.
fn request_file(cluster: &ServerCluster, request: &impl Message) -> TestResult<String> {
    let message = request.encode_to_vec();
    let length = u32::try_from(message.len())?.to_be_bytes();
    let path = cluster.node(0)?.dir.join("request.bin");
    std::fs::write(&path, [&[0][..], &length, &message].concat())?;
    Ok(format!("@{}", path.display()))
}

/// Sends a call as root. `arguments` must set the content type.
fn call<R: Rpc>(cluster: &ServerCluster, request: &R, arguments: &[&str]) -> TestResult<Response> {
    let token = format!("x-vault-token: {}", cluster.root().expose());
    let common = ["-H", &token, "--data-binary", &request_file(cluster, request)?];
    curl(cluster, R::METHOD, &[&common[..], arguments].concat())
}

/// Reads one frame, and returns its flags and its payload.
fn read_frame(body: &mut impl Read) -> TestResult<(u8, Vec<u8>)> {
    let mut prefix = [0; 5];
    body.read_exact(&mut prefix)?;
    let [flags, length @ ..] = prefix;
    let mut payload = vec![0; u32::from_be_bytes(length) as usize];
    body.read_exact(&mut payload)?;
    Ok((flags, payload))
}

fn write_policy(name: &str) -> proto::WritePolicyRequest {
    let policy = r#"path "a" { capabilities = ["read"] }"#.to_owned();
    proto::WritePolicyRequest { name: name.to_owned(), policy, ..Default::default() }
}

fn bundled(name: &str) -> TestResult<Vec<u8>> {
    Ok(std::fs::read(format!("{}/../ui/dist/{name}", env!("CARGO_MANIFEST_DIR")))?)
}

#[test]
#[ignore = "system: other programs"]
fn an_uninitialized_node_serves_the_bundle() {
    run(async |scenario| {
        let options = options("ui = true\n")?;
        let cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        for (path, file, content_type) in [
            ("/ui/", "index.html", "text/html"),
            ("/ui/vault/auth/oidc/oidc/callback?code=a", "index.html", "text/html"),
            ("/ui/secrets/a/app.js", "index.html", "text/html"),
            ("/ui/../Cargo.toml", "index.html", "text/html"),
            ("/ui/app.js", "app.js", "text/javascript"),
            ("/ui/app.css", "app.css", "text/css"),
            ("/ui/icon.svg", "icon.svg", "image/svg+xml"),
        ] {
            let response = curl(&cluster, path, &[])?;
            ensure!(response.status() == "200" && response.body == bundled(file)?, "{path}");
            for (name, part) in [
                ("content-type", content_type),
                ("content-security-policy", "default-src 'none'"),
                ("content-security-policy", "frame-ancestors 'none'"),
                ("content-security-policy", "require-trusted-types-for 'script'"),
                ("x-frame-options", "deny"),
                ("x-content-type-options", "nosniff"),
                ("referrer-policy", "no-referrer"),
            ] {
                let is_set = response.header(name).is_some_and(|value| value.contains(part));
                ensure!(is_set, "{path}: {name} lacks {part}: {}", response.head);
            }
        }
        for path in ["/", "/ui"] {
            let response = curl(&cluster, path, &[])?;
            assert_eq!((response.status(), response.header("location")), ("307", Some("/ui/")));

            let linked = curl(&cluster, &format!("{path}?namespace=shop"), &[])?;
            assert_eq!(linked.header("location"), Some("/ui/?namespace=shop"));
        }
        assert_eq!(curl(&cluster, "/ui/", &["-X", "POST"])?.status(), "405");
        assert_eq!(curl(&cluster, "/uix", &[])?.status(), "404");

        let script = |arguments: &[&str]| curl(&cluster, "/ui/app.js", arguments);
        let gzipped = script(&["-H", "accept-encoding: br, gzip;q=0.5"])?;
        let mut inflated = Vec::new();
        flate2::read::GzDecoder::new(gzipped.body.as_slice()).read_to_end(&mut inflated)?;
        ensure!(inflated == bundled("app.js")?, "the compressed script differs");
        assert_eq!(script(&["-H", "accept-encoding: gzip;q=0"])?.header("content-encoding"), None);
        let length = inflated.len().to_string();
        assert_eq!(script(&["--head"])?.header("content-length"), Some(length.as_str()));
        let etag = gzipped.header("etag").ok_or("no ETag")?.replace("w/", "W/");
        let known = format!("if-none-match: \"other\", {etag}");
        assert_eq!(script(&["-H", &known])?.status(), "304");
        assert_eq!(curl(&cluster, "/ui/app.css", &["-H", &known])?.status(), "200");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn grpc_web_serves_only_the_same_origin() {
    run(async |scenario| {
        let mut options = options("ui = true\n")?;
        options.listener.push_str("  max_request_size = 65536\n");
        let cluster = start(scenario, options).await?;
        let origin = format!("origin: {}", cluster.node(0)?.url());
        let same_origin = ["-H", GRPC_WEB, "-H", &origin];
        for version in ["--http1.1", "--http2-prior-knowledge"] {
            let request = proto::LookupSelfRequest {};
            let response = call(&cluster, &request, &[&same_origin[..], &[version]].concat())?;
            assert_eq!(response.header("content-type"), Some("application/grpc-web+proto"));
            let mut body = response.body.as_slice();
            let found = proto::LookupSelfResponse::decode(read_frame(&mut body)?.1.as_slice())?;
            assert_eq!(found.token.ok_or("no token")?.policies, ["root"]);
            let (flags, trailers) = read_frame(&mut body)?;
            assert_eq!((flags, String::from_utf8(trailers)?.trim()), (0x80, "grpc-status:0"));
        }
        let metrics = cluster.client()?.metrics().await?;
        let counted = |line: &&str| {
            line.starts_with("tenure_requests_total") && line.contains("TokenService/LookupSelf")
        };
        let counted: Vec<_> = metrics.lines().filter(counted).collect();
        ensure!(matches!(counted[..], [line] if line.contains("\"OK\"")), "{counted:?}");

        let policy = " ".repeat(70_000);
        let large = proto::WritePolicyRequest { policy, ..write_policy("rejected") };
        assert_eq!(call(&cluster, &large, &same_origin)?.header("grpc-status"), Some("8"));
        for (content_type, header, status) in [
            (GRPC_WEB, "origin: http://other.test", "403"),
            (GRPC_WEB, "origin: http://127.0.0.1:1", "403"),
            (GRPC_WEB, "origin: null", "403"),
            (GRPC_WEB, "sec-fetch-site: same-site", "403"),
            ("content-type: application/grpc-web-text", origin.as_str(), "415"),
        ] {
            let arguments = ["-H", content_type, "-H", header];
            let response = call(&cluster, &write_policy("rejected"), &arguments)?;
            assert_eq!(response.status(), status, "{content_type}, {header}");
        }
        ensure!(cluster.client()?.read_policy("rejected").await.is_err(), "the call was executed");
        let preflight = ["-X", "OPTIONS", "-H", "origin: http://other.test"];
        let preflight = curl(&cluster, proto::LookupSelfRequest::METHOD, &preflight)?;
        let is_refused = preflight.status() == "404" && !preflight.head.contains("access-control");
        ensure!(is_refused, "{preflight:?}");

        // A stream delivers its messages while it is open, and ends with a status.
        let (token, accessor) =
            crate::create_token(&cluster.client()?, crate::token_request("watcher")).await?;
        let token = format!("x-vault-token: {}", token.expose());
        let file = request_file(&cluster, &proto::WatchRequest::default())?;
        let arguments = ["-H", GRPC_WEB, "-H", &token, "--data-binary", &file];
        let mut watch = curl_command(&cluster, proto::WatchRequest::METHOD, &arguments)?;
        let mut watch = watch.stdout(Stdio::piped()).spawn()?;
        let mut output = BufReader::new(watch.stdout.take().ok_or("no output")?);
        read_head(&mut output)?;
        let first = proto::WatchResponse::decode(read_frame(&mut output)?.1.as_slice())?;
        ensure!(first.revision > 0, "{first:?}");
        cluster.client()?.revoke_accessor(&accessor).await?;
        let trailers = loop {
            if let (0x80, trailers) = read_frame(&mut output)? {
                break String::from_utf8(trailers)?;
            }
        };
        ensure!(trailers.contains("grpc-status:16"), "{trailers}");
        ensure!(watch.wait()?.success(), "the stream was not closed cleanly");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn grpc_web_calls_are_audited_and_rate_limited() {
    run(async |scenario| {
        let device = r#"audit "file" "file" { options { file_path = "{dir}/audit.log" } }"#;
        let cluster = start(scenario, options(&format!("ui = true\n{device}\n"))?).await?;
        let log = cluster.node(0)?.dir.join("audit.log");
        let token = format!("x-vault-token: {}", cluster.root().expose());
        let quota = json!({ "path": "auth/token/", "rate": 1, "interval": "1h" }).to_string();
        let write = curl(&cluster, "/v1/sys/quotas/rate-limit/q", &["-H", &token, "-d", &quota])?;
        assert_eq!(write.status(), "204", "{write:?}");

        call(&cluster, &write_policy("audited"), &["-H", GRPC_WEB])?;
        let records = std::fs::read_to_string(&log)?;
        assert_eq!(records.matches(r#""path":"sys/policies/acl/audited""#).count(), 2, "{records}");

        let lookup = || call(&cluster, &proto::LookupSelfRequest {}, &["-H", GRPC_WEB]);
        assert_eq!(lookup()?.header("grpc-status"), None);
        assert_eq!(lookup()?.header("grpc-status"), Some("8"));
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn without_the_setting_there_is_grpc_web_but_no_console() {
    run(async |scenario| {
        let cluster = start(scenario, options("")?).await?;
        for path in ["/", "/ui/", "/ui/app.js"] {
            assert_eq!(curl(&cluster, path, &[])?.status(), "404", "{path}");
        }

        let response = call(&cluster, &write_policy("accepted"), &["-H", GRPC_WEB])?;
        assert_eq!(response.header("x-accel-buffering"), Some("no"));
        cluster.client()?.read_policy("accepted").await?;

        let cross_origin = ["-H", GRPC_WEB, "-H", "origin: http://other.test"];
        assert_eq!(call(&cluster, &write_policy("rejected"), &cross_origin)?.status(), "403");
        ensure!(cluster.client()?.read_policy("rejected").await.is_err(), "the call was executed");
        Ok(())
    });
}
