//! The rates of minting, with the load of the production table's certificate rows.

use std::{fmt, rc::Rc};

use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};
use serde_json::json;
use tenure_proto::v1::{IssueSvidRequest, credential_service_client::CredentialServiceClient};
use tenure_tests::{Random, server_cluster::Outcome};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

use super::{Arguments, DOMAIN};
use crate::{
    closed_loop::Worker,
    http_client::HttpEndpoint,
    http_cluster::Product,
    production::{Deployment, Workload},
    report::Report,
    request::{Connection, Request},
    runs::compare::{Comparison, Ratio},
    sample::Sample,
    tenure::{bearer, describe_status, with_token},
};

/// The lowest ratio of Tenure's rate to OpenBao's that passes.
const RATIO_MIN: f64 = 6.0;
const MINT_X509: &str = "spiffe/role/service/mintx509";
const HAS_CERTIFICATE: &str = "BEGIN CERTIFICATE";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Row {
    Csr,
    CsrOverGrpc,
    NewKey,
    Jwt,
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Csr => "certificate from a CSR",
            Self::CsrOverGrpc => "certificate from a CSR, gRPC",
            Self::NewKey => "certificate with a new key",
            Self::Jwt => "JWT, ES256",
        })
    }
}

/// Adds the comparison with OpenBao to the report. The first deployment is Tenure's.
pub async fn compare(
    arguments: &Arguments,
    deployments: &[Deployment],
    ca_pem: &[u8],
    report: &mut Report,
) -> Outcome<()> {
    let table = table("minting", deployments, &[Ratio::Rate, Ratio::Cpu]);
    let measure =
        async |row, server: usize| measure(arguments, &deployments[server], ca_pem, row).await;
    let results = table
        .run(arguments.rounds, &[Row::Csr], report, measure)
        .await?;

    if let [tenure, openbao] = &results[0][..] {
        let label = Row::Csr.to_string();
        // Failures would lower OpenBao's rate.
        report.check_target(&label, "no failures on OpenBao", openbao.failures == 0);

        let target = format!("at least {RATIO_MIN}× OpenBao's rate");
        report.check_target(&label, &target, tenure.rate >= RATIO_MIN * openbao.rate);
    }
    Ok(())
}

/// Adds the rates that have no target to the report. The only deployment is Tenure's.
pub async fn measure_other_calls(
    arguments: &Arguments,
    deployments: &[Deployment],
    ca_pem: &[u8],
    report: &mut Report,
) -> Outcome<()> {
    let rows = [Row::CsrOverGrpc, Row::NewKey, Row::Jwt];
    let measure =
        async |row, server: usize| measure(arguments, &deployments[server], ca_pem, row).await;
    table("other-minting", deployments, &[])
        .run(arguments.rounds, &rows, report, measure)
        .await
        .map(drop)
}

fn table(name: &'static str, deployments: &[Deployment], ratios: &'static [Ratio]) -> Comparison {
    let product = |deployment: &Deployment| deployment.cluster.product.name();
    Comparison {
        name,
        servers: deployments.iter().map(product).collect(),
        ratios,
    }
}

/// Measures one round, with the clients spread over all nodes.
async fn measure(
    arguments: &Arguments,
    deployment: &Deployment,
    ca_pem: &[u8],
    row: Row,
) -> Outcome<Sample> {
    let services = deployment.services().map(|(name, token)| {
        let csr = generate_csr(name).map_err(|error| format!("failed to create a CSR: {error}"))?;
        Ok(Service {
            token: token.to_owned(),
            csr,
        })
    });
    let services: Rc<[Service]> = services.collect::<Outcome<_>>()?;

    let mut random = Random::new(1);
    let mut clients = Vec::new();
    let nodes = deployment.cluster.nodes.iter().cycle();
    for node in nodes.take(Workload::PkiIssueEc.clients()) {
        clients.push(Client {
            row,
            product: deployment.cluster.product,
            transport: Transport::connect(&node.api, ca_pem, row).await?,
            services: Rc::clone(&services),
            random: random.fork(),
        });
    }

    deployment
        .measure_clients(clients, arguments.seconds, false)
        .await
}

/// Returns a CSR with a new P-256 key. OpenBao takes the DNS name from its common name.
fn generate_csr(service: &str) -> Result<String, rcgen::Error> {
    let mut params = CertificateParams::default();
    let name = format!("{service}.{DOMAIN}");
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    params.serialize_request(&key)?.pem()
}

struct Service {
    token: String,
    csr: String,
}

enum Transport {
    Http(Connection),
    Grpc(CredentialServiceClient<Channel>),
}

impl Transport {
    async fn connect(api: &HttpEndpoint, ca_pem: &[u8], row: Row) -> Outcome<Self> {
        if row != Row::CsrOverGrpc {
            return Connection::open(api).await.map(Self::Http);
        }

        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca_pem));
        let failed = |error| format!("failed to connect to {}: {error}", api.address);
        let endpoint = Endpoint::from_shared(format!("https://{}", api.address))
            .and_then(|endpoint| endpoint.tls_config(tls))
            .map_err(failed)?;
        let channel = endpoint.connect().await.map_err(failed)?;
        Ok(Self::Grpc(CredentialServiceClient::new(channel)))
    }
}

/// A client that acts as a random service in each operation.
struct Client {
    row: Row,
    product: Product,
    transport: Transport,
    services: Rc<[Service]>,
    random: Random,
}

impl Worker for Client {
    async fn step(&mut self) -> Outcome<()> {
        let service = self.random.pick(&self.services);
        match &mut self.transport {
            Transport::Http(connection) => {
                let request = service.request(self.row, self.product);
                connection.send(&request).await.map(drop)
            }
            Transport::Grpc(client) => service.issue_svid(client).await,
        }
    }
}

impl Service {
    fn request(&self, row: Row, product: Product) -> Request<'_> {
        let csr = || json!({ "csr": self.csr });
        let (path, body, expected) = match (product, row) {
            (Product::Tenure, Row::NewKey) => (MINT_X509, json!({}), "PRIVATE KEY"),
            (Product::Tenure, Row::Jwt) => {
                let body = json!({ "audience": "stock" });
                ("spiffe/role/service/mintjwt", body, r#""token":"ey"#)
            }
            (Product::Tenure, _) => (MINT_X509, csr(), HAS_CERTIFICATE),
            _ => ("pki/sign/service", csr(), HAS_CERTIFICATE),
        };
        Request::post(path, &self.token, &body).expecting(expected)
    }

    async fn issue_svid(&self, client: &mut CredentialServiceClient<Channel>) -> Outcome<()> {
        let request = IssueSvidRequest {
            role: "service".to_owned(),
            csr: self.csr.clone(),
            ..IssueSvidRequest::default()
        };
        let response = client.issue_svid(with_token(request, &bearer(&self.token)?));
        let response = response.await.map_err(describe_status)?.into_inner();

        if response.certificate.contains(HAS_CERTIFICATE) {
            Ok(())
        } else {
            Err("IssueSvid: the response lacks a certificate".to_owned())
        }
    }
}
