//! Serves a POST. This is the one place that checks its nonce, URL, signature and account.

use serde_json::{Map, Value};
use tenure_core::{request_error::RequestError, types::split_segments};

use super::{
    account::Account,
    directory::{Directory, exchange_nonce},
    message::{Message, WebKey},
    problem::{ACCOUNT_DOES_NOT_EXIST, BAD_NONCE, MALFORMED, Problem, UNAUTHORIZED},
};
use crate::{
    backend::{RawBody, Reply},
    fields::{Field, FieldKind},
    jose::jws::PublicKey,
    request::{Request, Scope},
    values::Body,
};

const fn part(name: &'static str, help: &'static str) -> Field {
    Field::new(name, FieldKind::Text, help).secret().unmasked()
}

const PROTECTED: Field = part("protected", "The JWS header, in base64url.");
const PAYLOAD: Field = part("payload", "The JWS payload, in base64url.");
const SIGNATURE: Field = part("signature", "The JWS signature, in base64url.");
pub(super) const FIELDS: &[Field] = &[PROTECTED, PAYLOAD, SIGNATURE];

/// What the audit log records about a request, in plaintext. It holds only checked values.
pub(super) type Summary = Map<String, Value>;

/// The handler of a POST. Its request has no fields, so only the signed payload can affect it.
pub(super) type Handler = fn(&mut Request<'_>, &Signed, &mut Summary) -> Result<RawBody, Problem>;

/// An authenticated request.
pub(super) struct Signed {
    pub directory: Directory,
    /// An object, or null in a request that only reads.
    pub payload: Value,
    pub signer: Signer,
}

/// Who signed a request.
pub(super) enum Signer {
    /// The holder of a key, which may have no account.
    Key(WebKey),
    /// An account of this directory that may be used.
    Account(Account),
}

impl Signed {
    pub fn account(&self) -> Result<&Account, Problem> {
        match &self.signer {
            Signer::Account(account) => Ok(account),
            Signer::Key(_) => Err(MALFORMED.because("the header must have kid instead of jwk")),
        }
    }
}

/// Serves a POST to `route`, which is a path pattern within the directory.
pub(super) fn serve(
    request: &mut Request<'_>,
    route: &str,
    handler: Handler,
) -> Result<Reply, RequestError> {
    let text = |field| request.text(field).map(Option::unwrap_or_default);
    let message = Message::parse(&text(&PROTECTED)?, &text(&PAYLOAD)?, &text(&SIGNATURE)?);
    let nonce = message
        .as_ref()
        .map_or("", |message| message.header("nonce"));
    let nonce = exchange_nonce(request, nonce)?;

    let mut summary = Summary::new();
    let body = Body::read(&[])?;
    let mut inner = request.with_body(&body);
    let result = message.and_then(|message| {
        let signed = authenticate(&inner, message, nonce.was_unused, route, &mut summary)?;
        let mut response = handler(&mut inner, &signed, &mut summary)?;
        response
            .links
            .push(signed.directory.link("directory", "index"));
        Ok(response)
    });

    // A problem document is a successful reply, so a rejected request's writes are dropped here.
    let writes = inner.txn;
    let mut response = match result {
        Ok(response) => {
            request.txn = writes;
            response
        }
        Err(Problem::Rejected(kind, detail)) => {
            summary.insert("problem".to_owned(), kind.0.into());
            kind.to_response(&detail)
        }
        Err(Problem::Request(error)) => return Err(error),
    };

    response.replay_nonce.clone_from(&nonce.next);
    response.summary = Value::from(summary).to_string();
    Ok(response.into())
}

fn authenticate(
    request: &Request<'_>,
    message: Message,
    is_fresh: bool,
    route: &str,
    summary: &mut Summary,
) -> Result<Signed, Problem> {
    let directory = Directory::open(request)?;
    message.algorithm()?;
    if !is_fresh {
        // acme.sh retries only if it finds these words.
        return Err(BAD_NONCE.because("JWS has an invalid anti-replay nonce"));
    }
    if message.header("url") != directory.url(&fill(request, route)) {
        return Err(UNAUTHORIZED.because(
            "the signed URL is not that of this request; use the URLs in the directory, and check \
             base_url in config/acme",
        ));
    }

    let signer = match message.key()? {
        Some(key) => {
            verify(request, &message, &key.key)?;
            Signer::Key(key)
        }
        None => {
            let account = find_account(request, &directory, message.header("kid"))?;
            verify(request, &message, &PublicKey(account.key.clone()))?;
            summary.insert("account".to_owned(), account.id.as_str().into());
            account.check_usable(&directory.config)?;
            Signer::Account(account)
        }
    };

    Ok(Signed {
        directory,
        payload: message.payload,
        signer,
    })
}

/// Replaces the variables of a route with the request's segments.
fn fill(scope: &Scope<'_>, route: &str) -> String {
    let segments = split_segments(route).map(|segment| match segment.strip_prefix('{') {
        Some(variable) => scope.segment(variable.trim_end_matches('}')),
        None => segment,
    });
    segments.collect::<Vec<_>>().join("/")
}

/// Returns the account with this URL. Only its ID counts, so that accounts outlast a new base URL.
fn find_account(scope: &Scope<'_>, directory: &Directory, url: &str) -> Result<Account, Problem> {
    let (_, id) = url.rsplit_once("/acme/account/").unwrap_or_default();
    let account = scope.get::<Account>(id)?;
    account
        .filter(|account| account.directory == directory.path)
        .ok_or_else(|| {
            ACCOUNT_DOES_NOT_EXIST
                .because("no such account; delete the client's stored one, and register again")
        })
}

/// Verifies the signature only once, although a request can be planned several times.
fn verify(request: &Request<'_>, message: &Message, key: &PublicKey) -> Result<(), Problem> {
    let signer = request.remember("acme: signer", || {
        message.is_signed_by(key).then(|| key.0.clone().into())
    });
    match signer {
        Some(signer) if *signer == key.0 => Ok(()),
        _ => Err(MALFORMED.because("the signature is invalid")),
    }
}
