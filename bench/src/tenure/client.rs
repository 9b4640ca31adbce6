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
    client::Calls,
    limits::{HOUR, PAYLOAD_BYTES, TRIES_MAX},
    maker::{Made, Maker},
    system::MAKER,
};

fn bearer(token: &str) -> Outcome<MetadataValue<Ascii>> {
    let mut value = MetadataValue::try_from(format!("Bearer {token}"))
        .map_err(|_| "the token is not a valid header value".to_owned())?;
    value.set_sensitive(true);
    Ok(value)
}

/// Returns the benchmark's token creation request.
pub fn request(ttl: Duration) -> CreateTokenRequest {
    CreateTokenRequest {
        policies: vec!["default".to_owned()],
        ttl: duration(ttl),
        ..CreateTokenRequest::default()
    }
}

/// Returns the benchmark's lease grant request.
pub fn grant(ttl: Duration) -> GrantLeaseRequest {
    GrantLeaseRequest {
        path: "bench/service".to_owned(),
        payload: vec![7; PAYLOAD_BYTES],
        ttl: duration(ttl),
        ..GrantLeaseRequest::default()
    }
}

fn duration(of: Duration) -> Option<prost_types::Duration> {
    prost_types::Duration::try_from(of).ok()
}

fn with<T>(message: T, token: &MetadataValue<Ascii>) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("authorization", token.clone());
    request
}

fn failed(status: Status) -> String {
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
        let answer = self.secrets.write(with(call, &self.root)).await;
        answer.map(drop).map_err(failed)
    }

    /// Creates a batch token that may obtain leases, as root.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn batch(mut self, ttl: Duration) -> Outcome<Made<Token>> {
        let wish = CreateTokenRequest {
            policies: vec![MAKER.to_owned()],
            r#type: TokenType::Batch.into(),
            ..request(ttl)
        };
        let sent = Instant::now();
        let answer = self.tokens.create_token(with(wish, &self.root)).await;
        Ok(Made {
            thing: token_of(answer.map_err(failed)?.into_inner())?,
            due_from: sent + ttl,
            due_by: Instant::now() + ttl,
        })
    }
}

fn token_of(answer: CreateTokenResponse) -> Outcome<Token> {
    let auth = answer.auth.ok_or("the response contains no token")?;
    Ok(Token {
        header: bearer(&auth.client_token)?,
        text: auth.client_token,
    })
}

impl Calls for Client {
    type Token = Token;

    async fn create(&mut self) -> Outcome<Token> {
        let call = with(request(HOUR), &self.root);
        let answer = self.tokens.create_token(call).await.map_err(failed)?;
        token_of(answer.into_inner())
    }

    async fn create_child(&mut self, parent: Option<&Token>, ttl: Duration) -> Outcome<Token> {
        let mut wish = request(ttl);
        wish.policies.push(MAKER.to_owned());
        let caller = parent.map_or(&self.root, |parent| &parent.header);
        let answer = self.tokens.create_token(with(wish, caller)).await;
        token_of(answer.map_err(failed)?.into_inner())
    }

    async fn refuses(&mut self, token: &Token) -> Outcome<bool> {
        let call = with(LookupSelfRequest::default(), &token.header);
        match self.tokens.lookup_self(call).await {
            Ok(_) => Ok(false),
            Err(status) if status.code() == Code::Unauthenticated => Ok(true),
            Err(status) => Err(failed(status)),
        }
    }

    async fn lookup_self(&mut self, token: &Token) -> Outcome<()> {
        let call = with(LookupSelfRequest::default(), &token.header);
        let answer = self.tokens.lookup_self(call).await;
        answer.map(drop).map_err(failed)
    }

    async fn renew_self(&mut self, token: &Token) -> Outcome<()> {
        let call = with(RenewSelfRequest::default(), &token.header);
        let answer = self.tokens.renew_self(call).await;
        answer.map(drop).map_err(failed)
    }

    async fn revoke(&mut self, token: &Token) -> Outcome<()> {
        let token = token.text.clone();
        let call = with(RevokeTokenRequest { token }, &self.root);
        let answer = self.tokens.revoke_token(call).await;
        answer.map(drop).map_err(failed)
    }

    async fn grant(&mut self) -> Outcome<()> {
        let call = with(grant(HOUR), &self.root);
        let answer = self.leases.grant_lease(call).await;
        answer.map(drop).map_err(failed)
    }
}

/// A creator of leases under one path.
pub struct Leases {
    client: Client,
    owner: MetadataValue<Ascii>,
    path: String,
}

impl Leases {
    /// Returns one creator for each client. The leases belong to `owner`, or else to root.
    pub fn of(clients: Vec<Client>, owner: Option<&Token>, path: &str) -> Vec<Self> {
        let one = |client: Client| Self {
            owner: owner.map_or(&client.root, |owner| &owner.header).clone(),
            client,
            path: path.to_owned(),
        };
        clients.into_iter().map(one).collect()
    }

    /// Revokes all leases under the path.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn revoke_all(&mut self) -> Outcome<()> {
        let request = RevokePrefixRequest {
            prefix: self.path.clone(),
            force: false,
            // Do not wait for external credentials to be revoked.
            no_wait: true,
        };
        let call = with(request, &self.client.root);
        let answer = self.client.leases.revoke_prefix(call).await;
        answer.map(drop).map_err(failed)
    }
}

impl Maker for Leases {
    type Thing = String;

    async fn make(&mut self, _number: usize, ttl: Duration) -> Outcome<String> {
        let wish = GrantLeaseRequest {
            path: self.path.clone(),
            ..grant(ttl)
        };
        let answer = self
            .client
            .leases
            .grant_lease(with(wish, &self.owner))
            .await;
        Ok(answer.map_err(failed)?.into_inner().lease_id)
    }

    async fn refuses(&mut self, id: &String) -> Outcome<bool> {
        let lease_id = id.clone();
        let call = with(LookupLeaseRequest { lease_id }, &self.client.root);
        match self.client.leases.lookup_lease(call).await {
            Ok(_) => Ok(false),
            Err(status) if status.code() == Code::NotFound => Ok(true),
            Err(status) => Err(failed(status)),
        }
    }
}

/// A creator of database users, whose leases belong to one token.
pub struct Users {
    client: Client,
    owner: MetadataValue<Ascii>,
    role: &'static str,
}

impl Users {
    /// Returns one creator for each client.
    pub fn of(clients: Vec<Client>, owner: &Token, role: &'static str) -> Vec<Self> {
        let one = |client| Self {
            client,
            owner: owner.header.clone(),
            role,
        };
        clients.into_iter().map(one).collect()
    }
}

impl Maker for Users {
    type Thing = String;

    async fn make(&mut self, _number: usize, _ttl: Duration) -> Outcome<String> {
        let call = ReadRequest {
            path: format!("db/creds/{}", self.role),
            ..ReadRequest::default()
        };
        let mut answer = Ok(String::new());
        for _ in 0..TRIES_MAX {
            let made = self.client.secrets.read(with(call.clone(), &self.owner));
            answer = made.await.map(|made| made.into_inner().lease_id);
            // A retry may create an extra user, which is harmless.
            match &answer {
                Err(status) if status.code() == Code::Unavailable => {}
                _ => break,
            }
        }
        answer.map_err(failed)
    }

    /// Tests by renewing, because a revoked lease can still be looked up until its user is dropped.
    async fn refuses(&mut self, id: &String) -> Outcome<bool> {
        let call = RenewLeaseRequest {
            lease_id: id.clone(),
            increment: None,
        };
        let answer = self.client.leases.renew_lease(with(call, &self.owner));
        match answer.await {
            Ok(_) => Ok(false),
            Err(status) if status.code() == Code::NotFound => Ok(true),
            Err(status) => Err(failed(status)),
        }
    }
}
