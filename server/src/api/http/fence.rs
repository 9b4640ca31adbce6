//! `sys/storage/raft/fence`. Vault has no such route.

use serde_json::{Value, json};
use tenure_backends::fields::{Field, FieldKind::Bool};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    reply::Reply,
    route::{Route, read, write},
    time,
};
use crate::error::Error;

const PATH: &str = "/v1/sys/storage/raft/fence";

const DISMISS: Field = Field::new(
    "dismiss",
    Bool,
    "Stop waiting for the old voters instead, because they are destroyed.",
);

impl HttpCall for v1::FenceRequest {
    const ROUTES: &'static [Route] = &[write(PATH)];
    const FIELDS: &'static [Field] = &[DISMISS];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let dismiss = input.fields.flag(&DISMISS)?;
        Ok(Self { dismiss })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        reply(&response.status.unwrap_or_default())
    }
}

impl HttpCall for v1::GetFenceRequest {
    const ROUTES: &'static [Route] = &[read(PATH)];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        reply(&response.status.unwrap_or_default())
    }
}

fn reply(status: &v1::FenceStatus) -> Reply {
    Reply::data(json!({
        "confirmed": status.confirmed,
        "recoveries": status.recoveries.iter().map(recovery_json).collect::<Value>(),
    }))
}

fn recovery_json(recovery: &v1::Recovery) -> Value {
    let members = recovery.old_members.iter().map(|member| {
        json!({
            "name": member.name,
            "peer_address": member.peer_address,
            "non_voter": member.non_voter,
            "fenced": member.fenced,
        })
    });

    json!({
        "survivor": recovery.survivor,
        "recover_time": time(recovery.recover_time.as_ref()),
        "complete_until": time(recovery.complete_until.as_ref()),
        "fence": recovery.fence,
        "old_members": members.collect::<Value>(),
    })
}
