//! Sprig functions that are another name for a Consul Template function.

use gotmpl::Value;

use crate::template::language::call::{Args, FunctionResult};
use crate::template::language::pass::RenderPass;
use crate::template::language::{encodings, strings};

/// Calls the Consul Template function `name`, which must be a string or encoding function.
pub(super) fn delegate(pass: &RenderPass, args: Args<'_>, name: &str) -> FunctionResult {
    let mut functions = strings::FUNCTIONS.iter().chain(encodings::FUNCTIONS);
    let function = functions.find(|item| item.name == name);
    function.map_or(Ok(Value::Nil), |function| function.call(pass, args.0))
}
