# The enforcement covers only auth methods that the test never logs in with.
resource "vault_auth_backend" "mfa" {
  type        = "userpass"
  path        = "with-mfa"
  description = local.text
}

resource "vault_identity_mfa_totp" "app" {
  issuer                  = local.text
  algorithm               = "SHA256"
  digits                  = 8
  max_validation_attempts = var.updated ? 3 : 4
}

resource "vault_identity_mfa_login_enforcement" "people" {
  name                  = "people"
  mfa_method_ids        = [vault_identity_mfa_totp.app.method_id]
  auth_method_accessors = [vault_auth_backend.mfa.accessor]
  auth_method_types     = var.updated ? ["ldap"] : ["github"]
}
