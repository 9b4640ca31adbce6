resource "vault_jwt_auth_backend" "entra" {
  type               = "oidc"
  path               = "entra"
  oidc_discovery_url = var.oidc_url
  oidc_client_id     = "tenure"
  oidc_client_secret = "secret"
  provider_config    = { provider = "azure", fetch_groups = var.updated, graph_endpoint = var.oidc_url }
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
    fetch_groups             = true
    fetch_user_info          = true
    groups_recurse_max_depth = var.updated ? 0 : 5
    user_custom_schemas      = "Work,Other"
    domain                   = "acme.test"
  }
}
