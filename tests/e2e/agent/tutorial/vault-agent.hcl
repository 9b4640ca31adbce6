# The settings of the tutorial. The test puts in a folder and addresses of its own.
exit_after_auth = false
pid_file        = "./pidfile"

auto_auth {
  method "aws" {
    mount_path = "auth/aws"
    config = {
      type = "iam"
      role = "app-role"
    }
  }
  sink "file" {
    config = {
      path = "<home>/vault-token-via-agent"
    }
  }
}

cache {
  use_auto_auth_token = true
}

listener "tcp" {
  address     = "<agent>"
  tls_disable = true
}

vault {
  address = "<server>"
}
