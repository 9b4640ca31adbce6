resource "vault_mount" "kv1" {
  type                         = "kv"
  path                         = "kv1"
  description                  = local.text
  options                      = { version = "1" }
  default_lease_ttl_seconds    = local.seconds
  max_lease_ttl_seconds        = 86400
  seal_wrap                    = true
  local                        = true
  external_entropy_access      = true
  force_no_cache               = true
  listing_visibility           = var.updated ? "hidden" : "unauth"
  audit_non_hmac_request_keys  = ["role", local.text]
  audit_non_hmac_response_keys = ["ttl", local.text]
  passthrough_request_headers  = ["X-Trace", "X-${local.text}"]
  allowed_response_headers     = ["X-Trace", "X-${local.text}"]
}

resource "vault_mount" "kv2" {
  type        = "kv"
  path        = "kv2"
  description = local.text
  options     = { version = "2" }
}

resource "vault_mount" "kv_v2_alias" {
  type        = "kv-v2"
  path        = "alias"
  description = local.text
}

# The update moves these mounts.
resource "vault_mount" "moved" {
  for_each = toset(["kv", "generic", "totp"])
  type     = each.key
  path     = "${local.text}/${each.key}"
}

resource "vault_kv_secret_backend_v2" "kv2" {
  mount                = vault_mount.kv2.path
  max_versions         = var.updated ? 8 : 4
  delete_version_after = 24 * local.seconds
  cas_required         = false
}

locals {
  secret = jsonencode({ password = local.text, user = "app" })
}

resource "vault_kv_secret" "app" {
  path      = "${vault_mount.kv1.path}/team/app"
  data_json = local.secret
}

resource "vault_kv_secret_v2" "app" {
  mount               = vault_kv_secret_backend_v2.kv2.mount
  name                = "team/app"
  data_json           = local.secret
  delete_all_versions = true
  custom_metadata {
    max_versions         = var.updated ? 3 : 2
    delete_version_after = local.seconds
    data                 = { stage = local.text }
  }
}

resource "vault_generic_secret" "app" {
  for_each  = { kv1 = vault_mount.kv1.path, kv2 = vault_kv_secret_backend_v2.kv2.mount }
  path      = "${each.value}/generic"
  data_json = local.secret
}

data "vault_kv_secret" "app" {
  path = vault_kv_secret.app.path
  lifecycle {
    postcondition {
      condition     = self.data_json == local.secret
      error_message = "The secret differs."
    }
  }
}

data "vault_kv_secret_v2" "app" {
  mount = vault_kv_secret_v2.app.mount
  name  = vault_kv_secret_v2.app.name
  lifecycle {
    postcondition {
      condition     = self.data_json == local.secret && self.custom_metadata.stage == local.text
      error_message = "The secret or its metadata differs."
    }
  }
}

data "vault_generic_secret" "app" {
  for_each = vault_generic_secret.app
  path     = each.value.path
  lifecycle {
    postcondition {
      condition     = self.data_json == local.secret
      error_message = "The secret differs."
    }
  }
}

data "vault_kv_secret_subkeys_v2" "app" {
  mount = vault_kv_secret_v2.app.mount
  name  = vault_kv_secret_v2.app.name
  lifecycle {
    postcondition {
      condition     = self.data_json == jsonencode({ password = null, user = null })
      error_message = "The subkeys differ."
    }
  }
}

data "vault_kv_secrets_list" "team" {
  path = dirname(vault_kv_secret.app.path)
  lifecycle {
    postcondition {
      condition     = self.names == tolist(["app"])
      error_message = "The list differs."
    }
  }
}

data "vault_kv_secrets_list_v2" "team" {
  mount = vault_kv_secret_v2.app.mount
  name  = dirname(vault_kv_secret_v2.app.name)
  lifecycle {
    postcondition {
      condition     = self.names == tolist(["app"])
      error_message = "The list differs."
    }
  }
}

ephemeral "vault_kv_secret_v2" "app" {
  mount    = vault_kv_secret_v2.app.mount
  mount_id = vault_kv_secret_v2.app.id
  name     = vault_kv_secret_v2.app.name
}

ephemeral "vault_generic_secret" "app" {
  path     = vault_kv_secret.app.path
  mount_id = vault_kv_secret.app.id
}

ephemeral "vault_generic_endpoint" "hash" {
  path         = "sys/tools/hash"
  data_json    = jsonencode({ input = base64encode("abc") })
  write_fields = ["sum"]
  lifecycle {
    postcondition {
      condition     = self.write_data.sum == sha256("abc")
      error_message = "The hash differs."
    }
  }
}
