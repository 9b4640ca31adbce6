resource "vault_identity_group" "team" {
  name              = "team"
  policies          = local.policies
  metadata          = { stage = local.text }
  member_entity_ids = concat([vault_identity_entity.app.id], var.updated ? [] : [vault_identity_entity.shared.id])
  member_group_ids  = var.updated ? [] : [vault_identity_group.external.id]
}

resource "vault_identity_group" "external" {
  name     = "external"
  type     = "external"
  policies = local.policies
}

resource "vault_identity_group_alias" "external" {
  name           = "On Call ${local.text}"
  mount_accessor = vault_auth_backend.userpass.accessor
  canonical_id   = vault_identity_group.external.id
}

# Other resources manage this group's policies and members.
resource "vault_identity_group" "shared" {
  name                       = "shared-${local.text}"
  external_policies          = true
  external_member_entity_ids = true
  external_member_group_ids  = true
}

resource "vault_identity_group_policies" "shared" {
  group_id  = vault_identity_group.shared.id
  policies  = local.policies
  exclusive = false
}

resource "vault_identity_group_member_entity_ids" "shared" {
  group_id          = vault_identity_group.shared.id
  member_entity_ids = [var.updated ? vault_identity_entity.app.id : vault_identity_entity.shared.id]
  exclusive         = false
}

resource "vault_identity_group_member_group_ids" "shared" {
  group_id         = vault_identity_group.shared.id
  member_group_ids = [var.updated ? vault_identity_group.team.id : vault_identity_group.external.id]
}

data "vault_identity_group" "by_alias" {
  alias_name           = vault_identity_group_alias.external.name
  alias_mount_accessor = vault_identity_group_alias.external.mount_accessor
  lifecycle {
    postcondition {
      condition     = self.group_name == "external" && self.alias_mount_type == "userpass"
      error_message = "The alias does not lead to its group."
    }
  }
}
