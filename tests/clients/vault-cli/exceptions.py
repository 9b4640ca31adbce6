"""The flags that no scenario exercises, and the fields that Tenure ignores on purpose.

Each row has a regular expression for subcommands or request paths, the names, and the reason.
`*` stands for a subcommand with all its flags. A name that no longer applies fails the test.
"""

import re

Row = tuple[str, str, str]
MOUNTS = "sys/(auth|mounts)/.+"

UNEXERCISED_FLAGS: list[Row] = [
    (".*", "-ca-cert -ca-path -client-cert -client-key -tls-server-name -tls-skip-verify", "They only set up TLS."),
    (".*", "-output-curl-string -output-policy", "The CLI prints the request instead of sending it."),
    (".*", "-unlock-key", "Only `namespace unlock` sends it."),
    (".*", "-mfa", "It sets a header for logins, which tests/clients/mfa checks."),
    ("operator (diagnose|migrate|validate-config)", "*", "They read a server's configuration and storage directly."),
    ("operator usage", "*", "Tenure does not count clients. The CLI prints the 404 as an empty report."),
    ("operator raft snapshot inspect", "*", "It reads a local file."),
    ("operator init", "-consul-auto -consul-service", "The CLI asks Consul for the server's address."),
]

IGNORED_FIELDS: list[Row] = [
    (MOUNTS, "override_pinned_version config.override_pinned_version", "Built-in backends have no pinned version."),
    (MOUNTS, "identity_token_key config.identity_token_key", "Mounts have no workload identity tokens."),
    (MOUNTS, "allowed_managed_keys config.allowed_managed_keys", "There are no managed keys."),
    (MOUNTS, "delegated_auth_accessors config.delegated_auth_accessors", "No backend delegates authentication."),
    (
        MOUNTS,
        "trim_request_trailing_slashes config.trim_request_trailing_slashes",
        "Mounts have no such setting. A write to a path with a trailing slash fails with an error.",
    ),
    (
        "sys/mounts/auth/token/tune",
        "description options listing_visibility user_lockout_config passthrough_request_headers "
        "allowed_response_headers audit_non_hmac_request_keys audit_non_hmac_response_keys",
        "The token mount stores only its TTLs. It has no login, and its audit records stay hashed.",
    ),
    ("sys/storage/raft/remove-peer", "dr_operation_token", "There is no replication. The caller's token is checked."),
    (
        "sys/storage/raft/join",
        "leader_ca_cert leader_client_cert leader_client_key",
        "Peers authenticate each other with the unseal keys or a join token.",
    ),
    ("sys/storage/raft/join", "retry", "A join that fails returns an error, so that the caller can repeat it."),
]


def find(rows: list[Row], subject: str, name: str) -> tuple[str, str] | None:
    """Returns the pattern and the listed name that cover a subcommand's flag or a path's field."""
    entries = ((pattern, listed) for pattern, names, _ in rows for listed in names.split())
    return next((entry for entry in entries if re.fullmatch(entry[0], subject) and entry[1] in (name, "*")), None)
