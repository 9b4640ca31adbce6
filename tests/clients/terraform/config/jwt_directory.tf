# Only string settings are used. Provider 5.9.0 drops settings from its state at random if a read has a
# boolean or a number, also with Vault.
resource "vault_jwt_auth_backend" "entra" {
  type               = "oidc"
  path               = "entra"
  oidc_discovery_url = var.oidc_url
  oidc_client_id     = "tenure"
  oidc_client_secret = "secret"
  provider_config    = { provider = "azure", graph_endpoint = "https://${local.text}.invalid" }
}

# It has no key, because a read omits that and the plan would never be empty.
resource "vault_jwt_auth_backend" "workspace" {
  type               = "oidc"
  path               = "workspace"
  oidc_discovery_url = var.oidc_url
  oidc_client_id     = "tenure"
  oidc_client_secret = "secret"
  provider_config = {
    provider                 = "gsuite"
    impersonate_principal    = "tenure@project.test"
    gsuite_admin_impersonate = "admin@acme.test"
    user_custom_schemas      = "Work,Other"
    domain                   = "${local.text}.test"
  }
}
