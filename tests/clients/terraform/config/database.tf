resource "vault_mount" "database" {
  type        = "database"
  path        = "database"
  description = local.text
}

resource "vault_database_secret_backend_connection" "postgres" {
  backend                  = vault_mount.database.path
  name                     = "postgres"
  allowed_roles            = ["postgres*", local.text]
  password_policy          = vault_password_policy.digits.name
  root_rotation_statements = ["ALTER ROLE \"{{username}}\" PASSWORD '{{password}}'"]
  postgresql {
    connection_url          = var.postgres_url
    username                = "postgres"
    password                = var.database_password
    username_template       = "${local.text}-{{random 20}}"
    password_authentication = var.updated ? "password" : "scram-sha-256"
    max_open_connections    = var.updated ? -1 : 4
    max_idle_connections    = 2
    max_connection_lifetime = local.seconds
    disable_escaping        = true
  }
}

resource "vault_database_secret_backend_connection" "mysql" {
  backend       = vault_mount.database.path
  name          = "mysql"
  allowed_roles = ["mysql*", local.text]
  mysql {
    connection_url          = var.mysql_url
    username                = "admin"
    password                = var.database_password
    username_template       = "${local.text}-{{random 20}}"
    max_open_connections    = var.updated ? 8 : 4
    max_idle_connections    = 2
    max_connection_lifetime = local.seconds
  }
}

# A mount with its connections, which leave every optional argument at its default.
resource "vault_database_secrets_mount" "defaults" {
  path        = "database-defaults"
  description = local.text
  postgresql {
    name           = "postgres"
    connection_url = var.postgres_url
    username       = "postgres"
    password       = var.database_password
  }
  mysql_rds {
    name           = "mysql"
    connection_url = var.mysql_url
    username       = "admin"
    password       = var.database_password
  }
}

locals {
  databases = {
    postgres = {
      connection = vault_database_secret_backend_connection.postgres.name
      create     = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
      revoke     = "DROP ROLE IF EXISTS \"{{name}}\""
      rotate     = "ALTER ROLE \"{{name}}\" PASSWORD '{{password}}'"
    }
    mysql = {
      connection = vault_database_secret_backend_connection.mysql.name
      create     = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'"
      revoke     = "DROP USER IF EXISTS '{{name}}'@'%'"
      rotate     = "ALTER USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'"
    }
  }
}

resource "vault_database_secret_backend_role" "dynamic" {
  for_each              = local.databases
  backend               = vault_mount.database.path
  name                  = each.key
  db_name               = each.value.connection
  creation_statements   = [each.value.create]
  revocation_statements = [each.value.revoke]
  rollback_statements   = [each.value.revoke]
  default_ttl           = local.seconds
  max_ttl               = 86400
}

resource "vault_database_secret_backend_static_role" "app" {
  for_each            = local.databases
  backend             = vault_mount.database.path
  name                = "${each.key}-app"
  db_name             = each.value.connection
  username            = "app"
  rotation_statements = [each.value.rotate]
  rotation_period     = local.seconds
}

# Each run creates users. The later steps create none, because a connection cannot be destroyed
# while its users exist.
ephemeral "vault_database_secret" "user" {
  for_each = var.updated ? {} : vault_database_secret_backend_role.dynamic
  mount    = each.value.backend
  mount_id = each.value.id
  name     = each.value.name
}
