resource "vault_mount" "pki" {
  for_each              = toset(["root", "services", "imported"])
  type                  = "pki"
  path                  = "pki-${each.key}"
  description           = local.text
  max_lease_ttl_seconds = 864000
}

resource "vault_pki_secret_backend_key" "root" {
  backend  = vault_mount.pki["root"].path
  type     = "internal"
  key_name = "root-${local.text}"
  key_type = "ec"
  key_bits = 384
}

resource "vault_pki_secret_backend_root_cert" "root" {
  backend               = vault_mount.pki["root"].path
  type                  = "existing"
  key_ref               = vault_pki_secret_backend_key.root.key_id
  common_name           = "Root CA"
  organization          = "Example"
  issuer_name           = "root"
  ttl                   = "240h"
  permitted_dns_domains = ["example.test"]
}

resource "vault_pki_secret_backend_intermediate_cert_request" "services" {
  backend     = vault_mount.pki["services"].path
  type        = "exported"
  common_name = "Services CA"
}

resource "vault_pki_secret_backend_root_sign_intermediate" "services" {
  backend         = vault_mount.pki["root"].path
  issuer_ref      = vault_pki_secret_backend_root_cert.root.issuer_id
  csr             = vault_pki_secret_backend_intermediate_cert_request.services.csr
  common_name     = "Services CA"
  ttl             = "120h"
  max_path_length = 0
  revoke          = true
}

resource "vault_pki_secret_backend_intermediate_set_signed" "services" {
  backend     = vault_mount.pki["services"].path
  certificate = vault_pki_secret_backend_root_sign_intermediate.services.certificate_bundle
}

resource "vault_pki_secret_backend_config_ca" "imported" {
  backend = vault_mount.pki["imported"].path
  pem_bundle = join("\n", [
    vault_pki_secret_backend_intermediate_cert_request.services.private_key,
    vault_pki_secret_backend_root_sign_intermediate.services.certificate,
  ])
}

resource "vault_pki_secret_backend_issuer" "services" {
  backend                        = vault_mount.pki["services"].path
  issuer_ref                     = vault_pki_secret_backend_intermediate_set_signed.services.imported_issuers[0]
  issuer_name                    = "services-${local.text}"
  leaf_not_after_behavior        = var.updated ? "truncate" : "err"
  revocation_signature_algorithm = var.updated ? "SHA384WithRSA" : "SHA256WithRSA"
  ocsp_servers                   = ["http://${local.text}.example.test/ocsp"]
}

resource "vault_pki_secret_backend_config_issuers" "services" {
  backend                       = vault_mount.pki["services"].path
  default                       = vault_pki_secret_backend_issuer.services.issuer_id
  default_follows_latest_issuer = var.updated
}

resource "vault_pki_secret_backend_config_cluster" "services" {
  backend  = vault_mount.pki["services"].path
  path     = "https://${local.text}.example.test/v1/pki"
  aia_path = "http://${local.text}.example.test/pki"
}

resource "vault_pki_secret_backend_config_urls" "services" {
  backend                 = vault_pki_secret_backend_config_cluster.services.backend
  enable_templating       = true
  issuing_certificates    = ["{{cluster_aia_path}}/issuer/{{issuer_id}}/der"]
  crl_distribution_points = ["http://${local.text}.example.test/crl", "{{cluster_path}}/crl"]
}

resource "vault_pki_secret_backend_role" "defaults" {
  backend = vault_mount.pki["services"].path
  name    = "defaults"
  ttl     = local.seconds
}

resource "vault_pki_secret_backend_role" "web" {
  backend                = vault_pki_secret_backend_config_issuers.services.backend
  name                   = "web"
  ttl                    = local.seconds
  max_ttl                = 86400
  key_type               = "any"
  key_bits               = 0
  allowed_domains        = ["${local.text}.test", "example.test"]
  allow_subdomains       = true
  allowed_uri_sans       = ["spiffe://example.test/*"]
  allowed_other_sans     = ["1.3.6.1.4.1.311.20.2.3;UTF8:*@example.test"]
  allowed_user_ids       = [local.text]
  allowed_serial_numbers = ["*"]
  use_csr_common_name    = false
  key_usage              = ["KeyEncipherment", "DigitalSignature"]
  ext_key_usage          = ["ServerAuth"]
  organization           = ["Example", local.text]
  not_before_duration    = var.updated ? "20s" : "10s"

  policy_identifier {
    oid    = "1.3.6.1.4.1.32473.1"
    cps    = "https://example.test/cps"
    notice = "For tests, ${local.text}"
  }
}

resource "vault_pki_secret_backend_role" "leased" {
  backend            = vault_pki_secret_backend_config_issuers.services.backend
  name               = "leased"
  ttl                = local.seconds
  key_type           = "ec"
  key_bits           = 256
  allow_any_name     = true
  generate_lease     = true
  policy_identifiers = ["1.3.6.1.4.1.32473.2"]
}

resource "vault_pki_secret_backend_cert" "web" {
  backend     = vault_mount.pki["services"].path
  name        = vault_pki_secret_backend_role.leased.name
  common_name = "www.example.test"
  alt_names   = ["api.example.test"]
  ip_sans     = ["192.0.2.1"]
  revoke      = true
}

resource "vault_pki_secret_backend_sign" "web" {
  backend     = vault_mount.pki["services"].path
  name        = vault_pki_secret_backend_role.web.name
  csr         = vault_pki_secret_backend_intermediate_cert_request.services.csr
  common_name = "signed.example.test"
}

data "vault_pki_secret_backend_issuers" "root" {
  backend = vault_pki_secret_backend_root_cert.root.backend

  lifecycle {
    postcondition {
      condition     = jsondecode(self.key_info_json)[one(self.keys)].issuer_name == "root"
      error_message = "The list of issuers lacks the name."
    }
  }
}

data "vault_pki_secret_backend_issuer" "services" {
  backend    = vault_mount.pki["services"].path
  issuer_ref = vault_pki_secret_backend_issuer.services.issuer_id

  lifecycle {
    postcondition {
      condition     = length(self.ca_chain) == 2
      error_message = "The chain lacks the root."
    }
  }
}

data "vault_pki_secret_backend_keys" "root" {
  backend = vault_pki_secret_backend_root_cert.root.backend
}

data "vault_pki_secret_backend_key" "root" {
  backend = vault_mount.pki["root"].path
  key_ref = one(data.vault_pki_secret_backend_keys.root.keys)

  lifecycle {
    postcondition {
      condition     = self.key_type == "ec"
      error_message = "The key has another type."
    }
  }
}
