# Writing these settings does not contact the directory.
resource "vault_ldap_auth_backend" "staff" {
  path        = "ldap"
  description = "Staff" # The provider cannot update it, in Vault either.
  url         = "ldaps://one.invalid,ldap://two.invalid"
  starttls    = true
  certificate = var.ca_certificate
  binddn      = "cn=tenure,dc=example,dc=com"
  bindpass    = local.text

  userdn      = "ou=${local.text},dc=example,dc=com"
  userattr    = "sAMAccountName"
  userfilter  = "(&({{.UserAttr}}={{.Username}})(objectClass=user))"
  upndomain   = "${local.text}.example.com"
  groupdn     = "ou=Groups,dc=example,dc=com"
  groupfilter = "(member:1.2.840.113556.1.4.1941:={{.UserDN}})"
  groupattr   = var.updated ? "memberOf" : "cn"

  username_as_alias = var.updated
  use_token_groups  = var.updated
  max_page_size     = var.updated ? 500 : -1
  tls_max_version   = var.updated ? "tls13" : "tls12"

  token_policies    = local.policies
  token_bound_cidrs = local.cidrs
  token_ttl         = local.seconds
}

resource "vault_ldap_auth_backend_group" "developers" {
  backend   = vault_ldap_auth_backend.staff.path
  groupname = "Domain Developers"
  policies  = [local.text, "app"]
}

resource "vault_ldap_auth_backend_user" "ann" {
  backend  = vault_ldap_auth_backend.staff.path
  username = "ann"
  groups   = [local.text, "developers"]
  policies = [local.text, "app"]
}
