//! The built-in policies. `root` has no text; see [`super::Policy::root`].

/// The text of the `default` policy until an operator changes it. It lets a token manage itself.
pub const DEFAULT_POLICY_TEXT: &str = r#"# A token may look at itself, renew itself and end itself.
path "auth/token/lookup-self" {
  capabilities = ["read"]
}

path "auth/token/renew-self" {
  capabilities = ["update"]
}

path "auth/token/revoke-self" {
  capabilities = ["update"]
}

# It may ask what it may do.
path "sys/capabilities-self" {
  capabilities = ["update"]
}

path "sys/internal/ui/resultant-acl" {
  capabilities = ["read"]
}

# It may read the identity it stands for.
path "identity/entity/id/{{identity.entity.id}}" {
  capabilities = ["read"]
}

path "identity/entity/name/{{identity.entity.name}}" {
  capabilities = ["read"]
}

# It may list its own leases, and look up and renew one of them by its id.
path "sys/leases/lookup" {
  capabilities = ["list", "update"]
}

path "sys/leases/renew" {
  capabilities = ["update"]
}

# It may watch its own leases.
path "sys/leases/watch-self" {
  capabilities = ["read"]
}

# It has a store of its own, which ends with it.
path "cubbyhole/*" {
  capabilities = ["create", "read", "update", "delete", "list"]
}

# It may wrap what it knows, and open what was wrapped for it.
path "sys/wrapping/wrap" {
  capabilities = ["update"]
}

path "sys/wrapping/lookup" {
  capabilities = ["update"]
}

path "sys/wrapping/unwrap" {
  capabilities = ["update"]
}

# It may hash.
path "sys/tools/hash" {
  capabilities = ["update"]
}

path "sys/tools/hash/*" {
  capabilities = ["update"]
}

# It may sign in elsewhere with its identity, where the provider lets it.
path "identity/oidc/provider/+/authorize" {
  capabilities = ["read", "update"]
}
"#;

/// The policy of wrapping tokens, which can only unwrap, look up, rewrap or discard their response.
/// It cannot be changed or attached to another token.
pub const RESPONSE_WRAPPING_POLICY_TEXT: &str = r#"# A wrapping token opens its answer, once.
path "sys/wrapping/unwrap" {
  capabilities = ["update"]
}

path "sys/wrapping/lookup" {
  capabilities = ["update"]
}

path "sys/wrapping/rewrap" {
  capabilities = ["update"]
}

# Clients of old read it here.
path "cubbyhole/response" {
  capabilities = ["read"]
}

path "auth/token/revoke-self" {
  capabilities = ["update"]
}
"#;
