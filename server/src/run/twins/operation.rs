//! An HTTP endpoint or a gRPC method.

use bytes::Bytes;
use http::Request;
use serde_json::{Map, Value};

/// Values by parameter name.
pub type Arguments = Map<String, Value>;

type Encoder = Box<dyn Fn(&Arguments) -> Request<Bytes>>;

pub struct Operation {
    /// For example, `POST:pki/issue/{role}` or `KvService/GetSecret`.
    pub name: String,
    /// The names of its fields, and those of its path parameters in braces.
    pub parameters: Vec<String>,
    pub encode: Encoder,
}
