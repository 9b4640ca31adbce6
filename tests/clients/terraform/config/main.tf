# Every resource type and data source of the Vault provider that Tenure serves. check.py sets the
# variables. Postconditions check what the data sources return.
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

variable "is_tenure" {
  description = "False for Vault's development server, which has no Raft and no lease count quotas."
  type        = bool
}

variable "directory" { type = string }
variable "postgres_url" { type = string }
variable "mysql_url" { type = string }
variable "database_password" { type = string }
variable "aws_url" { type = string }
variable "aws_login" { type = map(string) }
variable "https_url" { type = string }
variable "oidc_url" { type = string }
variable "ca_certificate" { type = string }
variable "public_key" { type = string }

locals {
  text    = var.updated ? "second" : "first"
  seconds = var.updated ? 7200 : 3600
  # These lists are neither sorted nor normalized.
  policies = var.updated ? ["team/app", "Audit"] : ["web", "ci"]
  cidrs    = var.updated ? ["127.0.0.0/24", "10.1.2.3/8"] : ["127.0.0.1", "10.0.0.0/8"]

  tune = [{
    default_lease_ttl            = var.updated ? "1h30m" : "1h"
    max_lease_ttl                = "24h"
    listing_visibility           = var.updated ? "hidden" : "unauth"
    token_type                   = var.updated ? "service" : "default-service"
    audit_non_hmac_request_keys  = ["role", local.text]
    audit_non_hmac_response_keys = ["ttl", local.text]
    passthrough_request_headers  = ["X-Trace", "X-${local.text}"]
    allowed_response_headers     = ["X-Trace", "X-${local.text}"]
  }]
}
