//! HTTP routes for the barrier key and its rotation: `sys/rotate`, `sys/rotate/config` and
//! `sys/key-status`.

use serde_json::{Map, Value, json};
use tenure_backends::fields::{
    Field,
    FieldKind::{Bool, Duration, Number},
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

const CONFIG: &str = "/v1/sys/rotate/config";

const ENABLED: Field = Field::new(
    "enabled",
    Bool,
    "Whether the barrier key is rotated automatically.",
)
.default("true")
.ignored_if_empty();
const MAX_OPERATIONS: Field = Field::new(
    "max_operations",
    Number,
    "Number of transactions after which the key is rotated, from 1000000 to 3865470566.",
)
.default("3865470566")
.ignored_if_empty();
const INTERVAL: Field = Field::new(
    "interval",
    Duration,
    "Age at which the key is rotated, at least 24 hours. 0 disables rotation by age.",
);

impl HttpCall for v1::RotateRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/rotate"), write("/v1/sys/rotate/keyring")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }
}

impl HttpCall for v1::GetKeyStatusRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/key-status")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data_and_fields(Map::from_iter([
            ("term".to_owned(), response.term.into()),
            (
                "install_time".to_owned(),
                time(response.install_time.as_ref()),
            ),
            ("encryptions".to_owned(), response.operations.into()),
        ]))
    }
}

impl HttpCall for v1::GetRotationConfigRequest {
    const ROUTES: &'static [Route] = &[read(CONFIG)];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        // Vault and OpenBao return either 0 or a string such as "24h0m0s".
        let interval = response.interval.map_or_else(
            || Value::from(0),
            |interval| {
                let total = interval.seconds;
                let minute = 60;
                let hour = 3_600;
                let minutes = total % hour / minute;
                let seconds = total % minute;
                format!("{}h{minutes}m{seconds}s", total / hour).into()
            },
        );
        Reply::data(json!({
            ENABLED.name: response.enabled,
            INTERVAL.name: interval,
            MAX_OPERATIONS.name: response.max_operations,
        }))
    }
}

impl HttpCall for v1::WriteRotationConfigRequest {
    const ROUTES: &'static [Route] = &[write(CONFIG)];
    const FIELDS: &'static [Field] = &[ENABLED, MAX_OPERATIONS, INTERVAL];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            enabled: input.fields.optional_flag(&ENABLED)?,
            max_operations: input.fields.number(&MAX_OPERATIONS)?,
            interval: input.fields.duration(&INTERVAL)?,
        })
    }
}
