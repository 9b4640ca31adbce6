# Static roles for database users that already have a password. adoption.py sets the variables.
terraform {
  required_providers {
    vault = { source = "registry.terraform.io/hashicorp/vault" }
  }
}

provider "vault" {}

variable "updated" {
  description = "Selects the second rotation period."
  type        = bool
  default     = false
}

variable "current_password" { type = string }

locals {
  users = {
    password_only = { password = var.current_password, skip = null }
    both          = { password = var.current_password, skip = true }
    skip_only     = { password = null, skip = true }
  }
}

resource "vault_database_secret_backend_static_role" "existing" {
  for_each             = local.users
  backend              = "database"
  name                 = each.key
  db_name              = "shop"
  username             = each.key
  password_wo          = each.value.password
  password_wo_version  = each.value.password == null ? null : 1
  skip_import_rotation = each.value.skip
  rotation_period      = var.updated ? 172800 : 86400
}
