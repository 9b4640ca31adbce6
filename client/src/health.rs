//! Health checks of one node, through `grpc.health.v1`.

use tonic::Code;
use tonic_health::pb::{
    HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus,
};

use crate::{
    call::{Client, Scope},
    error::Error,
    retry::Idempotency,
    wire::{decode, encode},
};

pub(crate) const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";

/// The health of a service on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The service is healthy.
    Serving,
    /// The service is currently unhealthy.
    NotServing,
    /// The service or its health is unknown to the node.
    Unknown,
}

impl Client {
    /// Checks the health of the node at the first address. Sends no token.
    ///
    /// `service` selects the check: `""` for the process and its disk, `tenure.ready` for whether
    /// it can serve requests, or `tenure.active` for whether it is the active node.
    pub async fn health(&self, service: &str) -> Result<Health, Error> {
        let request = HealthCheckRequest {
            service: service.to_owned(),
        };
        let client = self.without_token();
        let response = client
            .send(
                Scope::FirstNode,
                Idempotency::Repeatable,
                HEALTH_CHECK,
                encode(&request),
            )
            .await
            .and_then(decode::<HealthCheckResponse>);

        match response {
            Ok(response) => Ok(match response.status() {
                ServingStatus::Serving => Health::Serving,
                ServingStatus::NotServing => Health::NotServing,
                ServingStatus::Unknown | ServingStatus::ServiceUnknown => Health::Unknown,
            }),
            Err(error) if error.code() == Code::NotFound => Ok(Health::Unknown),
            Err(error) => Err(error),
        }
    }
}
