//! Translates `tenure operator` commands to HTTP requests, for a dry run.

use super::{
    super::dry_run::{
        flags::unsupported,
        request::{HttpRequest, Operation},
    },
    OperatorCommand,
    raft::RaftCommand,
};
use crate::failure::Failure;

pub(crate) fn translate(command: &OperatorCommand) -> Result<HttpRequest, Failure> {
    let write = |path| HttpRequest::new(Operation::Write, path);
    Ok(match command {
        OperatorCommand::Seal(_) => write("sys/seal"),
        OperatorCommand::StepDown(_) => write("sys/step-down"),
        OperatorCommand::KeyStatus(_) => HttpRequest::read("sys/key-status"),
        OperatorCommand::Raft(RaftCommand::ListPeers(_)) => {
            HttpRequest::read("sys/storage/raft/configuration")
        }
        _ => return Err(unsupported("this command")),
    })
}
