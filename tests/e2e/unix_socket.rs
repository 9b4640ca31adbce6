//! gRPC and HTTP over a Unix socket (`listener "unix"`).

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use tenure_client::proto::CreateTokenRequest;
use tenure_tests::server_cluster::{SOON, ServerOptions, until};
use tonic::transport::Endpoint;

use crate::http_client::Http;
use crate::{ensure, make, raw, run, start, text, wish};

/// Clients on a Unix socket have no IP address, so CIDR-bound tokens are rejected and others work.
/// A killed server leaves its socket file behind, and the next one reuses it.
#[test]
fn clients_are_served_at_a_file() {
    run("unix_socket::clients_are_served_over_a_unix_socket", async |scenario| {
        let file = scenario.dir().join("socket");
        let options = ServerOptions {
            top: format!(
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
            ..wish("bound")
        };
        let (bound, _) = make(&cluster.client()?, bound).await?;
        for is_first in [true, false] {
            let mut http = until("the socket is there", SOON, async || {
                Http::at_file(&file, root.expose()).await
            })
            .await?;
            let mode = fs::metadata(&file).map_err(text)?.permissions().mode();
            ensure(mode & 0o777 == 0o640, || format!("mode {mode:o}"))?;
            let own = "auth/token/lookup-self";
            http.ask("GET", own, "").await?.must_be(200)?;
            http.with(bound.expose());
            http.ask("GET", own, "").await?.must_be(403)?;
            let endpoint = Endpoint::from_shared(format!("unix:{}", file.display()));
            let channel = endpoint.map_err(text)?.connect().await.map_err(text)?;
            let path = "/tenure.v1.TokenService/LookupSelf";
            let looked = raw::call(&channel, path, "", Some(root.expose())).await;
            looked.map_err(text)?;
            if is_first {
                cluster.node_mut(0)?.kill();
                ensure(file.exists(), || "the killed server's socket file is gone".into())?;
                cluster.restart(0).await?;
                cluster.unseal(0).await?;
            }
        }
        cluster.node_mut(0)?.process()?.terminate();
        until("the socket is gone", SOON, async || {
            ensure(!file.exists(), || "not yet".into())
        })
        .await
    });
}
