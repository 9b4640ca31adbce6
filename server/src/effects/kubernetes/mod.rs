//! Creates and deletes the objects of the Kubernetes secrets engine, on the active node only, and sends
//! the other requests of that engine.

mod creation;
mod deletion;
mod throttling;

#[cfg(test)]
mod tests;

use std::time::Duration;

use futures_util::{StreamExt, stream};
use serde_json::Value;
use tenure_backends::{
    external_call::{HttpError, HttpResponse, HttpResult, OutboundCall},
    kubernetes::{ApiResponse, ApiSettings, KubernetesCreation, KubernetesRevocation},
};
use tenure_core::outbound::HttpsRequest;
use tenure_outbound::{
    https::{FullResponse, SendError, request_with_headers},
    limits::OUTBOUND_RESPONSE_BYTES_MAX,
    retry::{RetryPolicy, Verdict, retry_after},
};
use tokio::time::Instant;

use self::throttling::Patient;
use super::{
    cloud_driver::{CloudDriver, until_outage},
    driver::{ClusterId, Creation, IsInTime},
    https::{Delivery, EgressPolicy, log_failure, request_timeout},
    kubernetes_api, service_account,
};
use crate::limits::{HTTPS_RETRIES, KUBERNETES_CONCURRENT_REVOCATIONS, KUBERNETES_DELETE_MS_MAX};

/// The Kubernetes driver.
pub(super) struct KubernetesDriver;

#[tonic::async_trait]
impl CloudDriver for KubernetesDriver {
    type Creation = KubernetesCreation;
    type Revocation = KubernetesRevocation;

    async fn create(
        &self,
        spec: &KubernetesCreation,
        cluster: Option<ClusterId>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> Creation {
        let api = HttpsApi {
            settings: &spec.server,
            deadline,
        };
        let api = Patient::new(&api, is_in_time, deadline);
        creation::create(&api, spec, cluster, is_in_time).await
    }

    async fn revoke(
        &self,
        credentials: &[KubernetesRevocation],
    ) -> Result<Vec<Option<String>>, String> {
        let deletions: Vec<_> = credentials.iter().map(revoke_one).collect();
        let mut deletions = stream::iter(deletions).buffered(KUBERNETES_CONCURRENT_REVOCATIONS);

        // During an outage, each further deletion could take as long to fail.
        let mut results = Vec::new();
        while !results.last().is_some_and(Result::is_err)
            && let Some(result) = deletions.next().await
        {
            results.push(result);
        }

        until_outage(results)
    }
}

async fn revoke_one(credential: &KubernetesRevocation) -> Result<Option<String>, String> {
    let api = HttpsApi {
        settings: &credential.server,
        deadline: Instant::now() + Duration::from_millis(KUBERNETES_DELETE_MS_MAX),
    };
    let api = Patient::new(&api, &|| true, api.deadline);
    deletion::delete_all(&api, &credential.objects).await
}

/// Sends requests to an API server.
#[tonic::async_trait]
trait Api: Sync {
    /// Sends one request. A POST is never repeated if it may have had an effect.
    async fn send(
        &self,
        method: &'static str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<ApiResponse, SendError>;
}

struct HttpsApi<'a> {
    settings: &'a ApiSettings,
    deadline: Instant,
}

#[tonic::async_trait]
impl Api for HttpsApi<'_> {
    async fn send(
        &self,
        method: &'static str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<ApiResponse, SendError> {
        let address = self.settings.address_access();
        let address = address.and_then(|node| kubernetes_api::api_url_for_mount(node).ok());
        // The pod's token is read on each use, because Kubernetes rotates it.
        let pod = match self.settings.pod_access() {
            Some(node) => service_account::read_for_mount(node).await,
            None => None,
        };
        let server = self
            .settings
            .resolve(address.as_deref(), pod.as_ref())
            .map_err(str::to_owned)?;

        let request = match body {
            Some(body) => server.with_body(method, path, body),
            None => server.get(path),
        };
        let response = send(&request, self.deadline).await?;

        Ok(ApiResponse {
            retry_after: retry_after(response.headers()),
            ..ApiResponse::new(response.status().as_u16(), response.body())
        })
    }
}

/// Sends a request whose response a handler needs, by the rules of `HttpMode::Kubernetes`.
pub(super) async fn send_for_handler(call: &OutboundCall, deadline: Instant) -> HttpResult {
    let delivery = match call.request.method {
        "GET" => Delivery::Repeatable,
        _ => Delivery::AtMostOnce,
    };
    let is_throttled = |sent: &Result<FullResponse, SendError>| {
        sent.as_ref().is_ok_and(|response| response.status() == 429)
    };

    // Failures have a small number of retries. Throttling is limited only by time.
    let after_failures = RetryPolicy::new(delivery, HTTPS_RETRIES, deadline);
    let attempt = || async {
        let sent = send(&call.request, deadline).await;
        let verdict = if is_throttled(&sent) {
            Verdict::Final
        } else {
            Verdict::for_result(&sent)
        };
        (sent, verdict)
    };
    let round = || async {
        let sent = after_failures.run(attempt).await;
        let verdict = match &sent {
            Ok(response) if is_throttled(&sent) => {
                throttling::verdict(retry_after(response.headers()))
            }
            _ => Verdict::Final,
        };
        (sent, verdict)
    };

    let sent = throttling::policy(deadline).run(round).await;
    let response = sent.map_err(|error| log_failure(call, HttpError::outage(error.problem)))?;
    Ok(HttpResponse::new(
        response.status().as_u16(),
        response.into_body(),
    ))
}

async fn send(request: &HttpsRequest, deadline: Instant) -> Result<FullResponse, SendError> {
    let delivery = match request.method {
        "POST" => Delivery::AtMostOnce,
        _ => Delivery::Repeatable,
    };

    let timeout = request_timeout(deadline);
    let body_max = OUTBOUND_RESPONSE_BYTES_MAX;
    request_with_headers(
        request,
        EgressPolicy::HttpsOnly,
        delivery,
        body_max,
        timeout,
    )
    .await
}
