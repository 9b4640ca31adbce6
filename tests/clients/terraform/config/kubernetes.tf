# The data source vault_kubernetes_service_account_token is missing, because it needs a cluster.
# None of these resources sends a request to kubernetes_host.

resource "vault_kubernetes_secret_backend" "cluster" {
  path                      = "kubernetes"
  description               = local.text
  kubernetes_host           = "${var.https_url}/${local.text}"
  kubernetes_ca_cert        = var.ca_certificate
  service_account_jwt       = "token-${local.text}"
  disable_local_ca_jwt      = !var.updated
  default_lease_ttl_seconds = local.seconds
  max_lease_ttl_seconds     = 86400
}

resource "vault_kubernetes_secret_backend_role" "existing_account" {
  backend                       = vault_kubernetes_secret_backend.cluster.path
  name                          = "existing-account"
  service_account_name          = local.text
  allowed_kubernetes_namespaces = ["shop", local.text]
  token_default_audiences       = ["web", local.text]
  token_default_ttl             = local.seconds
  token_max_ttl                 = 43200
}

resource "vault_kubernetes_secret_backend_role" "existing_role" {
  backend                       = vault_kubernetes_secret_backend.cluster.path
  name                          = "existing-role"
  kubernetes_role_name          = "system:${local.text}"
  kubernetes_role_type          = var.updated ? "Role" : "ClusterRole"
  allowed_kubernetes_namespaces = ["*"]
  name_template                 = "${local.text}-{{.RoleName}}-{{random 20 | lowercase}}"
  token_max_ttl                 = local.seconds

  # The update removes these.
  extra_labels            = var.updated ? null : { team = "shop" }
  extra_annotations       = var.updated ? null : { owner = "Shop" }
  token_default_audiences = var.updated ? null : ["web"]
}

resource "vault_kubernetes_secret_backend_role" "generated_role" {
  backend           = vault_kubernetes_secret_backend.cluster.path
  name              = "generated-role"
  extra_labels      = { stage = local.text, "example.com/team" = "shop" }
  extra_annotations = { "example.com/note" = "The ${local.text} value, with a comma" }

  allowed_kubernetes_namespace_selector = jsonencode({ matchLabels = { stage = local.text } })

  generated_role_rules = <<-YAML
    rules:
      - apiGroups: [""]
        resources: [pods]
        resourceNames: [${local.text}]
        verbs: [get, list]
  YAML
}
