//! The methods of the SPIFFE Workload API.

use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt};
use prost_types::{ListValue, Struct, value::Kind};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tonic::{Code, Request, Response, Status};

use super::jwt::Jwt;
use super::proto::{self, spiffe_workload_api_server::SpiffeWorkloadApi};
use super::source::{Source, SourceError, unusable};
use super::state::State;
use super::trust::Trust;

type Reply<T> = Result<Response<T>, Status>;
type Updates<T> = BoxStream<'static, Result<T, Status>>;

pub(super) struct WorkloadApi {
    pub source: Arc<Source>,
    /// Limits the calls that local clients cause on the cluster.
    pub mints: Semaphore,
}

/// Rejects a request without the header that the specification requires against forged requests.
pub(super) fn require_header(request: Request<()>) -> Result<Request<()>, Status> {
    match request.metadata().get("workload.spiffe.io") {
        Some(value) if value == "true" => Ok(request),
        _ => Err(Status::invalid_argument(
            "the header workload.spiffe.io: true is required",
        )),
    }
}

fn not_ready() -> Status {
    Status::unavailable("the agent has no identity at the moment; see its log")
}

/// Returns the trust list. A denied agent serves nothing, because its list may be out of date.
fn trust(state: &State) -> Result<Arc<Trust>, Status> {
    if state.is_denied {
        return Err(Status::permission_denied("the agent's identity is denied"));
    }
    state.trust.clone().ok_or_else(not_ready)
}

impl WorkloadApi {
    /// Streams each new value of `view`. Once the stream is open, only a denial closes it.
    fn stream<T>(&self, view: fn(&State) -> Result<T, Status>) -> Reply<Updates<T>>
    where
        T: Clone + PartialEq + Send + 'static,
    {
        let mut states = self.source.state.subscribe();
        let first = view(&states.borrow_and_update())?;
        let later = stream::try_unfold(
            (states, first.clone()),
            move |(mut states, sent)| async move {
                while states.changed().await.is_ok() {
                    let next = view(&states.borrow_and_update());
                    match next {
                        Ok(next) if next != sent => {
                            return Ok(Some((next.clone(), (states, next))));
                        }
                        Err(status) if status.code() != Code::Unavailable => return Err(status),
                        _ => {}
                    }
                }
                Ok(None)
            },
        );
        Ok(Response::new(
            stream::iter([Ok(first)]).chain(later).boxed(),
        ))
    }

    async fn mint_jwt(&self, audience: &[String]) -> Result<proto::Jwtsvid, Status> {
        let source = &self.source;
        let _slot = self.mints.acquire().await;
        trust(&source.state.borrow())?;
        let session = source.sessions.borrow().clone().ok_or_else(not_ready)?;

        let minted = async {
            let data = json!({ "audience": audience });
            let svid = source
                .mint(&session.client, "mintjwt", &data, "token")
                .await?;
            let jwt = Jwt::parse(&svid).ok_or_else(|| unusable("invalid JWT"))?;
            source
                .catch_up(&session.client, jwt.subject.sequence)
                .await?;
            let spiffe_id = jwt.subject.spiffe_id;
            Ok(proto::Jwtsvid { spiffe_id, svid })
        };
        let minted = minted
            .await
            .inspect_err(|error| source.report(&session, "mint a JWT", error));

        trust(&source.state.borrow())?;
        minted.map_err(|error| match &error {
            SourceError::Cluster(cause)
                if matches!(cause.code(), Code::InvalidArgument | Code::PermissionDenied) =>
            {
                Status::new(cause.code(), cause.message())
            }
            _ => Status::unavailable(error.to_string()),
        })
    }
}

#[tonic::async_trait]
impl SpiffeWorkloadApi for WorkloadApi {
    type FetchX509SVIDStream = Updates<proto::X509svidResponse>;
    type FetchX509BundlesStream = Updates<proto::X509BundlesResponse>;
    type FetchJWTBundlesStream = Updates<proto::JwtBundlesResponse>;

    async fn fetch_x509svid(
        &self,
        _: Request<proto::X509svidRequest>,
    ) -> Reply<Self::FetchX509SVIDStream> {
        self.stream(|state| {
            let bundle = trust(state)?.x509_authorities.concat();
            let svid = state.svid.as_ref().ok_or_else(not_ready)?;
            let svids = vec![proto::X509svid {
                spiffe_id: svid.leaf.subject.spiffe_id.clone(),
                x509_svid: svid.leaf.der.clone(),
                x509_svid_key: svid.key.to_vec(),
                bundle,
            }];
            Ok(proto::X509svidResponse { svids })
        })
    }

    async fn fetch_x509_bundles(
        &self,
        _: Request<proto::X509BundlesRequest>,
    ) -> Reply<Self::FetchX509BundlesStream> {
        self.stream(|state| {
            let trust = trust(state)?;
            let bundles = [(trust.id.clone(), trust.x509_authorities.concat())].into();
            Ok(proto::X509BundlesResponse { bundles })
        })
    }

    async fn fetch_jwt_bundles(
        &self,
        _: Request<proto::JwtBundlesRequest>,
    ) -> Reply<Self::FetchJWTBundlesStream> {
        self.stream(|state| {
            let trust = trust(state)?;
            let keys = json!({ "keys": trust.jwt_authorities }).to_string();
            let bundles = [(trust.id.clone(), keys.into_bytes())].into();
            Ok(proto::JwtBundlesResponse { bundles })
        })
    }

    async fn fetch_jwtsvid(
        &self,
        request: Request<proto::JwtsvidRequest>,
    ) -> Reply<proto::JwtsvidResponse> {
        let request = request.into_inner();
        if request.audience.is_empty() {
            return Err(Status::invalid_argument("audience is required"));
        }
        let svid = self.mint_jwt(&request.audience).await?;
        if !request.spiffe_id.is_empty() && request.spiffe_id != svid.spiffe_id {
            let message = format!("the agent's only identity is {}", svid.spiffe_id);
            return Err(Status::permission_denied(message));
        }
        Ok(Response::new(proto::JwtsvidResponse { svids: vec![svid] }))
    }

    async fn validate_jwtsvid(
        &self,
        request: Request<proto::ValidateJwtsvidRequest>,
    ) -> Reply<proto::ValidateJwtsvidResponse> {
        let request = request.into_inner();
        let trust = trust(&self.source.state.borrow())?;
        let invalid = |problem| Status::invalid_argument(format!("invalid JWT: {problem}"));
        let jwt = Jwt::parse(&request.svid).ok_or_else(|| invalid("it is malformed"))?;
        let claims = jwt.validate(&trust, &request.audience).map_err(invalid)?;
        Ok(Response::new(proto::ValidateJwtsvidResponse {
            spiffe_id: jwt.subject.spiffe_id.clone(),
            claims: claims.as_object().map(to_struct),
        }))
    }
}

fn to_struct(object: &serde_json::Map<String, Value>) -> Struct {
    let fields = object
        .iter()
        .map(|(name, value)| (name.clone(), to_value(value)));
    Struct {
        fields: fields.collect(),
    }
}

fn to_value(value: &Value) -> prost_types::Value {
    let kind = match value {
        Value::Null => Kind::NullValue(0),
        Value::Bool(flag) => Kind::BoolValue(*flag),
        Value::Number(number) => Kind::NumberValue(number.as_f64().unwrap_or_default()),
        Value::String(text) => Kind::StringValue(text.clone()),
        Value::Array(items) => Kind::ListValue(ListValue {
            values: items.iter().map(to_value).collect(),
        }),
        Value::Object(object) => Kind::StructValue(to_struct(object)),
    };
    kind.into()
}
