//! The workloads over Tenure's typed gRPC services.

use std::time::Duration;

use tenure_proto::v1::{
    CreateTokenRequest, EncryptRequest, GetSecretRequest, LoginAppRoleRequest, LookupSelfRequest,
    PutSecretRequest, RenewSelfRequest, auth_service_client::AuthServiceClient,
    kv_service_client::KvServiceClient, token_service_client::TokenServiceClient,
    transit_service_client::TransitServiceClient,
};
use tenure_tests::server_cluster::Outcome;
use tonic::{
    Status,
    metadata::{Ascii, MetadataValue},
    transport::Channel,
};

use super::{Fixture, VALUE_BYTES, Workload};
use crate::{
    closed_loop::{Repeat, Sample, Window, measure},
    tenure::{bearer, describe_status, with_token},
};

impl Fixture {
    /// Measures a workload over gRPC, with one client for each channel.
    ///
    /// # Errors
    /// Fails if no request completed.
    pub async fn measure_grpc(
        &self,
        workload: Workload,
        channels: Vec<Channel>,
        window: Window,
    ) -> Outcome<Sample> {
        let token = bearer(&self.token)?;
        let worker = |channel: Channel| {
            let (fixture, token) = (self.clone(), token.clone());
            Repeat(async move || {
                let sent = fixture.send(workload, channel.clone(), &token).await;
                sent.map_err(describe_status)
            })
        };
        measure(channels.into_iter().map(worker).collect(), window).await
    }

    async fn send(
        &self,
        workload: Workload,
        channel: Channel,
        token: &MetadataValue<Ascii>,
    ) -> Result<(), Status> {
        match workload {
            Workload::KvRead => {
                let request = GetSecretRequest {
                    mount: "kv".to_owned(),
                    path: self.next_secret(workload),
                    ..GetSecretRequest::default()
                };
                let mut kv = KvServiceClient::new(channel);
                kv.get_secret(with_token(request, token)).await?;
            }
            Workload::KvWriteNew | Workload::KvWriteOneKey => {
                let request = PutSecretRequest {
                    mount: "kv".to_owned(),
                    path: self.next_secret(workload),
                    data: [("password".to_owned(), "x".repeat(VALUE_BYTES))].into(),
                    ..PutSecretRequest::default()
                };
                let mut kv = KvServiceClient::new(channel);
                kv.put_secret(with_token(request, token)).await?;
            }
            Workload::TransitEncrypt => {
                let request = EncryptRequest {
                    mount: "transit".to_owned(),
                    key: "k".to_owned(),
                    plaintext: vec![b'x'; VALUE_BYTES],
                    ..EncryptRequest::default()
                };
                let mut transit = TransitServiceClient::new(channel);
                transit.encrypt(with_token(request, token)).await?;
            }
            Workload::TokenLookup => {
                let request = with_token(LookupSelfRequest::default(), token);
                TokenServiceClient::new(channel)
                    .lookup_self(request)
                    .await?;
            }
            Workload::TokenCreate => {
                let request = CreateTokenRequest {
                    ttl: Duration::from_hours(12).try_into().ok(),
                    ..CreateTokenRequest::default()
                };
                let mut tokens = TokenServiceClient::new(channel);
                tokens.create_token(with_token(request, token)).await?;
            }
            Workload::RenewOneToken => {
                let request = with_token(RenewSelfRequest::default(), token);
                TokenServiceClient::new(channel).renew_self(request).await?;
            }
            Workload::Login | Workload::LoginCounted | Workload::LoginUnderQuota => {
                let role = self.role(workload);
                let request = LoginAppRoleRequest {
                    mount: role.mount.to_owned(),
                    role_id: role.role_id.clone(),
                    secret_id: role.secret_id.clone(),
                };
                AuthServiceClient::new(channel)
                    .login_app_role(request)
                    .await?;
            }
        }
        Ok(())
    }
}
