resource "vault_mount" "transit" {
  type        = "transit"
  path        = "transit"
  description = local.text
}

resource "vault_transit_secret_cache_config" "cache" {
  backend = vault_mount.transit.path
  size    = var.updated ? 1000 : 500
}

resource "vault_transit_secret_backend_key" "key" {
  for_each = toset([
    "aes128-gcm96", "aes256-gcm96", "chacha20-poly1305", "ed25519", "ecdsa-p256", "ecdsa-p384", "rsa-2048", "hmac",
  ])
  backend                = vault_mount.transit.path
  name                   = each.key
  type                   = each.key
  key_size               = each.key == "hmac" ? 48 : null
  deletion_allowed       = true
  exportable             = var.updated
  allow_plaintext_backup = var.updated
  auto_rotate_period     = local.seconds
  min_encryption_version = var.updated ? 1 : 0
}

resource "vault_transit_secret_backend_key" "convergent" {
  backend               = vault_mount.transit.path
  name                  = "convergent"
  derived               = true
  convergent_encryption = true
  deletion_allowed      = true
  exportable            = var.updated
}

data "vault_transit_encrypt" "text" {
  backend   = vault_mount.transit.path
  key       = vault_transit_secret_backend_key.convergent.name
  plaintext = local.text
  context   = "orders"
}

data "vault_transit_decrypt" "text" {
  backend    = vault_mount.transit.path
  key        = vault_transit_secret_backend_key.convergent.name
  ciphertext = data.vault_transit_encrypt.text.ciphertext
  context    = "orders"
  lifecycle {
    postcondition {
      condition     = self.plaintext == local.text
      error_message = "The plaintext differs."
    }
  }
}

data "vault_transit_sign" "text" {
  path  = vault_mount.transit.path
  name  = vault_transit_secret_backend_key.key["ecdsa-p256"].name
  input = base64encode(local.text)
}

data "vault_transit_verify" "text" {
  path      = vault_mount.transit.path
  name      = data.vault_transit_sign.text.name
  input     = base64encode(local.text)
  signature = data.vault_transit_sign.text.signature
  lifecycle {
    postcondition {
      condition     = self.valid
      error_message = "The signature is invalid."
    }
  }
}
