//! A browser presents its certificate for any page, so pages must not be able to log in with it.

use prost::Message;
use tenure_tests::server_cluster::ServerOptions;

use super::*;
use crate::{run, start};

#[test]
#[ignore = "system: real time"]
fn other_origins_and_grpc_web_cannot_log_in() {
    run(async |scenario| {
        let mut options = ServerOptions::new(1)?;
        options.extra_config.push_str("ui = true\n");
        let cluster = start(scenario, options).await?;
        let certificates = Certificates::trusted_by(&cluster).await?;
        let url = cluster.node(0)?.url();
        let response = certificates.curl_login(&url, "orders", &format!("-H 'origin: {url}'"))?;
        assert_eq!(response["auth"]["metadata"]["common_name"], "orders", "{response}");
        let without_tls = format!("origin: {}", url.replace("https", "http"));
        for header in ["origin: https://other.test", &without_tls, "sec-fetch-site: cross-site"] {
            let response = certificates.curl_login(&url, "orders", &format!("-H '{header}'"))?;
            let errors = response["errors"].to_string();
            ensure!(errors.contains("no TLS client certificate"), "{header}: {response}");
        }

        let login = proto::LoginRequest { path: "cert/login".to_owned(), data: b"{}".into() };
        for (method, message) in [("LoginCert", Vec::new()), ("Login", login.encode_to_vec())] {
            let frame = [&[0, 0, 0, 0, u8::try_from(message.len())?][..], &message].concat();
            std::fs::write(certificates.dir.path().join("login.bin"), frame)?;
            for (content_type, is_accepted) in [("grpc", true), ("grpc-web", false)] {
                let response = certificates.run(&format!(
                    "curl -sSi --http2 --cacert cluster.crt --cert orders.crt --key orders.key \
                     -H 'origin: {url}' -H 'content-type: application/{content_type}' \
                     --data-binary @login.bin {url}/tenure.v1.AuthService/{method}"
                ))?;
                let response = String::from_utf8_lossy(&response).replace("%20", " ");
                let expected =
                    if is_accepted { "common_name" } else { "no TLS client certificate" };
                ensure!(response.contains(expected), "{method}, {content_type}: {response}");
            }
        }
        Ok(())
    });
}
