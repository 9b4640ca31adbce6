//! Two gRPC services get certificates through their agents, and call each other over mutual TLS.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use futures_util::StreamExt;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::wait_until;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Server};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::*;
use crate::agent::{Agent, wait_for_new_content};
use crate::{TestResult, run, single_node};

/// A service that reads its files for each new connection, in either direction.
#[derive(Clone)]
struct Service {
    name: &'static str,
    /// The directory with `NAME.pem`, which holds its certificate and key, and `NAME-ca.pem`.
    dir: PathBuf,
    address: SocketAddr,
    /// The certificates with which clients have connected.
    seen: Arc<Mutex<BTreeSet<Vec<u8>>>>,
}

impl Service {
    fn file(&self, suffix: &str) -> PathBuf {
        self.dir.join(format!("{}{suffix}", self.name))
    }

    fn agent_config(&self, settings: &str) -> String {
        let name = self.name;
        format!(
            r#"{settings}
auto_auth {{
  method "token_file" {{ config = {{ token_file_path = "token" }} }}
}}
template {{
  destination = "{name}.pem"
  contents    = <<EOT
{{{{ with pkiCert "pki/issue/services" "common_name={name}.svc.test" "ttl=10m" -}}}}
{{{{ .Cert }}}}{{{{ .Key }}}}{{{{ .CA | writeToFile "{name}-ca.pem" "" "" "0644" }}}}
{{{{- end }}}}
EOT
}}"#
        )
    }

    fn acceptor(&self) -> TlsAcceptor {
        let pem = std::fs::read(self.file(".pem")).unwrap();
        let (mut roots, provider) = (RootCertStore::empty(), Arc::new(default_provider()));
        roots.add(CertificateDer::from_pem_file(self.file("-ca.pem")).unwrap()).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier.build().unwrap())
            .with_single_cert(
                vec![CertificateDer::from_pem_slice(&pem).unwrap()],
                PrivateKeyDer::from_pem_slice(&pem).unwrap(),
            )
            .unwrap();
        config.alpn_protocols = vec![b"h2".to_vec()];
        TlsAcceptor::from(Arc::new(config))
    }

    async fn serve(&self) -> TestResult {
        let listener = TcpListener::bind(self.address).await?;
        let service = self.clone();
        let connections = TcpListenerStream::new(listener).then(move |tcp| {
            let service = service.clone();
            Box::pin(async move {
                let stream = service.acceptor().accept(tcp?).await?;
                let client = stream.get_ref().1.peer_certificates().unwrap()[0].to_vec();
                service.seen.lock().unwrap().insert(client);
                Ok::<_, std::io::Error>(stream)
            })
        });
        let (_, health) = tonic_health::server::health_reporter();
        tokio::spawn(Server::builder().add_service(health).serve_with_incoming(connections));
        Ok(())
    }

    async fn connect(&self, to: &Self) -> TestResult<Channel> {
        let pem = std::fs::read(self.file(".pem"))?;
        let ca = std::fs::read(self.file("-ca.pem"))?;
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(ca))
            .identity(Identity::from_pem(&pem, &pem))
            .domain_name(format!("{}.svc.test", to.name));
        let endpoint = Endpoint::from_shared(format!("https://{}", to.address))?;
        Ok(endpoint.tls_config(tls)?.connect().await?)
    }
}

async fn call(channel: Channel) -> TestResult {
    HealthClient::new(channel).check(HealthCheckRequest::default()).await?;
    Ok(())
}

#[test]
#[ignore = "system: real time"]
fn two_services_keep_talking_across_renewals() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        write(&cluster, "sys/mounts/pki", json!({"type": "pki"})).await?;
        let root = json!({"common_name": "Services CA", "key_type": "ec", "ttl": "24h"});
        write(&cluster, "pki/root/generate/internal", root).await?;
        let role =
            json!({"allowed_domains": "svc.test", "allow_subdomains": true, "key_type": "ec"});
        write(&cluster, "pki/roles/services", role).await?;
        std::fs::write(scenario.dir().join("token"), cluster.root().expose())?;

        let services = ["orders", "stock"].map(|name| Service {
            name,
            dir: scenario.dir().to_owned(),
            address: free_address(),
            seen: Arc::default(),
        });
        let mut agents = Vec::new();
        for service in &services {
            // Renew every second or so, while the certificates stay valid through any stall.
            let config =
                service.agent_config("template_config { lease_renewal_threshold = 0.002 }");
            agents.push(Agent::start(scenario, &cluster, service.name, &config)?);
            wait_for_new_content(&service.file(".pem"), "").await?;
            service.serve().await?;
        }
        let [orders, stock] = &services;
        let first_connection = orders.connect(stock).await?;
        let renewed = wait_until("both have used a new certificate", CALL_TIMEOUT, async || {
            let calls = async {
                call(first_connection.clone()).await?;
                call(orders.connect(stock).await?).await?;
                call(stock.connect(orders).await?).await
            };
            let called = calls.await;
            let has_renewed = |service: &Service| service.seen.lock().unwrap().len() > 1;
            if called.is_err() || services.iter().all(has_renewed) {
                Ok(called)
            } else {
                Err("a service still uses its first certificate")
            }
        });
        renewed.await??;
        agents.into_iter().try_for_each(Agent::stop)?;

        // With the default threshold, the certificate on disk is not due.
        let before = std::fs::read(orders.file(".pem"))?;
        let config = orders.agent_config("exit_after_auth = true");
        let exit = Agent::start(scenario, &cluster, "restarted", &config)?.wait_exit()?;
        let after = std::fs::read(orders.file(".pem"))?;
        ensure!(
            exit.success() && before == after,
            "the restarted agent replaced the certificate, or failed: {exit}"
        );
        Ok(())
    });
}
