#!/usr/bin/env bash
# Prepares the logins of the agent's tutorial: machines with the role CLIENT_ROLE_ARN, and the user student.
# It calls AWS at AWS_ENDPOINT_URL, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
set -euo pipefail

vault secrets enable -version=1 kv
vault policy write myapp - <<'POLICY'
path "kv/*"         { capabilities = ["create", "read", "update", "delete"] }
path "aws/creds/*"  { capabilities = ["read", "update"] }
path "sys/leases/*" { capabilities = ["create", "update"] }
path "auth/token/*" { capabilities = ["create", "update"] }
POLICY

vault auth enable aws
vault write auth/aws/config/client access_key="$AWS_ACCESS_KEY_ID" secret_key="$AWS_SECRET_ACCESS_KEY" \
  iam_endpoint="$AWS_ENDPOINT_URL" sts_endpoint="$AWS_ENDPOINT_URL"
vault write auth/aws/role/app-role auth_type=iam bound_iam_principal_arn="$CLIENT_ROLE_ARN" policies=myapp ttl=24h

vault auth enable userpass
vault write auth/userpass/users/student password=pAssw0rd policies=myapp ttl=48h
