//! The DNS lookups of one validation. Names are absolute, so a pod's search domains do not apply.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use hickory_resolver::{
    ResolverBuilder, TokioResolver,
    config::{NameServerConfig, ResolveHosts, ResolverConfig},
    net::{NetError, runtime::TokioRuntimeProvider},
    proto::rr::{Name, RData},
};
use tenure_backends::acme::ChallengeError;
use tenure_outbound::https::is_allowed_address;
use tokio::{
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

use crate::limits::ACME_DNS_QUERY_MS_MAX;

/// A resolver that shares nothing with other validations, so it never sees an earlier response.
pub(super) struct Resolver {
    inner: TokioResolver,
    deadline: Instant,
}

impl Resolver {
    /// Creates a resolver that queries `server`, or else one with the node's settings.
    pub async fn new(
        server: Option<SocketAddr>,
        deadline: Instant,
    ) -> Result<Self, ChallengeError> {
        let inner = match server {
            Some(server) if !is_allowed_address(server.ip()) => {
                let problem = "dns_resolver is a link-local, unspecified or cloud metadata address";
                return Err(ChallengeError::Dns(problem.to_owned()));
            }
            Some(server) => build(for_server(server)),
            // This reads files.
            None => spawn_blocking(|| build(TokioResolver::builder_tokio()?))
                .await
                .unwrap_or_else(|error| Err(error.to_string().into())),
        };

        let inner = inner.map_err(|error| {
            ChallengeError::Dns(format!("failed to load the node's DNS settings: {error}"))
        })?;
        Ok(Self { inner, deadline })
    }

    /// Checks that the domain has the TXT record of a dns-01 challenge.
    pub async fn find_proof(&self, domain: &str, expected: &str) -> Result<(), ChallengeError> {
        let host = format!("_acme-challenge.{domain}");
        let lookup = self.look_up("TXT", &host, |name| self.inner.txt_lookup(name));

        let is_proof = |data: &RData| matches!(data, RData::TXT(text) if text.txt_data.concat() == expected.as_bytes());
        if lookup
            .await?
            .answers()
            .iter()
            .any(|record| is_proof(&record.data))
        {
            return Ok(());
        }
        let problem = format!("no TXT record of {host} has the expected value");
        Err(ChallengeError::IncorrectResponse(problem))
    }

    /// Returns the addresses of a host.
    pub async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, ChallengeError> {
        let lookup = self.look_up("A or AAAA", host, |name| self.inner.lookup_ip(name));
        Ok(lookup.await?.iter().collect())
    }

    async fn look_up<T, F: Future<Output = Result<T, NetError>>>(
        &self,
        kind: &str,
        host: &str,
        query: impl FnOnce(Name) -> F,
    ) -> Result<T, ChallengeError> {
        let lookup = async {
            let mut name = Name::from_ascii(host)?;
            name.set_fqdn(true);
            query(name).await
        };

        let cause = match timeout_at(self.deadline, lookup).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(error)) if error.is_no_records_found() => {
                return Err(ChallengeError::Dns(format!("{host} has no {kind} record")));
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timed out".to_owned(),
        };
        let problem = format!("failed to look up the {kind} records of {host}: {cause}");
        Err(ChallengeError::Dns(problem))
    }
}

type Builder = ResolverBuilder<TokioRuntimeProvider>;

fn for_server(address: SocketAddr) -> Builder {
    let mut server = NameServerConfig::udp_and_tcp(address.ip());
    for connection in &mut server.connections {
        connection.port = address.port();
    }

    let config = ResolverConfig::from_name_servers(vec![server]);
    let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    builder.options_mut().use_hosts_file = ResolveHosts::Never;
    builder
}

fn build(mut builder: Builder) -> Result<TokioResolver, NetError> {
    let options = builder.options_mut();
    options.cache_size = 0;
    options.timeout = Duration::from_millis(ACME_DNS_QUERY_MS_MAX);
    builder.build()
}
