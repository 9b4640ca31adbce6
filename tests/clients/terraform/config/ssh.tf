resource "vault_mount" "ssh" {
  path        = "ssh"
  type        = "ssh"
  description = local.text
}

resource "vault_ssh_secret_backend_ca" "users" {
  backend              = vault_mount.ssh.path
  generate_signing_key = true
  key_type             = "ed25519"
}

resource "vault_ssh_secret_backend_role" "minimal" {
  backend                 = vault_mount.ssh.path
  name                    = "minimal"
  key_type                = "ca"
  allow_host_certificates = true
  allowed_domains         = local.text
}

resource "vault_ssh_secret_backend_role" "full" {
  backend                     = vault_mount.ssh.path
  name                        = "full"
  key_type                    = "ca"
  algorithm_signer            = "default"
  allow_user_certificates     = true
  allow_host_certificates     = true
  allow_bare_domains          = var.updated
  allow_subdomains            = true
  allow_user_key_ids          = true
  allow_empty_principals      = var.updated
  allowed_users               = "deploy, {{identity.entity.name}}"
  allowed_users_template      = true
  allowed_domains             = "example.com,${local.text}"
  allowed_domains_template    = true
  default_user                = "deploy"
  default_user_template       = true
  allowed_critical_options    = "source-address"
  default_critical_options    = { force-command = local.text }
  allowed_extensions          = "*"
  default_extensions          = { permit-pty = "" }
  default_extensions_template = true
  key_id_format               = "{{role_name}}-${local.text}"
  ttl                         = local.seconds
  max_ttl                     = 86400
  not_before_duration         = 60

  allowed_user_key_config {
    type    = "rsa"
    lengths = [3072, 4096]
  }
  allowed_user_key_config {
    type    = "ed25519"
    lengths = [0]
  }
}

data "vault_ssh_secret_backend_sign" "user" {
  path       = vault_ssh_secret_backend_ca.users.backend
  name       = vault_ssh_secret_backend_role.full.name
  public_key = vault_ssh_secret_backend_ca.users.public_key

  lifecycle {
    postcondition {
      condition     = startswith(self.signed_key, "ssh-ed25519-cert-v01@openssh.com ")
      error_message = "No certificate was returned."
    }
  }
}
