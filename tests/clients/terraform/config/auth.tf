resource "vault_auth_backend" "userpass" {
  type        = "userpass"
  path        = "people/${local.text}"
  description = local.text
  local       = true
  tune        = local.tune
}

resource "vault_auth_backend" "method" {
  for_each    = toset(["approle", "aws", "cert", "kubernetes"])
  type        = each.key
  description = local.text
}

data "vault_auth_backend" "userpass" {
  path = vault_auth_backend.userpass.path
  lifecycle {
    postcondition {
      condition     = self.local && self.max_lease_ttl_seconds == 86400
      error_message = "The auth method's settings differ."
    }
  }
}

data "vault_auth_backends" "approle" {
  type       = "approle"
  depends_on = [vault_auth_backend.method]
  lifecycle {
    postcondition {
      condition     = self.paths == tolist(["approle"])
      error_message = "The list of auth methods differs."
    }
  }
}

resource "vault_auth_backend" "users" {
  type        = "userpass"
  description = local.text
}

# The provider has no resource for users, so its documentation manages them like this.
resource "vault_generic_endpoint" "user" {
  path                 = "auth/${vault_auth_backend.users.path}/users/ann"
  ignore_absent_fields = true
  data_json = jsonencode({
    password       = "secret"
    token_policies = local.policies
    ttl            = local.seconds
  })
}

resource "vault_approle_auth_backend_role" "app" {
  backend               = vault_auth_backend.method["approle"].path
  role_name             = "app"
  role_id               = "app-role-id"
  local_secret_ids      = false
  secret_id_bound_cidrs = ["127.0.0.0/8", "10.1.2.3/${var.updated ? 8 : 32}"]
  secret_id_num_uses    = var.updated ? 0 : 10
  secret_id_ttl         = local.seconds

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

resource "vault_approle_auth_backend_role" "login" {
  backend        = vault_auth_backend.method["approle"].path
  role_name      = "login"
  token_policies = ["web"]
  token_ttl      = local.seconds
}

data "vault_approle_auth_backend_role_id" "app" {
  backend   = vault_approle_auth_backend_role.app.backend
  role_name = vault_approle_auth_backend_role.app.role_name
  lifecycle {
    postcondition {
      condition     = self.role_id == "app-role-id"
      error_message = "The role ID differs."
    }
  }
}

resource "vault_approle_auth_backend_role_secret_id" "plain" {
  backend           = vault_approle_auth_backend_role.login.backend
  role_name         = vault_approle_auth_backend_role.login.role_name
  cidr_list         = ["127.0.0.1/32"]
  token_bound_cidrs = ["127.0.0.0/8"]
  metadata          = jsonencode({ owner = "ops" })
  ttl               = 3600
}

resource "vault_approle_auth_backend_role_secret_id" "wrapped" {
  backend               = vault_approle_auth_backend_role.login.backend
  role_name             = vault_approle_auth_backend_role.login.role_name
  wrapping_ttl          = "1h"
  with_wrapped_accessor = true
}

ephemeral "vault_approle_auth_backend_role_secret_id" "app" {
  backend   = vault_approle_auth_backend_role.login.backend
  role_name = vault_approle_auth_backend_role.login.role_name
  mount_id  = vault_approle_auth_backend_role.login.id
}

resource "vault_approle_auth_backend_login" "app" {
  backend   = vault_approle_auth_backend_role.login.backend
  role_id   = vault_approle_auth_backend_role.login.role_id
  secret_id = vault_approle_auth_backend_role_secret_id.plain.secret_id
}

resource "vault_github_auth_backend" "acme" {
  organization = "acme"
  base_url     = var.https_url
  description  = local.text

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

resource "vault_github_team" "ops" {
  backend  = vault_github_auth_backend.acme.id
  team     = "ops"
  policies = local.policies
}

resource "vault_github_user" "ann" {
  backend  = vault_github_auth_backend.acme.id
  user     = "ann"
  policies = local.policies
}

resource "vault_kubernetes_auth_backend_config" "cluster" {
  backend                = vault_auth_backend.method["kubernetes"].path
  kubernetes_host        = var.https_url
  kubernetes_ca_cert     = var.ca_certificate
  token_reviewer_jwt     = "e30.e30.c2lnbmF0dXJl"
  pem_keys               = [var.public_key]
  issuer                 = local.text
  disable_iss_validation = var.updated
  disable_local_ca_jwt   = true
}

resource "vault_kubernetes_auth_backend_role" "app" {
  backend                          = vault_auth_backend.method["kubernetes"].path
  role_name                        = "app"
  bound_service_account_names      = ["web", local.text]
  bound_service_account_namespaces = ["shop-*"]
  audience                         = local.text
  alias_name_source                = var.updated ? "serviceaccount_name" : "serviceaccount_uid"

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

data "vault_kubernetes_auth_backend_config" "cluster" {
  backend = vault_kubernetes_auth_backend_config.cluster.backend
  lifecycle {
    postcondition {
      condition     = self.issuer == local.text
      error_message = "The issuer differs."
    }
  }
}

data "vault_kubernetes_auth_backend_role" "app" {
  backend   = vault_kubernetes_auth_backend_role.app.backend
  role_name = vault_kubernetes_auth_backend_role.app.role_name
  lifecycle {
    postcondition {
      condition     = contains(self.bound_service_account_names, local.text)
      error_message = "The service accounts differ."
    }
  }
}
