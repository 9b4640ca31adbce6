//! The AWS Query protocol of IAM and STS: form-encoded requests and XML responses.

use http::Response;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tenure_aws_types::AwsValues;
use tenure_core::{outbound::HttpsRequest, types::Secret};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::{
    https::{Delivery, EgressPolicy, SendError, request_timeout, request_with_headers},
    limits::OUTBOUND_RESPONSE_BYTES_MAX,
    retry::{RetryPolicy, Verdict, is_transient_status},
};

/// All but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The content type of a request.
pub const FORM_CONTENT_TYPE: &str = "application/x-www-form-urlencoded; charset=utf-8";

/// The error code of a response that has none, such as a proxy's error page.
const NO_CODE: &str = "HTTP error";

/// An error from an AWS API call.
#[derive(Debug)]
pub enum AwsError {
    /// AWS returned an error response.
    Rejected {
        /// The HTTP status.
        status: u16,
        /// The AWS error code.
        code: String,
        /// The AWS error message.
        message: String,
    },
    /// The request was never sent.
    NotSent(String),
    /// The request may have been sent, but no usable response arrived. It may have taken effect.
    OutcomeUnknown(String),
}

impl From<SendError> for AwsError {
    fn from(error: SendError) -> Self {
        if error.was_sent {
            Self::OutcomeUnknown(error.problem)
        } else {
            Self::NotSent(error.problem)
        }
    }
}

impl AwsError {
    /// Returns whether AWS responded with this error code.
    pub fn has_code(&self, expected: &str) -> bool {
        matches!(self, Self::Rejected { code, .. } if code == expected)
    }

    /// Returns whether the error says nothing about the request itself, so that the same request
    /// may succeed later.
    pub fn is_transient(&self) -> bool {
        let codes = [
            "ConcurrentModification",
            "EntityTemporarilyUnmodifiable",
            "IDPCommunicationError",
            "RequestLimitExceeded",
            "RequestTimeout",
            "Throttling",
            "ThrottlingException",
            NO_CODE,
        ];
        match self {
            Self::Rejected { status, code, .. } => {
                is_transient_status(*status) || codes.contains(&code.as_str())
            }
            Self::NotSent(_) | Self::OutcomeUnknown(_) => true,
        }
    }

    /// Returns whether the request may have taken effect despite the error.
    pub fn may_have_succeeded(&self) -> bool {
        matches!(
            self,
            Self::Rejected {
                status: 408 | 500..,
                ..
            } | Self::OutcomeUnknown(_)
        )
    }

    /// Returns whether other requests with the same credentials are likely to fail too.
    pub fn affects_all_requests(&self) -> bool {
        let codes = [
            "ExpiredToken",
            "IncompleteSignature",
            "InvalidClientTokenId",
            "SignatureDoesNotMatch",
        ];
        // A conflict, which has status 409, concerns one user.
        let is_conflict = matches!(self, Self::Rejected { status: 409, .. });
        self.is_transient() && !is_conflict || codes.iter().any(|code| self.has_code(code))
    }

    /// Converts the error to its message.
    pub fn into_message(self) -> String {
        match self {
            Self::Rejected { code, message, .. } => format!("{code}: {message}"),
            Self::NotSent(problem) | Self::OutcomeUnknown(problem) => problem,
        }
    }
}

/// Sends a request, and retries it after a transient failure. A request that is not repeatable is
/// retried only if it had no effect.
///
/// # Errors
/// AWS returned an error, or no usable response arrived.
pub async fn send(
    outgoing: &HttpsRequest,
    delivery: Delivery,
    retries_max: u32,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    let attempt = || async {
        let sent = request_with_headers(
            outgoing,
            EgressPolicy::AllowHttp,
            delivery,
            OUTBOUND_RESPONSE_BYTES_MAX,
            request_timeout(deadline),
        );
        let parse = |response: &Response<Zeroizing<Vec<u8>>>| {
            parse_response(response.status().as_u16(), response.body())
        };
        classify(sent.await, parse, &[])
    };

    let policy = RetryPolicy::new(delivery, retries_max, deadline);
    policy.run(attempt).await
}

/// Parses the response to one attempt, and classifies the result. `service_codes` are the error
/// codes that are transient for this service only.
pub(super) fn classify<B, T>(
    sent: Result<Response<B>, SendError>,
    parse: impl FnOnce(&Response<B>) -> Result<T, AwsError>,
    service_codes: &[&str],
) -> (Result<T, AwsError>, Verdict) {
    let parsed = sent.map(|response| {
        let result = parse(&response);
        response.map(|_| result)
    });

    let verdict = Verdict::with_service_codes(&parsed, |response| {
        response.body().as_ref().is_err_and(|error| {
            error.is_transient() || service_codes.iter().any(|code| error.has_code(code))
        })
    });
    let result = parsed.map_err(AwsError::from).and_then(Response::into_body);
    (result, verdict)
}

/// Form-encodes parameters, percent-encoding every value byte that is not unreserved.
pub fn encode_form<'p>(parameters: impl Iterator<Item = (&'p str, &'p str)>) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::new());
    for (name, value) in parameters {
        if !text.is_empty() {
            text.push('&');
        }
        text.push_str(name);
        text.push('=');
        push_encoded(&mut text, value);
    }
    text
}

/// Appends `value`, percent-encoding every byte that is not unreserved.
pub(super) fn push_encoded(text: &mut String, value: &str) {
    text.extend(utf8_percent_encode(value, RESERVED));
}

/// Parses an XML response into its leaf elements by name, ignoring their nesting.
///
/// # Errors
/// AWS returned an error, or the response is not valid XML.
pub fn parse_response(status: u16, body: &[u8]) -> Result<AwsValues, AwsError> {
    let text = std::str::from_utf8(body).unwrap_or_default();
    let parsed = roxmltree::Document::parse(text);
    let leaves = parsed
        .iter()
        .flat_map(|document| document.descendants())
        .filter(|node| node.is_element() && !node.children().any(|c| c.is_element()));
    let values = leaves.map(|node| {
        let text = node.text().unwrap_or_default().trim();
        (
            node.tag_name().name().to_owned(),
            Secret::new(text.to_owned()),
        )
    });
    let values = AwsValues::new(values.collect());

    match status {
        200 if parsed.is_ok() => Ok(values),
        200 => Err(AwsError::OutcomeUnknown(
            "the response is not valid XML".to_owned(),
        )),
        status => Err(AwsError::Rejected {
            status,
            code: values.get("Code").unwrap_or(NO_CODE).to_owned(),
            message: match values.get("Message") {
                Some(message) => message.to_owned(),
                None => format!("status {status}"),
            },
        }),
    }
}
