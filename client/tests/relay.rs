//! Tests relaying of requests against in-process servers.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use fake::{Fake, ROOT, Running, Step, refusal};
use http::Request;
use prost::Message;
use prost::bytes::{BufMut, Bytes, BytesMut};
use tenure_client::{
    Client, Code, Relayed,
    proto::{self, Rpc},
};

mod fake;

fn client(servers: &[&Running]) -> Client {
    let addresses = servers.iter().map(|server| server.url());
    Client::builder().addresses(addresses).build().unwrap()
}

/// Returns a raw gRPC request that carries its own token.
fn call<R: Rpc>(message: &R) -> Request<Bytes> {
    let mut body = BytesMut::new();
    body.put_u8(0);
    body.put_u32(message.encoded_len() as u32);
    message.encode(&mut body).unwrap();
    Request::builder()
        .method("POST")
        .uri(R::METHOD)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("authorization", format!("Bearer {ROOT}"))
        .body(body.freeze())
        .unwrap()
}

async fn relay(client: &Client, request: &Request<Bytes>, repeatable: bool) -> Relayed {
    let deadline = Duration::from_secs(5);
    client.relay(request, repeatable, deadline).await.unwrap()
}

fn code_of(answer: &Relayed) -> Code {
    let status = answer
        .trailers
        .as_ref()
        .unwrap_or(&answer.headers)
        .get("grpc-status");
    Code::from_bytes(status.unwrap().as_bytes())
}

#[tokio::test]
async fn a_request_goes_on_to_the_node_that_serves() {
    let (sealed, open) = (Fake::new().serve().await, Fake::new().serve().await);
    let refused = refusal(Code::Unavailable, "SEALED", Some("no"));
    sealed.fake.push(Step::Fail(refused));
    let client = client(&[&sealed, &open]);
    let create = call(&proto::CreateTokenRequest::default());
    let answer = relay(&client, &create, false).await;
    assert_eq!(code_of(&answer), Code::Ok);
    let message = proto::CreateTokenResponse::decode(&answer.body[5..]).unwrap();
    assert!(!message.auth.unwrap().client_token.is_empty());
    assert_eq!(open.fake.calls(), ["create_token"]);
}

#[tokio::test]
async fn what_may_have_been_done_is_sent_again_only_if_it_is_repeatable() {
    for (repeatable, wanted) in [(false, Code::Unavailable), (true, Code::Ok)] {
        let (broken, open) = (Fake::new().serve().await, Fake::new().serve().await);
        let refused = refusal(Code::Unavailable, "LOST", Some("maybe"));
        broken.fake.push(Step::Fail(refused));
        let client = client(&[&broken, &open]);
        let create = call(&proto::CreateTokenRequest::default());
        // Without a retry, the error response is relayed to the caller.
        assert_eq!(code_of(&relay(&client, &create, repeatable).await), wanted);
        assert_eq!(open.fake.calls().len(), usize::from(repeatable));
    }
}
