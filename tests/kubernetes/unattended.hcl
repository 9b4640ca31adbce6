# The configuration of the unattended installations. release.py fills in NAMESPACE.

auth "userpass" { type = "userpass" }

policy "admin" {
  policy = <<-EOT
    path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"] }
    # The default policy has exact rules without sudo for these paths, which outrank "*".
    path "sys/leases/lookup" { capabilities = ["list", "update", "sudo"] }
    path "sys/leases/renew"  { capabilities = ["update", "sudo"] }
  EOT
}

resource "auth/userpass/users/admin" {
  password       = { file = "admin/password" }
  token_policies = ["admin"]
}

secrets "app" { type = "kv" }

secret "app/password" {
  value = { file = "app/password" }
}

policy "app" {
  policy = <<-EOT
    path "app/*" { capabilities = ["read"] }
  EOT
}

auth "kubernetes" { type = "kubernetes" }

resource "auth/kubernetes/config" { kubernetes_host = "https://kubernetes.default.svc" }

resource "auth/kubernetes/role/app" {
  bound_service_account_names      = ["default"]
  bound_service_account_namespaces = ["NAMESPACE"]
  token_policies                   = ["app"]
}
