//! The Rust SDK for Tenure.
//!
//! A [`Client`] takes several node addresses. It sends each call to the node that last responded,
//! and fails over to the next one if that node is down. A single address may be a load
//! balancer: the client reconnects when the node behind it cannot serve. Every call returns within its deadline. A
//! call that may already have been applied is never resent, unless it is read-only or has a request
//! ID. Behind a proxy that does not forward HTTP/2, the client falls back to gRPC-Web.
//!
//! ```no_run
//! # async fn example() -> Result<(), tenure_client::Error> {
//! use std::time::Duration;
//! use tenure_client::{Client, Secret, proto, proto_duration};
//!
//! let client = Client::builder()
//!     .addresses(["https://tenure-0:8200", "https://tenure-1:8200"])
//!     .ca_pem(std::fs::read("ca.pem").unwrap_or_default())
//!     .token(Secret::new(std::env::var("TENURE_TOKEN").unwrap_or_default()))
//!     .build()?;
//! let child = client
//!     .create_token(proto::CreateTokenRequest {
//!         policies: vec!["default".into()],
//!         ttl: proto_duration(Duration::from_secs(3600)),
//!         ..Default::default()
//!     })
//!     .await?;
//! println!("created a token with accessor {}", child.accessor);
//! # Ok(())
//! # }
//! ```
//!
//! A [`Session`] stays logged in, and its [`Handle`]s always hold the current secret or a valid
//! credential:
//!
//! ```no_run
//! # async fn example(client: tenure_client::Client) -> Result<(), tenure_client::Error> {
//! use tenure_client::AuthMethod;
//!
//! let session = client.session(AuthMethod::kubernetes("orders")).await?;
//! let settings = session.track_secret("secret", "orders/settings").await?;
//! println!("version {}", settings.current()?.version);
//! let database = session.maintain_database_credential("database", "orders").await?;
//! println!("connecting as {}", database.current()?.username);
//! # Ok(())
//! # }
//! ```
//!
//! [`Client::login`] gets a token from an auth method once:
//!
//! ```no_run
//! # async fn example(client: tenure_client::Client) -> Result<(), tenure_client::Error> {
//! let login = client.login("userpass/login/alice", br#"{"password": "right"}"#).await?;
//! let secret = login.client.read("secret/data/app", &[]).await?;
//! # Ok(())
//! # }
//! ```
//!
//! A [`Renewer`] renews the client's token and leases in the background, across failovers, and
//! reports when it is time to log in again:
//!
//! ```no_run
//! # async fn example(client: tenure_client::Client) -> Result<(), tenure_client::Error> {
//! use tenure_client::{Renewable, RenewalEvent, proto};
//!
//! let renewer = client.renewer().and_token(None);
//! let lease = client
//!     .grant_lease(proto::GrantLeaseRequest {
//!         path: "workers/7".into(),
//!         ..Default::default()
//!     })
//!     .await?;
//! renewer.add_lease(lease.lease_id, None)?;
//! loop {
//!     match renewer.next().await {
//!         (Renewable::Token, RenewalEvent::ReachedMax { .. } | RenewalEvent::Gone { .. }) => break, // log in again
//!         (Renewable::Lease(id), RenewalEvent::Gone { reason }) => println!("lost lease {id}: {reason}"),
//!         _ => {}
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`Client::watch`] streams lease events, and resumes on another node after a failure:
//!
//! ```no_run
//! # async fn example(client: tenure_client::Client) -> Result<(), tenure_client::Error> {
//! use tenure_client::proto::{LeaseEventKind, WatchRequest, lease_event::Subject};
//!
//! let mut watch = client.watch(WatchRequest {
//!     prefix: "workers".into(),
//!     ..Default::default()
//! });
//! loop {
//!     for event in watch.next().await?.events {
//!         if let (LeaseEventKind::Expired, Some(Subject::LeaseId(id))) = (event.kind(), &event.subject) {
//!             println!("lease {id} expired");
//!         }
//!     }
//! }
//! # }
//! ```

mod audit;
mod auth;
mod backup;
mod builder;
mod call;
mod cluster;
mod credentials;
mod error;
mod health;
mod keep_alive;
mod keys;
mod kv;
mod kv_watch;
mod leases;
mod limits;
mod lockout;
mod mfa;
mod mounts;
mod namespace;
mod namespaces;
mod node;
mod policies;
mod quotas;
mod relay;
mod renewer;
mod retry;
mod scope;
mod seal;
mod secret;
mod secrets;
mod session;
mod stream;
mod token_count;
mod token_roles;
mod tokens;
mod transit;
mod transport;
mod watch;
mod wire;
mod wrapping;

pub use auth::Login;
pub use backup::Snapshot;
pub use builder::Builder;
pub use call::Client;
pub use cluster::{JoinToken, Peer};
pub use error::{Applied, Error, ErrorKind, INVALID_TOKEN};
pub use health::Health;
pub use keep_alive::KeepAlive;
pub use kv_watch::KvWatch;
pub use limits::{CONNECT_TIMEOUT_MS, DEADLINE_MS, READ_ATTEMPT_MS, RENEWER_LEASES_MAX};
pub use mfa::{MfaMethod, MfaRequirement};
pub use namespace::NAMESPACE_HEADER;
pub use policies::CapabilitiesOf;
pub use relay::{APPLIED_HEADER, REQUEST_ID_HEADER, Relayed, remove_connection_headers};
pub use renewer::{LeaseTerms, Renewable, RenewableKey, RenewalEvent, Renewer};
pub use seal::InitKeys;
pub use secret::Secret;
pub use session::{
    AuthMethod, AwsCredential, DatabaseCredential, Handle, IdentityToken, LeaseLoss,
    MaintainedLease, Session,
};
pub use tenure_proto::MFA_HEADER;
pub use token_count::scanned_share;
/// gRPC status codes.
pub use tonic::Code;
pub use transport::PROBE_HEADER;
pub use watch::Watch;

/// The protobuf messages of the API, and the well-known types that they use.
pub mod proto {
    pub use prost_types::{Duration, Timestamp};
    pub use tenure_proto::{Rpc, v1::*};
}

/// Converts a duration for use in a message field, capped at protobuf's maximum.
pub fn proto_duration(duration: std::time::Duration) -> Option<proto::Duration> {
    let longest = proto::Duration {
        seconds: i64::try_from(limits::DURATION_SECONDS_MAX).unwrap_or(i64::MAX),
        nanos: 0,
    };
    let duration = proto::Duration::try_from(duration).ok();
    Some(
        duration
            .filter(|duration| duration.seconds < longest.seconds)
            .unwrap_or(longest),
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    #[test]
    fn durations_are_capped_at_the_protobuf_maximum() {
        let seconds = |duration| super::proto_duration(duration).map(|capped| capped.seconds);
        assert_eq!(seconds(Duration::from_secs(3600)), Some(3600));
        assert_eq!(seconds(Duration::MAX), Some(315_576_000_000));
    }
}
