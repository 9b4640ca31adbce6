//! Builds one message of a watch, and audits its values.

use futures_util::future::join_all;
use prost::Message;
use tenure_backends::{WatchEvent, WatchTarget};
use tenure_core::{state::SecretOperation, token::Action};
use tenure_proto::v1::{self, KvOperation};
use tonic::Status;

use super::task::WatchTask;
use crate::{
    error::Error,
    limits::WATCH_MESSAGE_BYTES,
    operations::timestamp,
    pipeline::{CallResponse, Context, Pipeline, Scope},
    random::SystemRandom,
};

/// The events of one message, before their values are audited.
#[derive(Default)]
pub(super) struct Batch {
    events: Vec<v1::KvEvent>,
    bytes: usize,
    /// For each value, the read that the audit log records.
    reads: Vec<(v1::ReadRequest, Context, CallResponse)>,
}

impl Batch {
    /// Adds events that are all about one secret, if the caller may see it.
    pub(super) fn add(
        &mut self,
        task: &WatchTask<'_>,
        scope: &Scope<'_>,
        target: &WatchTarget,
        events: &[WatchEvent],
    ) -> Result<(), Error> {
        let context = scope.context;
        let caller = scope.caller;
        match events.first() {
            Some(first) if target.is_visible(context, caller, &first.name)? => {}
            _ => return Ok(()),
        }

        for event in events {
            let mut message = to_proto(event);
            if !task.request.omit_data
                && let Some(value) = target.value(context, caller, event, &mut SystemRandom)?
            {
                message.data = Some(value.data.to_vec());
                if task.pipeline.audit.is_enabled() {
                    let read = v1::ReadRequest {
                        path: value.action.path.as_str().to_owned(),
                        data: value.parameters.into_bytes(),
                        ..v1::ReadRequest::default()
                    };
                    let response = CallResponse::new(v1::ReadResponse {
                        data: value.response.to_vec(),
                        ..v1::ReadResponse::default()
                    });

                    let context = task.context.for_delivery();
                    let access = Ok(value.action.required_access());
                    task.pipeline
                        .collect_audit_details(&context, scope, read.path.clone(), access);
                    self.reads.push((read, context, response));
                }
            }

            self.bytes += message.encoded_len();
            self.events.push(message);
        }

        Ok(())
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= tenure_platform::limit!(WATCH_MESSAGE_BYTES)
    }

    /// Records each value as a read, and then returns the events.
    pub(super) async fn audit(self, pipeline: &Pipeline) -> Result<Vec<v1::KvEvent>, Status> {
        let reads = self.reads.into_iter();
        let records = reads.map(|(read, context, response)| async move {
            pipeline
                .audit_response(&read, &context, Ok(response))
                .await
                .map(drop)
        });
        let recorded: Result<(), Status> = join_all(records).await.into_iter().collect();
        recorded.map(|()| self.events)
    }
}

fn to_proto(event: &WatchEvent) -> v1::KvEvent {
    let operation = match event.operation {
        None => KvOperation::Current,
        Some(SecretOperation::Write) => KvOperation::Write,
        Some(SecretOperation::Delete) => KvOperation::Delete,
        Some(SecretOperation::Undelete) => KvOperation::Undelete,
        Some(SecretOperation::Destroy) => KvOperation::Destroy,
        Some(SecretOperation::Prune) => KvOperation::Prune,
        Some(SecretOperation::Remove) => KvOperation::Remove,
        Some(SecretOperation::Metadata) => KvOperation::Metadata,
    };

    v1::KvEvent {
        operation: operation.into(),
        path: event.name.as_str().to_owned(),
        revision: event.revision,
        version: event.version,
        latest: event.is_latest,
        data: None,
        time: event.at.map(timestamp),
        deleted: event.is_deleted,
    }
}
