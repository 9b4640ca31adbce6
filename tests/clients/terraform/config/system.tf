data "vault_policy_document" "app" {
  rule {
    path         = "kv2/data/${local.text}/*"
    capabilities = ["read", "create", "update", "patch"]
    description  = "The application's secrets."
  }
  rule {
    path                = "auth/token/create"
    capabilities        = ["update"]
    required_parameters = ["ttl"]
    max_wrapping_ttl    = "1h"
    allowed_parameter {
      key   = "ttl"
      value = ["1h"]
    }
    denied_parameter {
      key   = "period"
      value = []
    }
  }
}

resource "vault_policy" "app" {
  name   = "team/app"
  policy = data.vault_policy_document.app.hcl
}

resource "vault_password_policy" "digits" {
  name   = "digits"
  policy = <<-EOT
    length = ${var.updated ? 30 : 20}
    rule "charset" {
      charset = "abcdef0123456789"
    }
  EOT
}

resource "vault_audit" "file" {
  type        = "file"
  path        = "log"
  description = "audit log"
  options     = { file_path = "${var.directory}/audit.log", hmac_accessor = "false" }
}

resource "vault_audit_request_header" "trace" {
  name = "X-Trace"
  hmac = var.updated
}

resource "vault_quota_config" "global" {
  enable_rate_limit_response_headers = !var.updated
  rate_limit_exempt_paths            = ["sys/health", "sys/${local.text}"]
}

resource "vault_quota_rate_limit" "global" {
  name = "global"
  rate = local.seconds
}

resource "vault_quota_rate_limit" "mount" {
  name           = "mount"
  path           = "${vault_mount.kv2.path}/"
  rate           = local.seconds
  interval       = var.updated ? 2 : 1
  block_interval = var.updated ? 5 : 10
}

resource "vault_quota_lease_count" "mount" {
  count      = var.is_tenure ? 1 : 0
  name       = "mount"
  path       = "${vault_mount.database.path}/"
  max_leases = local.seconds
}

data "vault_raft_autopilot_state" "cluster" {
  count = var.is_tenure ? 1 : 0
  lifecycle {
    postcondition {
      condition     = self.healthy && self.voters == tolist([self.leader])
      error_message = "The only node is not a healthy leader."
    }
  }
}

resource "vault_token_auth_backend_role" "ci" {
  role_name                = "ci"
  allowed_policies         = ["web", "ci", local.text]
  disallowed_policies      = ["admin"]
  allowed_policies_glob    = ["team/*"]
  disallowed_policies_glob = ["${local.text}-*"]
  allowed_entity_aliases   = ["job-*", local.text]
  orphan                   = true
  renewable                = !var.updated
  path_suffix              = local.text
  token_period             = local.seconds
  token_explicit_max_ttl   = 86400
  token_num_uses           = var.updated ? 0 : 50
  token_no_default_policy  = var.updated
  token_bound_cidrs        = local.cidrs
  token_type               = "service"
}

resource "vault_token" "service" {
  policies         = ["web", "ci"]
  display_name     = "service"
  no_parent        = true
  renewable        = true
  ttl              = "2h"
  explicit_max_ttl = "24h"
  num_uses         = 10
  metadata         = { owner = "ops" }
}

resource "vault_identity_entity" "app" {
  name     = "team/app"
  policies = local.policies
  metadata = { stage = local.text }
  disabled = var.updated
}

resource "vault_identity_entity_alias" "app" {
  name            = "app"
  mount_accessor  = vault_auth_backend.userpass.accessor
  canonical_id    = vault_identity_entity.app.id
  custom_metadata = { stage = local.text }
}

resource "vault_identity_entity" "shared" {
  name              = "shared-${local.text}"
  external_policies = true
}

resource "vault_identity_entity_policies" "shared" {
  entity_id = vault_identity_entity.shared.id
  policies  = local.policies
  exclusive = false
}

data "vault_identity_entity" "by_alias" {
  alias_name           = vault_identity_entity_alias.app.name
  alias_mount_accessor = vault_identity_entity_alias.app.mount_accessor
  lifecycle {
    postcondition {
      condition     = self.entity_name == "team/app" && one(self.aliases).mount_type == "userpass"
      error_message = "The alias does not lead to its entity."
    }
  }
}
