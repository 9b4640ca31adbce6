//! `sys/storage/raft/fence`. Vault has no such route.

use serde_json::{Value, json};
use tenure_backends::fields::{
    Field,
    FieldKind::{Bool, Number},
};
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
const RECOVERY_ID: Field = Field::new(
    "recovery_id",
    Number,
    "The ID that `tenure operator raft recover` printed. Selects that recovery.",
);

impl HttpCall for v1::FenceRequest {
    const ROUTES: &'static [Route] = &[write(PATH)];
    const FIELDS: &'static [Field] = &[DISMISS, RECOVERY_ID];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        // Ignoring either one would request a fence, which cannot be undone.
        for (name, _) in input.query.undeclared(Self::FIELDS) {
            if Self::FIELDS.iter().any(|field| field.name == name) {
                return Err(Error::invalid_argument(format!(
                    "{name}: send this field in the body, not in the query"
                )));
            }
        }

        Ok(Self {
            dismiss: input.fields.flag(&DISMISS)?,
            recovery_id: input.fields.number(&RECOVERY_ID)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        reply(&response.status.unwrap_or_default())
    }
}

impl HttpCall for v1::GetFenceRequest {
    const ROUTES: &'static [Route] = &[read(PATH)];
    const FIELDS: &'static [Field] = &[RECOVERY_ID];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let parsed = input.query.get(&RECOVERY_ID).map(str::parse).transpose();
        let recovery_id = parsed
            .map_err(|_| Error::invalid_argument("recovery_id: must be a non-negative integer"))?;

        Ok(Self { recovery_id })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        reply(&response.status.unwrap_or_default())
    }
}

fn reply(status: &v1::FenceStatus) -> Reply {
    Reply::data(json!({
        "confirmed": status.confirmed,
        "recoveries": status.recoveries.iter().map(recovery_json).collect::<Value>(),
        "other_survivors": status.other_survivors.iter().map(survivor_json).collect::<Value>(),
    }))
}

fn survivor_json(survivor: &v1::OtherSurvivor) -> Value {
    json!({
        "name": survivor.name,
        "peer_address": survivor.peer_address,
        "recovery_id": survivor.recovery_id,
    })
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
        "id": recovery.id,
        "survivor": recovery.survivor,
        "recover_time": time(recovery.recover_time.as_ref()),
        "complete_until": time(recovery.complete_until.as_ref()),
        "fence": recovery.fence,
        "old_members": members.collect::<Value>(),
    })
}
