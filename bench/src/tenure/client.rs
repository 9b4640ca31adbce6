//! The benchmark's requests to Tenure, over one gRPC channel.

use std::time::{Duration, Instant};

use tenure_client::proto::{
    CreateTokenRequest, CreateTokenResponse, GrantLeaseRequest, LookupLeaseRequest,
    LookupSelfRequest, ReadRequest, RenewLeaseRequest, RenewSelfRequest, RevokePrefixRequest,
    RevokeTokenRequest, TokenType, WriteRequest,
};
use tenure_proto::v1::{
    lease_service_client::LeaseServiceClient, secrets_service_client::SecretsServiceClient,
    token_service_client::TokenServiceClient,
};
use tenure_tests::server_cluster::Outcome;
use tonic::{
    Code, Request, Status,
    metadata::{Ascii, MetadataValue},
    transport::Channel,
};

use crate::{
    client::SystemClient,
    creator::{Created, Creator},
    limits::{ATTEMPTS_MAX, HOUR, PAYLOAD_BYTES},
    operation::Operation,
    system::CREATOR_POLICY,
};

/// Returns the value of the authorization header for a token.
pub fn bearer(token: &str) -> Outcome<MetadataValue<Ascii>> {
    let mut value = MetadataValue::try_from(format!("Bearer {token}"))
        .map_err(|_| "the token is not a valid header value".to_owned())?;
    value.set_sensitive(true);
    Ok(value)
}

/// Returns the benchmark's token creation request.
pub fn token_request(ttl: Duration) -> CreateTokenRequest {
    CreateTokenRequest {
        policies: vec!["default".to_owned()],
        ttl: duration(ttl),
        ..CreateTokenRequest::default()
    }
}

/// Returns the benchmark's lease grant request.
pub fn lease_request(ttl: Duration) -> GrantLeaseRequest {
    GrantLeaseRequest {
        path: "bench/service".to_owned(),
        payload: vec![7; PAYLOAD_BYTES],
        ttl: duration(ttl),
        ..GrantLeaseRequest::default()
    }
}

fn duration(value: Duration) -> Option<prost_types::Duration> {
    prost_types::Duration::try_from(value).ok()
}

/// Returns a request with an authorization header.
pub fn with_token<T>(message: T, token: &MetadataValue<Ascii>) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("authorization", token.clone());
    request
}

/// Formats a status as an error message.
pub fn describe_status(status: Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

/// A token and its authorization header.
#[derive(Clone)]
pub struct Token {
    text: String,
    header: MetadataValue<Ascii>,
}

/// A client of one node.
pub struct Client {
    tokens: TokenServiceClient<Channel>,
    leases: LeaseServiceClient<Channel>,
    secrets: SecretsServiceClient<Channel>,
    root: MetadataValue<Ascii>,
}

impl Client {
    /// Creates a client that uses the root token.
    pub(super) fn new(channel: &Channel, root: &str) -> Outcome<Self> {
        Ok(Self {
            tokens: TokenServiceClient::new(channel.clone()),
            leases: LeaseServiceClient::new(channel.clone()),
            secrets: SecretsServiceClient::new(channel.clone()),
            root: bearer(root)?,
        })
    }

    /// Sends one request. A lookup or a renewal uses `token`.
    pub(super) async fn send(&mut self, operation: Operation, token: &Token) -> Outcome<()> {
        match operation {
            Operation::Create => self.create_token().await.map(drop),
            Operation::LookupSelf => self.lookup_self(token).await,
            Operation::RenewSelf => {
                let call = with_token(RenewSelfRequest::default(), &token.header);
                self.tokens
                    .renew_self(call)
                    .await
                    .map(drop)
                    .map_err(describe_status)
            }
            Operation::GrantLease => {
                let call = with_token(lease_request(HOUR), &self.root);
                self.leases
                    .grant_lease(call)
                    .await
                    .map(drop)
                    .map_err(describe_status)
            }
        }
    }

    /// Writes the JSON object `data` to a path, as root.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn write(&mut self, path: &str, data: &str) -> Outcome<()> {
        let call = WriteRequest {
            path: path.to_owned(),
            data: data.as_bytes().to_vec(),
            ..WriteRequest::default()
        };
        let response = self.secrets.write(with_token(call, &self.root)).await;
        response.map(drop).map_err(describe_status)
    }

    /// Creates a batch token that may obtain leases, as root.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn create_batch_token(mut self, ttl: Duration) -> Outcome<Created<Token>> {
        let message = CreateTokenRequest {
            policies: vec![CREATOR_POLICY.to_owned()],
            r#type: TokenType::Batch.into(),
            ..token_request(ttl)
        };
        let sent = Instant::now();
        let response = self
            .tokens
            .create_token(with_token(message, &self.root))
            .await;
        Ok(Created {
            item: parse_token(response.map_err(describe_status)?.into_inner())?,
            earliest_expiry: sent + ttl,
            latest_expiry: Instant::now() + ttl,
        })
    }
}

fn parse_token(response: CreateTokenResponse) -> Outcome<Token> {
    let auth = response.auth.ok_or("the response contains no token")?;
    Ok(Token {
        header: bearer(&auth.client_token)?,
        text: auth.client_token,
    })
}

impl SystemClient for Client {
    type Token = Token;

    async fn create_token(&mut self) -> Outcome<Token> {
        let call = with_token(token_request(HOUR), &self.root);
        let response = self
            .tokens
            .create_token(call)
            .await
            .map_err(describe_status)?;
        parse_token(response.into_inner())
    }

    async fn create_child(&mut self, parent: Option<&Token>, ttl: Duration) -> Outcome<Token> {
        let mut message = token_request(ttl);
        message.policies.push(CREATOR_POLICY.to_owned());
        let caller = parent.map_or(&self.root, |parent| &parent.header);
        let response = self.tokens.create_token(with_token(message, caller)).await;
        parse_token(response.map_err(describe_status)?.into_inner())
    }

    async fn rejects_token(&mut self, token: &Token) -> Outcome<bool> {
        let call = with_token(LookupSelfRequest::default(), &token.header);
        match self.tokens.lookup_self(call).await {
            Ok(_) => Ok(false),
            Err(status) if status.code() == Code::Unauthenticated => Ok(true),
            Err(status) => Err(describe_status(status)),
        }
    }

    async fn lookup_self(&mut self, token: &Token) -> Outcome<()> {
        let call = with_token(LookupSelfRequest::default(), &token.header);
        self.tokens
            .lookup_self(call)
            .await
            .map(drop)
            .map_err(describe_status)
    }

    async fn revoke(&mut self, token: &Token) -> Outcome<()> {
        let token = token.text.clone();
        let call = with_token(RevokeTokenRequest { token }, &self.root);
        self.tokens
            .revoke_token(call)
            .await
            .map(drop)
            .map_err(describe_status)
    }
}

/// A creator of leases under one path.
pub struct LeaseCreator {
    client: Client,
    owner: MetadataValue<Ascii>,
    path: String,
}

impl LeaseCreator {
    /// Returns one creator for each client. The leases belong to `owner`, or else to root.
    pub fn for_clients(clients: Vec<Client>, owner: Option<&Token>, path: &str) -> Vec<Self> {
        let new_creator = |client: Client| Self {
            owner: owner.map_or(&client.root, |owner| &owner.header).clone(),
            client,
            path: path.to_owned(),
        };
        clients.into_iter().map(new_creator).collect()
    }

    /// Revokes all leases under the path.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn revoke_all(&mut self) -> Outcome<()> {
        let request = RevokePrefixRequest {
            prefix: self.path.clone(),
            // Do not wait for external credentials to be revoked.
            no_wait: true,
            ..RevokePrefixRequest::default()
        };
        let call = with_token(request, &self.client.root);
        self.client
            .leases
            .revoke_prefix(call)
            .await
            .map(drop)
            .map_err(describe_status)
    }
}

impl Creator for LeaseCreator {
    type Item = String;

    async fn create(&mut self, _number: usize, ttl: Duration) -> Outcome<String> {
        let message = GrantLeaseRequest {
            path: self.path.clone(),
            ..lease_request(ttl)
        };
        let response = self
            .client
            .leases
            .grant_lease(with_token(message, &self.owner))
            .await;
        Ok(response.map_err(describe_status)?.into_inner().lease_id)
    }

    async fn rejects(&mut self, id: &String) -> Outcome<bool> {
        let lease_id = id.clone();
        let call = with_token(LookupLeaseRequest { lease_id }, &self.client.root);
        match self.client.leases.lookup_lease(call).await {
            Ok(_) => Ok(false),
            Err(status) if status.code() == Code::NotFound => Ok(true),
            Err(status) => Err(describe_status(status)),
        }
    }
}

/// A creator of database users, whose leases belong to one token.
pub struct DatabaseUserCreator {
    client: Client,
    owner: MetadataValue<Ascii>,
    role: &'static str,
}

impl DatabaseUserCreator {
    /// Returns one creator for each client.
    pub fn for_clients(clients: Vec<Client>, owner: &Token, role: &'static str) -> Vec<Self> {
        let new_creator = |client| Self {
            client,
            owner: owner.header.clone(),
            role,
        };
        clients.into_iter().map(new_creator).collect()
    }
}

impl Creator for DatabaseUserCreator {
    type Item = String;

    async fn create(&mut self, _number: usize, _ttl: Duration) -> Outcome<String> {
        let call = ReadRequest {
            path: format!("db/creds/{}", self.role),
            ..ReadRequest::default()
        };
        let mut response = Ok(String::new());
        for _ in 0..ATTEMPTS_MAX {
            let read = self
                .client
                .secrets
                .read(with_token(call.clone(), &self.owner));
            response = read.await.map(|read| read.into_inner().lease_id);
            // A retry may create an extra user, which is harmless.
            match &response {
                Err(status) if status.code() == Code::Unavailable => {}
                _ => break,
            }
        }
        response.map_err(describe_status)
    }

    /// Tests by renewing, because a revoked lease can still be looked up until its user is dropped.
    async fn rejects(&mut self, id: &String) -> Outcome<bool> {
        let call = RenewLeaseRequest {
            lease_id: id.clone(),
            increment: None,
        };
        let response = self
            .client
            .leases
            .renew_lease(with_token(call, &self.owner));
        match response.await {
            Ok(_) => Ok(false),
            Err(status) if status.code() == Code::NotFound => Ok(true),
            Err(status) => Err(describe_status(status)),
        }
    }
}
