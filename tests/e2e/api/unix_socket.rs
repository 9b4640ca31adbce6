//! gRPC and HTTP over a Unix socket (`listener "unix"`).

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use tenure_client::proto::CreateTokenRequest;
use tenure_tests::server_cluster::{ServerOptions, WAIT_TIMEOUT, wait_until};
use tonic::transport::Endpoint;

use crate::http_client::Http;
use crate::support::raw_grpc;
use crate::{create_token, run, start, token_request};

/// Clients on a Unix socket have no IP address, so CIDR-bound tokens are rejected and others work.
/// A killed server leaves its socket file behind, and the next one reuses it.
#[test]
#[ignore = "system: other programs"]
fn clients_are_served_over_a_unix_socket() {
    run(async |scenario| {
        let file = scenario.dir().join("socket");
        let options = ServerOptions {
            extra_config: format!(
                "listener \"unix\" {{\n  address = \"{}\"\n  socket_mode = \"0640\"\n  tls_disable = \
                 true\n}}\n",
                file.display()
            ),
            ..ServerOptions::new(1)?
        };
        let mut cluster = start(scenario, options).await?;
        let root = cluster.root();
        let bound = CreateTokenRequest {
            bound_cidrs: vec!["0.0.0.0/0".to_owned(), "::/0".to_owned()],
            ..token_request("bound")
        };
        let (bound, _) = create_token(&cluster.client()?, bound).await?;
        for is_first in [true, false] {
            let mut http = wait_until("the socket is there", WAIT_TIMEOUT, async || {
                Http::unix(&file, root.expose()).await
            })
            .await?;
            let mode = fs::metadata(&file)?.permissions().mode();
            ensure!(mode & 0o777 == 0o640, "mode {mode:o}");
            let lookup_self = "auth/token/lookup-self";
            http.request("GET", lookup_self, "").await?.must_be(200)?;
            http.with_token(bound.expose());
            http.request("GET", lookup_self, "").await?.must_be(403)?;
            let endpoint = Endpoint::from_shared(format!("unix:{}", file.display()));
            let channel = endpoint?.connect().await?;
            let path = "/tenure.v1.TokenService/LookupSelf";
            raw_grpc::call(&channel, path, "", Some(root.expose())).await?;
            if is_first {
                cluster.node_mut(0)?.kill();
                ensure!(file.exists(), "the killed server's socket file is gone");
                cluster.restart(0).await?;
                cluster.unseal(0).await?;
            }
        }
        cluster.node_mut(0)?.process()?.terminate();
        Ok(wait_until("the socket is gone", WAIT_TIMEOUT, async || {
            ensure!(!file.exists(), "not yet");
            Ok(())
        })
        .await?)
    });
}
