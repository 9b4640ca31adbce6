//! The route `sys/events/subscribe`, which streams change events over a WebSocket. The token comes
//! only from the request's headers. The listener has already rejected pages of other origins.

use std::sync::Arc;

use tenure_backends::fields::{
    Field,
    FieldKind::{Bool, Text},
};

use super::{
    HttpCaller, ReplyFuture,
    body::Input,
    query::QueryParams,
    reject,
    route::{Route, read},
    websocket::Handshake,
};
use crate::{
    api::Services,
    error::Error,
    operations::{Refused, SubscribeRequest},
};

const JSON: Field = Field::new("json", Bool, "Must be true: events are sent only as JSON.");
const NAMESPACES: Field = Field::new(
    "namespaces",
    Text,
    "Must be empty, or `*` in a namespace without children: a subscription covers one namespace.",
);

/// The route of event subscriptions.
pub const ROUTE: Route = read("/v1/sys/events/subscribe/{event_type...}")
    .with_fields(&[JSON, NAMESPACES])
    .with_help("Streams the change events of kv secrets over a WebSocket.");

/// Opens a subscription, and responds with the upgrade that delivers its events.
pub fn subscribe(services: Arc<Services>, caller: HttpCaller, input: Input) -> ReplyFuture {
    let handshake = Handshake::from_request(&caller)
        .and_then(|valid| check_query(&input.query).map(|()| valid));
    let pattern = input.capture().unwrap_or_default().to_owned();
    let includes_children = input.query.get(&NAMESPACES).is_some();
    Box::pin(async move {
        let handshake = match handshake {
            Ok(handshake) => handshake,
            Err(error) => return reject(&services, &caller, Refused::from_error(&error)).await,
        };
        let request = caller.into_request(SubscribeRequest {
            pattern,
            includes_children,
        });
        let events = services
            .streams
            .subscribe_to_events(&services.pipeline, request);
        Ok(handshake.accept(events.await?))
    })
}

/// Rejects the parameters that are not implemented. A handshake has no place for warnings.
fn check_query(query: &QueryParams) -> Result<(), Error> {
    let others = query.undeclared(ROUTE.fields);
    let other = others.iter().find(|(_, json_value)| json_value != r#""""#);
    let problem = match other {
        Some(("filter", _)) => "filter: not supported; select the events in the client",
        Some(_) => "the only supported query parameters are json and namespaces, once each",
        None if !query.is_true(JSON.name) => {
            "json: must be true; protobuf events are not supported"
        }
        None if query.get(&NAMESPACES).is_some_and(|pattern| pattern != "*") => {
            "namespaces: a subscription covers one namespace; subscribe in each one separately"
        }
        None => return Ok(()),
    };
    Err(Error::invalid_argument(problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_query_parameter_is_ignored() {
        for (query, is_accepted) in [
            ("json=true", true),
            ("json=1&namespaces=*&filter=", true),
            ("", false),
            ("json=false", false),
            ("json=yes", false),
            ("json=true&json=false", false),
            ("json=true&filter=a", false),
            ("json=true&filter=&filter=a", false),
            ("json=true&namespaces=team", false),
            ("json=true&namespaces=*&namespaces=team", false),
            ("json=true&token=a", false),
        ] {
            let checked = check_query(&QueryParams::from_query(query).unwrap());
            assert_eq!(checked.is_ok(), is_accepted, "{query}");
        }
    }
}
