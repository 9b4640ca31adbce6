# When it imports a CRL configuration, the provider strips any final letters of "config/crl" from
# the mount path.
resource "vault_mount" "pki_revocation" {
  type        = "pki"
  path        = "pki-revoked"
  description = local.text
}

resource "vault_pki_secret_backend_crl_config" "crl" {
  backend                   = vault_mount.pki_revocation.path
  expiry                    = var.updated ? "2880m" : "24h"
  ocsp_disable              = var.updated
  ocsp_expiry               = var.updated ? "0s" : "1h"
  auto_rebuild              = true
  auto_rebuild_grace_period = "6h"
  enable_delta              = var.updated
  delta_rebuild_interval    = "10m"
}

resource "vault_pki_secret_backend_config_auto_tidy" "tidy" {
  backend              = vault_mount.pki_revocation.path
  enabled              = true
  interval_duration    = var.updated ? "2h" : "1h"
  tidy_cert_store      = true
  tidy_revoked_certs   = var.updated
  tidy_expired_issuers = var.updated
  safety_buffer        = "24h"
  pause_duration       = var.updated ? "1m0s" : "10ms"
}
