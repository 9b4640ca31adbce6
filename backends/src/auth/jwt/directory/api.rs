//! Queries to a directory's JSON API, within the limits of one login.

use serde_json::Value;
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::super::form::header;
use crate::{
    errors::{external_rejection, external_unreachable},
    external_call::{ExternalCall, ExternalResult, HttpsRequest},
    limits::{JWT_DIRECTORY_BYTES_MAX, JWT_DIRECTORY_QUERIES_MAX, JWT_DIRECTORY_ROUNDS_MAX},
    request::Request,
};

/// The total size from which parsing the responses counts as a slow plan.
const SLOW_BYTES_MIN: usize = 64 << 10;

/// Creates a query with a bearer token. With a body, it is a POST request.
pub(super) fn query(url: String, token: &str, body: Option<&Value>) -> HttpsRequest {
    let mut headers = vec![
        header("accept", "application/json"),
        header("authorization", format!("Bearer {token}")),
    ];
    headers.extend(body.map(|_| header("content-type", "application/json")));
    HttpsRequest {
        method: if body.is_some() { "POST" } else { "GET" },
        url,
        headers,
        body: Zeroizing::new(body.map(Value::to_string).unwrap_or_default().into_bytes()),
        ca_certs: String::new(),
    }
}

/// A response that is neither throttled nor a server error.
pub(super) struct Response {
    pub status: u16,
    /// The body, or `null` if it is not JSON.
    pub body: Value,
}

impl Response {
    /// Returns the error code of OAuth, Google or Microsoft Graph. The description is never used,
    /// because it may quote the request.
    pub fn error_code(&self) -> Option<&str> {
        let error = &self.body["error"];
        let places = [error, &error["errors"][0]["reason"], &error["code"]];
        let is_code = |code: &&str| {
            code.len() <= 64 && code.bytes().all(|b| b.is_ascii_alphabetic() || b == b'_')
        };
        places.into_iter().find_map(Value::as_str).filter(is_code)
    }
}

/// One of a provider's APIs, during one login.
pub(super) struct Api<'r, 'a> {
    request: &'r Request<'a>,
    name: &'static str,
    /// What to check if the API denies access.
    advice: &'static str,
    queries: usize,
    rounds: usize,
    bytes: usize,
}

impl<'r, 'a> Api<'r, 'a> {
    pub fn new(request: &'r Request<'a>, name: &'static str, advice: &'static str) -> Self {
        Self {
            request,
            name,
            advice,
            queries: 0,
            rounds: 0,
            bytes: 0,
        }
    }

    /// Returns the error for a response that cannot be used.
    pub fn error(&self, problem: &str) -> RequestError {
        external_rejection(&format!("{} {problem}", self.name))
    }

    /// Returns the error for a response that lacks what the API documents.
    pub fn malformed(&self) -> RequestError {
        self.error("sent a malformed response")
    }

    /// Sends queries concurrently, and returns their responses in order.
    pub fn send_all(
        &mut self,
        mut queries: Vec<HttpsRequest>,
    ) -> Result<Vec<Response>, RequestError> {
        self.queries += queries.len();
        self.rounds += 1;
        if self.queries > JWT_DIRECTORY_QUERIES_MAX || self.rounds > JWT_DIRECTORY_ROUNDS_MAX {
            return Err(self.error(&format!(
                "needs more than {JWT_DIRECTORY_QUERIES_MAX} queries, or more than \
                 {JWT_DIRECTORY_ROUNDS_MAX} pages and levels, to list the user's groups"
            )));
        }

        for query in &mut queries {
            query.headers.push(header("user-agent", "tenure"));
        }
        let call = ExternalCall::ApiQueries(queries);
        let ExternalResult::ApiQueries(Ok(responses)) = self.request.call_external(call)? else {
            // The cause can name internal hosts, and a login has no authorized caller.
            return Err(external_unreachable(&format!(
                "{} is throttling requests, failed or sent no usable response; see the server log",
                self.name
            )));
        };

        self.bytes += responses.iter().map(|one| one.body.len()).sum::<usize>();
        if self.bytes > JWT_DIRECTORY_BYTES_MAX {
            return Err(self.error(&format!(
                "sent more than {JWT_DIRECTORY_BYTES_MAX} bytes for one login"
            )));
        }
        if self.bytes >= SLOW_BYTES_MIN {
            self.request.begin_slow_plan()?;
        }

        let responses = responses.iter().map(|response| Response {
            status: response.status,
            body: serde_json::from_slice(&response.body).unwrap_or_default(),
        });
        Ok(responses.collect())
    }

    /// Sends one query.
    pub fn send(&mut self, query: HttpsRequest) -> Result<Response, RequestError> {
        self.send_all(vec![query])?
            .pop()
            .ok_or_else(|| self.malformed())
    }

    /// Returns the JSON object of a successful response.
    pub fn accept(&self, response: Response) -> Result<Value, RequestError> {
        match response.status {
            200 if response.body.is_object() && response.body["error"].is_null() => {
                Ok(response.body)
            }
            200 => Err(self.malformed()),
            status => {
                let code = response.error_code().unwrap_or("without an error code");
                Err(self.error(&format!("responded {status} {code}; {}", self.advice)))
            }
        }
    }

    /// Sends one query that must succeed.
    pub fn fetch(&mut self, query: HttpsRequest) -> Result<Value, RequestError> {
        let response = self.send(query)?;
        self.accept(response)
    }

    /// Returns a string that a response must have.
    pub fn text<'v>(&self, value: &'v Value) -> Result<&'v str, RequestError> {
        value
            .as_str()
            .filter(|text| !text.is_empty())
            .ok_or_else(|| self.malformed())
    }

    /// Returns the link or token of the next page, unless this is the last one.
    pub fn next_page<'v>(&self, value: &'v Value) -> Result<Option<&'v str>, RequestError> {
        if value.is_null() || value == "" {
            Ok(None)
        } else {
            self.text(value).map(Some)
        }
    }
}
