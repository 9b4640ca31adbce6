//! The built-in policies. `root` has no text; see [`super::Policy::root`].

/// The text of the `default` policy until an operator changes it. It lets a token manage itself.
pub const DEFAULT_POLICY_TEXT: &str = r#"# Allow a token to look up, renew and revoke itself.
path "auth/token/lookup-self" {
  capabilities = ["read"]
}

path "auth/token/renew-self" {
  capabilities = ["update"]
}

path "auth/token/revoke-self" {
  capabilities = ["update"]
}

# Allow a token to look up its own capabilities.
path "sys/capabilities-self" {
  capabilities = ["update"]
}

path "sys/internal/ui/resultant-acl" {
  capabilities = ["read"]
}

# Allow a token to read its own entity.
path "identity/entity/id/{{identity.entity.id}}" {
  capabilities = ["read"]
}

path "identity/entity/name/{{identity.entity.name}}" {
  capabilities = ["read"]
}

# Allow a token to list its own leases, and to look up and renew them by ID.
path "sys/leases/lookup" {
  capabilities = ["list", "update"]
}

path "sys/leases/renew" {
  capabilities = ["update"]
}

# Allow a token to watch its own leases.
path "sys/leases/watch-self" {
  capabilities = ["read"]
}

# Allow a token to manage its cubbyhole, which is deleted with the token.
path "cubbyhole/*" {
  capabilities = ["create", "read", "update", "delete", "list"]
}

# Allow response wrapping, lookup and unwrapping.
path "sys/wrapping/wrap" {
  capabilities = ["update"]
}

path "sys/wrapping/lookup" {
  capabilities = ["update"]
}

path "sys/wrapping/unwrap" {
  capabilities = ["update"]
}

# Allow the hash tool.
path "sys/tools/hash" {
  capabilities = ["update"]
}

path "sys/tools/hash/*" {
  capabilities = ["update"]
}

# Allow OIDC provider authorization requests.
path "identity/oidc/provider/+/authorize" {
  capabilities = ["read", "update"]
}
"#;

/// The policy of wrapping tokens, which can only unwrap, look up, rewrap or discard their response.
/// It cannot be changed or attached to another token.
pub const RESPONSE_WRAPPING_POLICY_TEXT: &str = r#"# A wrapping token can unwrap its response once.
path "sys/wrapping/unwrap" {
  capabilities = ["update"]
}

path "sys/wrapping/lookup" {
  capabilities = ["update"]
}

path "sys/wrapping/rewrap" {
  capabilities = ["update"]
}

# Legacy clients read the response from the cubbyhole.
path "cubbyhole/response" {
  capabilities = ["read"]
}

path "auth/token/revoke-self" {
  capabilities = ["update"]
}
"#;
