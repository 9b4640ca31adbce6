#!/usr/bin/env bash
# Prepares a dev cluster for the Node examples, and prints their AppRole credentials as shell commands.
set -euo pipefail
{
  tenure secrets enable transit
  tenure write -f transit/keys/example >/dev/null
  tenure policy write example - <<'POLICY'
path "secret/data/example/*" { capabilities = ["create", "update", "read"] }
path "transit/encrypt/example" { capabilities = ["update"] }
path "transit/decrypt/example" { capabilities = ["update"] }
path "sys/leases/grant/workers/*" { capabilities = ["update"] }
POLICY
  tenure auth enable approle
  tenure write auth/approle/role/example token_policies=example token_ttl=1h
} >&2
role_id=$(tenure read -field=role_id auth/approle/role/example/role-id)
secret_id=$(tenure write -f -field=secret_id auth/approle/role/example/secret-id)
echo "export ROLE_ID=$role_id SECRET_ID=$secret_id"
