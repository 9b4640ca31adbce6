# The provider logs in with the AWS credentials and the region in its environment. aws_login.py sets
# them.
terraform {
  required_providers {
    vault = { source = "registry.terraform.io/hashicorp/vault" }
  }
}

variable "server_id" { type = string }

provider "vault" {
  skip_child_token = true

  auth_login_aws {
    role         = "deploy"
    header_value = var.server_id
  }
}

data "vault_generic_secret" "token" {
  path = "auth/token/lookup-self"
}

output "arn" {
  value = nonsensitive(jsondecode(data.vault_generic_secret.token.data_json).meta.client_arn)
}
