//! `tenure mfa enroll`.

use clap::{Args, builder::NonEmptyStringValueParser};
use serde_json::{Value, json};
use tenure_client::{
    Client, Code, Error,
    proto::{WriteRequest, WriteResponse},
};

use super::entity::{self, Entity};
use crate::{
    commands::common::{CommonArgs, Context},
    failure::{Failure, code},
    namespace,
    output::enrollment_report,
};

/// Help text.
pub(super) const HELP: &str = "The QR code and the URL contain the secret, which is returned only once. Enrolling yourself \
     needs update on identity/mfa/method/totp/generate. With -entity, you need update on \
     identity/mfa/method/totp/admin-generate, and for a name also read on \
     identity/entity/name/NAME. A login name also needs read on sys/auth and update on \
     identity/lookup/entity.";

/// Flags of `tenure mfa enroll`.
#[derive(Args, Clone, Debug)]
pub(crate) struct EnrollArgs {
    /// Name or ID of the TOTP method
    #[arg(value_name = "METHOD")]
    method: String,

    /// Entity to enroll: its ID, its name, or a login name such as a username. Default: the entity
    /// of your token
    #[arg(long, value_name = "NAME_OR_ID", value_parser = NonEmptyStringValueParser::new())]
    entity: Option<String>,

    #[command(flatten)]
    common: CommonArgs,
}

pub(super) async fn run(args: EnrollArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    // An invalid format must fail before the secret exists.
    let output = &args.common.output;
    output.format(context.env)?;

    let client = context.client(&args.common)?;
    let (response, entity) = enroll(&client, &args).await?;
    let data: Value = serde_json::from_slice(&response.data).unwrap_or_default();
    if !data["url"].is_string() {
        return Err(already_enrolled(entity.as_ref(), &client));
    }

    // A method whose `qr_size` is 0 returns no barcode.
    let mut secret_fields = vec!["url", "barcode"];
    secret_fields.retain(|name| data[*name] != "");

    let is_terminal = context.console.is_terminal();
    let report = enrollment_report(
        data,
        entity.map(|entity| entity.to_string()),
        response.warnings,
        client.last_request_id(),
        is_terminal,
    );
    output.show_with_keys(&report, &secret_fields, context.env, context.console)?;
    Ok(code::OK)
}

/// Generates the secret. Also returns the entity, if it had to be looked up.
async fn enroll(
    client: &Client,
    args: &EnrollArgs,
) -> Result<(WriteResponse, Option<Entity>), Failure> {
    let Some(name) = &args.entity else {
        let response = generate(client, &args.method, None).await;
        return Ok((response.map_err(|error| failure(&error))?, None));
    };

    // An ID is not looked up, so that it needs no further permission.
    if is_uuid(name) {
        match generate(client, &args.method, Some(name)).await {
            Ok(response) => return Ok((response, None)),
            // Some identity providers use UUIDs as login names.
            Err(error) if is_unknown_entity(&error) => {}
            Err(error) => return Err(failure(&error)),
        }
    }

    let entity = entity::find(&client.without_wrapping(), name)
        .await
        .map_err(|failure| {
            if is_uuid(name) {
                failure.with_note("No entity has this ID, so it was looked up as a name.")
            } else {
                failure
            }
        })?;

    let response = generate(client, &args.method, Some(&entity.id)).await;
    Ok((response.map_err(|error| failure(&error))?, Some(entity)))
}

async fn generate(
    client: &Client,
    method: &str,
    entity_id: Option<&str>,
) -> Result<WriteResponse, Error> {
    let mut data = json!({"method_id": method});
    let endpoint = match entity_id {
        Some(id) => {
            data["entity_id"] = id.into();
            "admin-generate"
        }
        None => "generate",
    };

    let request = WriteRequest {
        path: format!("identity/mfa/method/totp/{endpoint}"),
        data: data.to_string().into_bytes(),
        request_id: String::new(),
    };
    client.write(request).await
}

fn failure(error: &Error) -> Failure {
    Failure::call("enrolling", error)
}

fn already_enrolled(entity: Option<&Entity>, client: &Client) -> Failure {
    let owner = entity.map_or_else(|| "the entity".to_owned(), ToString::to_string);
    let id = entity.map_or("ID", |entity| &entity.id);
    let flag = namespace::flag(client.namespace());

    Failure::rejected(format!(
        "Error: {owner} is already enrolled in this MFA method, and the secret is unchanged.\n\n\
         To replace the secret, an administrator must first destroy it:\n\n    \
         tenure write{flag} identity/mfa/method/totp/admin-destroy method_id=METHOD entity_id={id}"
    ))
}

fn is_unknown_entity(error: &Error) -> bool {
    error.code() == Code::InvalidArgument && error.message().contains("no entity has this ID")
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text
            .bytes()
            .all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}
