//! Creates and deletes the objects of the Kubernetes secrets engine, on the active node only.

mod creation;
mod deletion;

#[cfg(test)]
mod tests;

use std::time::Duration;

use futures_util::{StreamExt, stream};
use serde_json::Value;
use tenure_backends::kubernetes::{
    ApiResponse, ApiSettings, KubernetesCreation, KubernetesRevocation,
};
use tenure_outbound::https::SendError;
use tokio::time::Instant;

use super::{
    cloud_driver::{CloudDriver, until_outage},
    driver::{ClusterId, Creation, IsInTime},
    https::{self, Delivery, EgressPolicy, request_timeout},
    kubernetes_api, service_account,
};
use crate::limits::{KUBERNETES_CONCURRENT_REVOCATIONS, KUBERNETES_DELETE_MS_MAX};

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
    deletion::delete_all(&api, &credential.objects).await
}

/// Sends requests to an API server.
#[tonic::async_trait]
trait Api: Sync {
    /// Sends one request. A POST is never repeated.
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
        let delivery = match method {
            "POST" => Delivery::AtMostOnce,
            _ => Delivery::Repeatable,
        };

        let timeout = request_timeout(self.deadline);
        let (status, body) =
            https::request(&request, EgressPolicy::HttpsOnly, delivery, timeout).await?;
        Ok(ApiResponse::new(status, &body))
    }
}
