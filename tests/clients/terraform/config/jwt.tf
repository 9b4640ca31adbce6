resource "vault_jwt_auth_backend" "ci" {
  path                   = "ci"
  description            = local.text
  jwt_validation_pubkeys = [var.public_key]
  jwt_supported_algs     = var.updated ? ["ES256"] : ["RS256", "ES256"]
  bound_issuer           = "https://${local.text}.test"
  default_role           = "build"
  tune                   = local.tune
}

resource "vault_jwt_auth_backend" "jwks" {
  path        = "jwks"
  description = local.text
  jwks_url    = "${var.oidc_url}/keys"
}

resource "vault_jwt_auth_backend" "pairs" {
  path        = "pairs"
  description = local.text
  jwks_pairs  = [{ jwks_url = "${var.oidc_url}/keys", jwks_ca_pem = var.ca_certificate }]
}

resource "vault_jwt_auth_backend" "sso" {
  type                = "oidc"
  path                = "sso"
  oidc_discovery_url  = var.oidc_url
  oidc_client_id      = local.text
  oidc_client_secret  = "secret"
  oidc_response_mode  = var.updated ? "form_post" : "query"
  oidc_response_types = ["code"]
  namespace_in_state  = var.updated
}

resource "vault_jwt_auth_backend_role" "build" {
  backend                 = vault_jwt_auth_backend.ci.path
  role_name               = "build"
  role_type               = "jwt"
  bound_audiences         = ["tenure", local.text]
  bound_subject           = local.text
  bound_claims_type       = var.updated ? "string" : "glob"
  bound_claims            = { ref = "main,release/*", "/runner/pool" = local.text }
  claim_mappings          = { project = local.text }
  user_claim              = "/user/name"
  user_claim_json_pointer = true
  groups_claim            = "groups"
  clock_skew_leeway       = var.updated ? -1 : 30
  expiration_leeway       = local.seconds
  not_before_leeway       = var.updated ? 0 : -1

  token_policies          = local.policies
  token_bound_cidrs       = local.cidrs
  token_ttl               = local.seconds
  token_max_ttl           = 86400
  token_explicit_max_ttl  = 90000
  token_period            = var.updated ? 0 : 600
  token_num_uses          = var.updated ? 0 : 50
  token_no_default_policy = var.updated
  token_type              = var.updated ? "service" : "default"
}

resource "vault_jwt_auth_backend_role" "people" {
  backend               = vault_jwt_auth_backend.sso.path
  role_name             = "people"
  user_claim            = "email"
  allowed_redirect_uris = ["http://localhost:8250/oidc/callback"]
  oidc_scopes           = ["email", local.text]
  max_age               = local.seconds
  verbose_oidc_logging  = var.updated
}
