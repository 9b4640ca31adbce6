resource "vault_cert_auth_backend_role" "services" {
  backend                      = vault_auth_backend.method["cert"].path
  name                         = "services"
  certificate                  = var.ca_certificate
  display_name                 = local.text
  allowed_common_names         = ["*.example.com"]
  allowed_dns_sans             = ["web.example.com", local.text]
  allowed_email_sans           = ["*@example.com"]
  allowed_uri_sans             = ["spiffe://example.com/*"]
  allowed_organizational_units = [local.text]
  required_extensions          = ["1.3.6.1.4.1.34380.1.1.13:web*"]

  ocsp_enabled             = var.updated
  ocsp_ca_certificates     = var.ca_certificate
  ocsp_servers_override    = [var.https_url]
  ocsp_fail_open           = var.updated
  ocsp_query_all_servers   = var.updated
  ocsp_max_retries         = var.updated ? 2 : 4
  ocsp_this_update_max_age = local.seconds

  token_policies    = local.policies
  token_bound_cidrs = local.cidrs
  token_ttl         = local.seconds
  token_max_ttl     = 86400
}
