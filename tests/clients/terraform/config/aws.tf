# The data source vault_aws_access_credentials is missing, because the provider tests the keys
# against the real AWS. The ephemeral resource reads the same path.

resource "vault_aws_auth_backend_client" "aws" {
  backend                    = vault_auth_backend.method["aws"].path
  access_key                 = "root"
  secret_key                 = "root"
  ec2_endpoint               = var.aws_url
  iam_endpoint               = var.aws_url
  sts_endpoint               = var.aws_url
  sts_region                 = "us-east-1"
  use_sts_region_from_client = var.updated
  iam_server_id_header_value = var.aws_login.server_id
  allowed_sts_header_values  = ["X-Trace"]
  max_retries                = var.updated ? 2 : 1
}

resource "vault_aws_auth_backend_sts_role" "other_account" {
  backend     = vault_aws_auth_backend_client.aws.backend
  account_id  = "210987654321"
  sts_role    = "arn:aws:iam::210987654321:role/${local.text}"
  external_id = local.text
}

resource "vault_aws_auth_backend_role" "ci" {
  backend                  = vault_aws_auth_backend_client.aws.backend
  role                     = "ci"
  auth_type                = "iam"
  bound_iam_principal_arns = [var.aws_login.arn, "arn:aws:iam::123456789012:role/${local.text}-*"]
  resolve_aws_unique_ids   = true

  token_policies          = local.policies
  token_bound_cidrs       = local.cidrs
  token_ttl               = local.seconds
  token_max_ttl           = 86400
  token_explicit_max_ttl  = 90000
  token_period            = var.updated ? 0 : 600
  token_num_uses          = var.updated ? 0 : 50
  token_no_default_policy = var.updated
  token_type              = var.updated ? "service" : "default"
}

resource "vault_aws_auth_backend_login" "ci" {
  backend                 = vault_aws_auth_backend_role.ci.backend
  role                    = vault_aws_auth_backend_role.ci.role
  iam_http_request_method = "POST"
  iam_request_url         = var.aws_login.url
  iam_request_body        = var.aws_login.body
  iam_request_headers     = var.aws_login.headers
}

resource "vault_aws_secret_backend" "aws" {
  description               = local.text
  access_key                = "root"
  secret_key                = "root"
  region                    = "us-east-1"
  iam_endpoint              = var.aws_url
  sts_endpoint              = var.aws_url
  sts_region                = "us-east-1"
  max_retries               = var.updated ? 2 : 1
  username_template         = "${local.text}-{{random 20}}"
  default_lease_ttl_seconds = local.seconds
  max_lease_ttl_seconds     = 86400
}

resource "vault_aws_secret_backend_role" "user" {
  backend                  = vault_aws_secret_backend.aws.path
  name                     = "user"
  credential_type          = "iam_user"
  user_path                = "/${local.text}/"
  iam_groups               = ["web", "ci"]
  iam_tags                 = { stage = local.text }
  policy_arns              = ["arn:aws:iam::aws:policy/ReadOnlyAccess"]
  permissions_boundary_arn = "arn:aws:iam::aws:policy/PowerUserAccess"
  policy_document = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "s3:*", Resource = "arn:aws:s3:::${local.text}" }]
  })
}

resource "vault_aws_secret_backend_role" "assumed" {
  backend         = vault_aws_secret_backend.aws.path
  name            = "assumed"
  credential_type = "assumed_role"
  role_arns       = ["arn:aws:iam::123456789012:role/deploy"]
  external_id     = local.text
  session_tags    = { stage = local.text }
  default_sts_ttl = local.seconds
  max_sts_ttl     = 43200
}

ephemeral "vault_aws_access_credentials" "assumed" {
  mount    = vault_aws_secret_backend.aws.path
  mount_id = vault_aws_secret_backend_role.assumed.id
  role     = vault_aws_secret_backend_role.assumed.name
  type     = "sts"
}
