resource "vault_identity_oidc" "issuer" {
  issuer = var.updated ? "https://new.example.com" : "https://old.example.com:8200"
}

resource "vault_identity_oidc_key" "services" {
  name               = "services"
  algorithm          = var.updated ? "EdDSA" : "ES256"
  rotation_period    = var.updated ? 43200 : 86400
  verification_ttl   = 172800
  allowed_client_ids = ["billing"]
}

resource "vault_identity_oidc_role" "billing" {
  name      = "billing"
  key       = vault_identity_oidc_key.services.name
  client_id = "billing"
  ttl       = local.seconds
  template  = "{\"name\": {{identity.entity.name}}, \"note\": \"${local.text}\"}"
}

resource "vault_identity_oidc_role" "generated" {
  name = "generated"
  key  = "default"
  ttl  = var.updated ? 3600 : null
}

# A key's client IDs must be managed either in the key or in separate resources.
resource "vault_identity_oidc_key" "partners" {
  name            = "partners"
  algorithm       = "ES256"
  rotation_period = var.updated ? 43200 : 86400
}

resource "vault_identity_oidc_key_allowed_client_id" "partner" {
  key_name          = vault_identity_oidc_key.partners.name
  allowed_client_id = "partner"
}
