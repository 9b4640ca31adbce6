//! Tests the isolation of namespaces. A tenant, its sibling and the root get the same content under the
//! same names. The tenant then makes every call, also with the IDs of the other two, whose rows must
//! be neither read nor changed.
//!
//! The calls come from the proto descriptors and the OpenAPI document, with every backend mounted.
//! A new call fails these tests until it succeeds in a namespace, which may need a line in
//! `data/arguments.txt`, or is listed in `data/root-only.txt`.

mod acme;
mod data;
mod grpc;
mod openapi;
mod operation;
mod selection;
mod server;
mod sweep;
mod target;
mod twin;

use self::{
    selection::SelectionSweep,
    server::{Cleanup, with_server},
    sweep::Sweep,
};

#[test]
#[ignore = "system: heavy load"]
fn no_http_request_reaches_another_namespace() {
    with_server(Cleanup::Enabled, async |server| {
        let sweep = Sweep::prepare(server).await;
        let operations = openapi::operations(server).await;

        let successes = sweep.run(operations).await;

        assert!(successes >= 400, "only {successes} endpoints succeeded");
    });
}

#[test]
#[ignore = "system: heavy load"]
fn no_selection_falls_back_reveals_a_namespace_or_spends_a_wrapping_token() {
    with_server(Cleanup::Disabled, async |server| {
        let sweep = SelectionSweep::prepare(server).await;
        let mut operations = openapi::operations(server).await;
        operations.extend(grpc::operations());

        sweep.run(&operations).await;
    });
}

#[test]
fn no_grpc_call_reaches_another_namespace() {
    with_server(Cleanup::Enabled, async |server| {
        let sweep = Sweep::prepare(server).await;

        let successes = sweep.run(grpc::operations()).await;

        assert!(successes >= 80, "only {successes} methods succeeded");
    });
}
