# One object of most types, with values that the server stores in another form.
secrets "kv" {
  type          = "kv-v2"
  description   = "Application secrets"
  max_lease_ttl = "1h30m"
}
resource "kv/config" {
  max_versions         = "7"
  delete_version_after = "720h"
}
secret "kv/app" {
  password = { file = "password" }
}

secrets "legacy" { type = "generic" }

auth "userpass" {
  default_lease_ttl = 600
  lockout_threshold = 3
}
resource "auth/userpass/users/Ann" {
  password          = { file = "password" }
  policies          = "Web, app"
  token_bound_cidrs = ["127.0.0.1", "10.0.0.0/8"]
  token_type        = "default-service"
}

auth "ci/jobs" { type = "approle" }
resource "auth/ci/jobs/role/deploy" {
  token_policies   = ["web", "app"]
  secret_id_ttl    = "90m"
  local_secret_ids = true
}

auth "kubernetes" {}
resource "auth/kubernetes/config" {
  kubernetes_host    = "https://127.0.0.1:1/"
  token_reviewer_jwt = { file = "password" }
}
resource "auth/kubernetes/role/shop" {
  bound_service_account_names      = "web,api"
  bound_service_account_namespaces = ["shop"]
}

auth "jwt" {}
resource "auth/jwt/role/build" {
  role_type         = "jwt"
  user_claim        = "sub"
  bound_subject     = 912345678901234567890123
  bound_claims      = { project = 9007199254740993, ref = ["main"] }
  clock_skew_leeway = "-1s"
}

policy "App" {
  policy = <<-EOT
    path "kv/data/{{identity.entity.aliases.accessor(userpass).name}}/*" {
      capabilities = ["read"]
    }
  EOT
}
policy "web" { policy = "path \"kv/data/web/${x}\" { capabilities = [\"read\"] }" }

entity "ann" {
  metadata = { floor = 3 }
  alias "userpass" { name = "Ann" }
}
group "all" { member_groups = ["Ops", "sso"] }
group "ops" {
  policies        = ["web"]
  member_entities = ["ANN"]
}
group "sso" {
  type = "external"
  alias "jwt" { name = "Staff" }
}

secrets "transit" {}
resource "transit/keys/orders" {
  type                   = "ed25519"
  auto_rotate_period     = "24h"
  deletion_allowed       = true
  min_decryption_version = 0
}

secrets "totp" {}
resource "totp/keys/vpn" {
  key    = { file = "totp" }
  issuer = "Example"
}

secrets "aws" {}
resource "aws/config/root" {
  access_key = "AKIAFIRST"
  secret_key = { file = "password" }
  region     = "eu-west-1"
}
resource "aws/roles/s3" {
  credential_type = "iam_user"
  policy_document = <<-EOT
    { "Version": "2012-10-17", "Statement": [] }
  EOT
}

secrets "database" {}
resource "database/config/orders" {
  plugin_name       = "postgresql-database-plugin"
  connection_url    = "postgresql://{{username}}:{{password}}@127.0.0.1:1/orders"
  username          = "admin"
  password          = { file = "password" }
  password_policy   = "digits"
  allowed_roles     = "*"
  verify_connection = false
}
resource "database/roles/reader" {
  db_name             = "orders"
  creation_statements = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'"
}
resource "sys/policies/password/digits" {
  policy = "length = 20\nrule \"charset\" { charset = \"0123456789\" }"
}

secrets "pki" { max_lease_ttl = "8760h" }
resource "pki/issuer/root" {
  generate = { common_name = "Root CA", key_type = "ec", ttl = "8000h" }
}
secrets "pki-web" { type = "pki" }
resource "pki-web/issuer/web" {
  generate                = { common_name = "Web CA", key_type = "ec", signed_by = "pki/issuer/root" }
  leaf_not_after_behavior = "truncate"
}
resource "pki-web/config/issuers" { default = "web" }
resource "pki-web/config/crl" { expiry = 86400 }
resource "pki-web/roles/web" {
  issuer_ref      = "web"
  allowed_domains = ["b.test", "a.test"]
  key_type        = "ec"
}

resource "auth/token/roles/ci" { allowed_policies = ["Web", "app"] }
resource "sys/config/auditing/request-headers/X-Trace" { hmac = true }
resource "sys/quotas/config" { enable_rate_limit_response_headers = true }
resource "sys/quotas/rate-limit/kv" {
  path     = "kv/"
  rate     = 1000
  interval = "1m"
}
