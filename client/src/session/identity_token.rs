//! Handles that hold a valid identity token, and attach it to calls to other gRPC services.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};
use tonic::{Request, Status, metadata::AsciiMetadataValue, service::Interceptor};
use zeroize::Zeroizing;

use super::{
    Session,
    handle::Handle,
    lifetime::Lifetime,
    task::{BACKOFF, wait_after},
};
use crate::{call::Client, error::Error, secret::Secret};

/// A signed JWT that proves the session's entity to another service.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct IdentityToken {
    /// The JWT.
    pub token: Secret,
    /// Its audience.
    pub client_id: String,
}

/// A token with its validity.
struct Issued {
    token: IdentityToken,
    lifetimes: Vec<Arc<Lifetime>>,
    replace_at: Instant,
}

async fn issue(client: &Client, path: &str) -> Result<Issued, Error> {
    let requested_at = Instant::now();
    let data = Zeroizing::new(client.read(path, &[]).await?.data);
    let (token, ttl) = parse(&data)?;
    Ok(Issued {
        token,
        lifetimes: vec![Arc::new(Lifetime::new(requested_at, Some(ttl), false))],
        replace_at: requested_at + ttl / 2,
    })
}

/// Returns the token in a response, and how long it is certain to be valid.
fn parse(data: &[u8]) -> Result<(IdentityToken, Duration), Error> {
    let data: serde_json::Value = serde_json::from_slice(data).unwrap_or_default();
    let ttl = data["ttl"].as_u64().and_then(|ttl| u32::try_from(ttl).ok());
    let (Some(token), Some(client_id), Some(ttl)) =
        (data["token"].as_str(), data["client_id"].as_str(), ttl)
    else {
        return Err(Error::protocol(
            "the server's response has no identity token",
        ));
    };
    if ttl < 2 {
        return Err(Error::config("the role's ttl must be at least 2 seconds"));
    }
    let token = IdentityToken {
        token: Secret::new(token),
        client_id: client_id.to_owned(),
    };
    // The expiry time is rounded down to a whole second.
    Ok((token, Duration::from_secs(u64::from(ttl - 1))))
}

impl Session {
    /// Returns a handle that always holds a valid identity token of a role. The token is replaced
    /// after half of its TTL.
    ///
    /// The handle is a tonic [`Interceptor`] that sends the token as `authorization: Bearer`. Pass
    /// it to a generated client's `with_interceptor`, on a channel with TLS. Without a valid token,
    /// a call fails with `UNAVAILABLE` and is not sent.
    ///
    /// # Errors
    /// Fails if the first token cannot be issued. Replacements are retried until they succeed.
    pub async fn maintain_identity_token(
        &self,
        role: &str,
    ) -> Result<Handle<IdentityToken>, Error> {
        let client = self.client();
        let path = format!("identity/oidc/token/{role}");
        let first = issue(&client, &path).await?;
        let mut replace_at = first.replace_at;

        Ok(Handle::start(
            self,
            first.token,
            first.lifetimes,
            |publisher| async move {
                let mut backoff = BACKOFF;
                loop {
                    sleep_until(replace_at).await;
                    match issue(&client, &path).await {
                        Ok(next) => {
                            replace_at = next.replace_at;
                            backoff.reset();
                            publisher.publish(next.token, next.lifetimes);
                        }
                        Err(error) => {
                            tracing::warn!(%error, "failed to replace an identity token");
                            publisher.report(&error);
                            wait_after(&mut backoff, &error).await;
                        }
                    }
                }
            },
        ))
    }
}

impl Interceptor for Handle<IdentityToken> {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let current = self.current();
        let current = current.map_err(|error| Status::unavailable(error.to_string()))?;
        let header = Zeroizing::new(format!("Bearer {}", current.token.expose()));
        let mut value = AsciiMetadataValue::try_from(header.as_str())
            .map_err(|_| Status::internal("the identity token is not a valid header value"))?;
        value.set_sensitive(true);
        request.metadata_mut().insert("authorization", value);
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_counts_as_expired_one_second_early() {
        let (token, ttl) = parse(br#"{"token":"t","client_id":"c","ttl":60}"#).unwrap();
        assert_eq!((token.token.expose(), ttl.as_secs()), ("t", 59));
        assert!(parse(br#"{"token":"t","client_id":"c","ttl":0}"#).is_err());
        assert!(parse(b"{}").is_err());
    }
}
