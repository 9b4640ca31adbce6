//! `tenure mfa enroll`.

use clap::{Args, builder::NonEmptyStringValueParser};
use serde_json::{Value, json};
use tenure_client::{
    Client, Code,
    proto::{WriteRequest, WriteResponse},
};

use crate::{
    commands::common::{CommonArgs, Context},
    failure::{Failure, code},
    output::enrollment_report,
};

/// Help text.
pub(super) const HELP: &str = "The QR code and the URL contain the secret, which is returned only once. Enrolling yourself \
     needs update on identity/mfa/method/totp/generate. With -entity, you need update on \
     identity/mfa/method/totp/admin-generate, and for a name also read on \
     identity/entity/name/NAME.";

const ALREADY_ENROLLED: &str = "\
Error: the entity is already enrolled in this MFA method, and its secret is unchanged.

To replace the secret, an administrator must first destroy it:

    tenure write identity/mfa/method/totp/admin-destroy method_id=METHOD entity_id=ID";

/// Flags of `tenure mfa enroll`.
#[derive(Args, Clone, Debug)]
pub(crate) struct EnrollArgs {
    /// Name or ID of the TOTP method
    #[arg(value_name = "METHOD")]
    method: String,

    /// Entity to enroll. A UUID is taken as its ID. Default: the entity of your token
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
    let response = generate(&client, &args).await?;
    let data: Value = serde_json::from_slice(&response.data).unwrap_or_default();
    if !data["url"].is_string() {
        return Err(Failure::rejected(ALREADY_ENROLLED));
    }

    // A method whose `qr_size` is 0 returns no barcode.
    let mut secret_fields = vec!["url", "barcode"];
    secret_fields.retain(|name| data[*name] != "");

    let is_terminal = context.console.is_terminal();
    let report = enrollment_report(
        data,
        response.warnings,
        client.last_request_id(),
        is_terminal,
    );
    output.show_with_keys(&report, &secret_fields, context.env, context.console)?;
    Ok(code::OK)
}

async fn generate(client: &Client, args: &EnrollArgs) -> Result<WriteResponse, Failure> {
    let mut data = json!({"method_id": args.method});
    let endpoint = match &args.entity {
        Some(entity) => {
            data["entity_id"] = entity_id(&client.without_wrapping(), entity).await?;
            "admin-generate"
        }
        None => "generate",
    };

    let request = WriteRequest {
        path: format!("identity/mfa/method/totp/{endpoint}"),
        data: data.to_string().into_bytes(),
        request_id: String::new(),
    };
    let response = client.write(request).await;
    response.map_err(|error| Failure::call("enrolling", &error))
}

/// Returns the ID of an entity. An ID is not looked up, so that it needs no further permission.
async fn entity_id(client: &Client, name_or_id: &str) -> Result<Value, Failure> {
    if is_uuid(name_or_id) {
        return Ok(name_or_id.into());
    }

    let path = format!("identity/entity/name/{name_or_id}");
    let response = client
        .read(&path, &[])
        .await
        .map_err(|error| match error.code() {
            Code::NotFound => Failure::not_found(format!(
                "Error: no entity is named {name_or_id:?}. An entity's name can differ from the \
             username; run `tenure list identity/entity/name` to see the names"
            )),
            _ => Failure::call("looking up the entity", &error),
        })?;

    let entity: Value = serde_json::from_slice(&response.data).unwrap_or_default();
    Ok(entity["id"].clone())
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text
            .bytes()
            .all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}
