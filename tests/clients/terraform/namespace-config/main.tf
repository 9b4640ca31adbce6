# A namespace and a nested one, with resources of the same names in both. See namespaces.py.
terraform {
  required_providers {
    vault = { source = "registry.terraform.io/hashicorp/vault" }
  }
}

provider "vault" {}

variable "updated" {
  description = "Selects the second value of each setting."
  type        = bool
  default     = false
}

locals {
  text       = var.updated ? "second" : "first"
  namespaces = { shop = vault_namespace.shop.path_fq, eu = vault_namespace.eu.path_fq }
}

resource "vault_namespace" "shop" {
  path            = "shop"
  custom_metadata = { stage = local.text }
}

resource "vault_namespace" "eu" {
  namespace       = vault_namespace.shop.path_fq
  path            = "eu"
  custom_metadata = var.updated ? { stage = local.text } : null
}

data "vault_namespace" "eu" {
  namespace = vault_namespace.eu.namespace
  path      = vault_namespace.eu.path
  lifecycle {
    postcondition {
      condition     = self.namespace_id == vault_namespace.eu.namespace_id
      error_message = "The namespace has another ID."
    }
  }
}

data "vault_namespaces" "in_shop" {
  namespace = vault_namespace.eu.namespace
  lifecycle {
    postcondition {
      condition     = self.paths == toset(["eu"])
      error_message = "The list of children is wrong."
    }
  }
}

resource "vault_mount" "kv" {
  for_each    = local.namespaces
  namespace   = each.value
  path        = "kv"
  type        = "kv"
  options     = { version = "2" }
  description = local.text
}

resource "vault_kv_secret_v2" "app" {
  for_each  = vault_mount.kv
  namespace = each.value.namespace
  mount     = each.value.path
  name      = "app"
  data_json = jsonencode({ owner = each.value.namespace, stage = local.text })
}

resource "vault_policy" "app" {
  for_each  = local.namespaces
  namespace = each.value
  name      = "app"
  policy    = "path \"kv/data/${each.key}/${local.text}\" { capabilities = [\"read\"] }"
}

resource "vault_token" "app" {
  for_each  = vault_policy.app
  namespace = each.value.namespace
  policies  = [each.value.name]
  no_parent = true
  ttl       = "1h"
}

resource "vault_auth_backend" "approle" {
  for_each    = local.namespaces
  namespace   = each.value
  type        = "approle"
  description = local.text
}

resource "vault_approle_auth_backend_role" "app" {
  for_each       = vault_auth_backend.approle
  namespace      = each.value.namespace
  backend        = each.value.path
  role_name      = "app"
  token_policies = [each.key, local.text]
}

resource "vault_approle_auth_backend_role_secret_id" "app" {
  for_each  = vault_approle_auth_backend_role.app
  namespace = each.value.namespace
  role_name = each.value.role_name
}

resource "vault_approle_auth_backend_login" "app" {
  for_each  = vault_approle_auth_backend_role.app
  namespace = each.value.namespace
  role_id   = each.value.role_id
  secret_id = vault_approle_auth_backend_role_secret_id.app[each.key].secret_id
}

resource "vault_identity_entity" "app" {
  for_each  = local.namespaces
  namespace = each.value
  name      = "app"
  policies  = [each.key, local.text]
}

resource "vault_identity_entity_alias" "app" {
  for_each        = vault_identity_entity.app
  namespace       = each.value.namespace
  name            = "app"
  canonical_id    = each.value.id
  mount_accessor  = vault_auth_backend.approle[each.key].accessor
  custom_metadata = { stage = local.text }
}

resource "vault_identity_group" "apps" {
  for_each          = vault_identity_entity.app
  namespace         = each.value.namespace
  name              = "apps"
  member_entity_ids = [each.value.id]
  policies          = [local.text]
}
