//! Troubleshooting hints for common request errors.

use tenure_client::{Applied, Code, Error, ErrorKind};

/// Hints for connection errors, each with the fragments of the TLS, HTTP/2 or OS error that it
/// applies to. Those libraries expose no error codes through the client.
const CONNECTION_HINTS: [(&[&str], &str); 5] = [
    (
        &["UnsupportedCertVersion"],
        "The server has an X.509 version 1 certificate. Reissue it with a subjectAltName.",
    ),
    (
        &["InvalidContentType"],
        "The server does not appear to use TLS (a dev server does not). Use http:// in \
         TENURE_ADDR or -address.",
    ),
    (
        &["UnknownIssuer", "certificates found"],
        "The server's certificate is not signed by a trusted CA. Set the CA certificate with \
         -ca-cert or TENURE_CACERT.",
    ),
    (
        &["not valid for name", "NotValidForName"],
        "The server's certificate is not valid for this host name. Set the expected name with \
         -tls-server-name or TENURE_TLS_SERVER_NAME.",
    ),
    (
        &["Connection refused", "No such file or directory"],
        "No server is listening at this address. Check -address, TENURE_ADDR and VAULT_ADDR.",
    ),
];

/// Returns a warning if the request was interrupted after the server may have received it.
pub(crate) fn for_outcome(error: &Error) -> Option<&'static str> {
    let was_interrupted = matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded)
        && !error.is_watch_buffered();

    (was_interrupted && error.applied() == Applied::Maybe).then_some(
        "The outcome is unknown. If this command makes a change, it may have been applied, so \
         check before you repeat it.",
    )
}

/// Returns a hint for `error`, if there is one.
pub(crate) fn for_error(error: &Error) -> Option<&'static str> {
    match (error.kind(), error.code()) {
        (ErrorKind::Connect | ErrorKind::Transport, _) => {
            let applies = |fragment: &&str| error.message().contains(fragment);
            let mut hints = CONNECTION_HINTS.iter();
            hints
                .find(|(fragments, _)| fragments.iter().any(applies))
                .map(|(_, hint)| *hint)
                .or_else(|| missing_tls(error))
        }
        // A withdrawn node gives this reason in a healthy cluster, with its own advice.
        _ if error.message().ends_with("use another node") => None,
        _ if error.reason() == Some("NO_ACTIVE_NODE") => Some(
            "The cluster has no active node. Unless an election is in progress, it has lost \
             quorum or too many nodes are sealed. Run `tenure status` on each node, then start \
             and unseal the missing ones.",
        ),
        _ if error.reason() == Some("SEALED") => Some(
            "Run `tenure operator unseal` once for each required key share. With auto-unseal, \
             check the node's log for the seal provider's error.",
        ),
        _ if error.reason() == Some("NOT_INITIALIZED") => Some(
            "To create a new cluster, run `tenure operator init` on one node only. To join an \
             existing cluster, set retry_join in this node's configuration and run `tenure \
             operator unseal`.",
        ),
        _ if error.reason() == Some("MOUNT_NOT_FOUND") => {
            Some("Run `tenure secrets list` or `tenure auth list` to see the mounted paths.")
        }
        _ if error.reason() == Some("PERMISSION_DENIED") && !is_failed_login(error) => Some(
            "Ask an administrator which policy rules apply to your token. Given its accessor, they \
             can run `tenure token capabilities -explain -accessor ACCESSOR PATH`.",
        ),
        _ if error.message().contains("send the request in") => {
            Some("Select that namespace with -namespace, and leave it out of the argument.")
        }
        _ if error.reason() == Some("KEYRING_MISMATCH") => Some(
            "To restore it anyway, add -force. Make sure that you have the key shares and a \
             token from the time the snapshot was saved.",
        ),
        (_, Code::DeadlineExceeded) if !error.is_watch_buffered() => Some(
            "The server did not respond in time. It may be overloaded, or the cluster may have \
             lost quorum. Run `tenure status` and check the HA Mode and Problem rows.",
        ),
        (_, Code::Unauthenticated) => Some(
            "Check your token. It is read from TENURE_TOKEN, VAULT_TOKEN, ~/.tenure-token or \
             ~/.vault-token, in that order. A token_helper in ~/.vault replaces both files. The \
             `vault` command skips ~/.tenure-token. If \
             the token belongs to a namespace, select it with -namespace or TENURE_NAMESPACE.",
        ),
        _ => None,
    }
}

/// Returns whether a login was denied. The error's reason is the same as for a policy denial, so
/// only the message distinguishes the two.
fn is_failed_login(error: &Error) -> bool {
    let fragments = ["login denied", "failed logins"];
    fragments.iter().any(|text| error.message().contains(text))
}

/// Returns a hint if a connection without TLS was established and then broke. A TLS listener
/// causes this. Depending on timing, the client sees a malformed frame or a closed connection.
fn missing_tls(error: &Error) -> Option<&'static str> {
    let is_plaintext = error.address()?.starts_with("http://");
    let never_connected = ["tcp connect error", "dns error", "deadline has elapsed"]
        .iter()
        .any(|fragment| error.message().contains(fragment));
    let has_response = error.kind() != ErrorKind::Connect || error.message().contains("proxy");

    (is_plaintext && !never_connected && !has_response).then_some(
        "The server closed the connection or sent an invalid response. If it expects TLS, use \
         https:// in TENURE_ADDR or -address.",
    )
}
