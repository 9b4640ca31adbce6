//! `sys/storage/raft/verify`. Vault has no such route.

use serde_json::{Value, json};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    reply::Reply,
    route::{Route, read, write},
    time,
};
use crate::error::Error;

const PATH: &str = "/v1/sys/storage/raft/verify";

impl HttpCall for v1::StartStateCheckRequest {
    const ROUTES: &'static [Route] = &[write(PATH)];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data(json!({ "id": response.id }))
    }
}

impl HttpCall for v1::GetStateCheckRequest {
    const ROUTES: &'static [Route] = &[read(PATH)];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data(json!({
            "running": response.running.as_ref().map(check_json),
            "last": response.last.as_ref().map(check_json),
        }))
    }
}

fn check_json(check: &v1::StateCheck) -> Value {
    json!({
        "id": check.id,
        "verdict": check.verdict,
        "log_index": check.log_index,
        "start_time": time(check.start_time.as_ref()),
        "finish_time": time(check.finish_time.as_ref()),
        "last_complete_time": time(check.last_complete_time.as_ref()),
        "members": check.members.iter().map(member_json).collect::<Value>(),
    })
}

fn member_json(member: &v1::CheckedMember) -> Value {
    json!({
        "node_id": member.node_id,
        "name": member.name,
        "result": member.result,
        "detail": member.detail,
        "digest": member.digest,
        "rows": member.rows,
        "bytes": member.bytes,
        "expected_bytes": member.expected_bytes,
    })
}
