//! Output for a response that is not JSON, such as a certificate or a CRL.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::json;
use tenure_client::proto::RawBody;

use super::{Format, OutputArgs, data_report, print_warnings};
use crate::{
    console::Console,
    env::Env,
    failure::{Failure, code},
};

impl OutputArgs {
    /// Prints the body unchanged, and returns the exit code. For JSON, YAML, `-field`, and binary
    /// content on a terminal, prints it in base64 as the field `http_raw_body`.
    pub(crate) fn show_raw(
        &self,
        raw: &RawBody,
        warnings: Vec<String>,
        env: &Env,
        console: &mut Console,
    ) -> Result<u8, Failure> {
        let is_printable = !console.is_terminal() || std::str::from_utf8(&raw.body).is_ok();
        if is_printable && self.field.is_none() && self.format(env)? == Format::Table {
            print_warnings(&warnings, console);
            console.bytes(&raw.body)?;
        } else {
            let data = json!({
                "http_content_type": raw.content_type,
                "http_raw_body": STANDARD.encode(&raw.body),
                "http_status_code": raw.http_status,
            });
            let report = data_report(data.to_string().as_bytes(), None, warnings, None)?;
            self.show(&report, env, console)?;
        }

        if raw.http_status < 400 {
            return Ok(code::OK);
        }

        console.error(&format!(
            "Error: the response has status {}",
            raw.http_status
        ));
        Ok(code::REJECTED)
    }
}
