#!/usr/bin/env bash
# Prepares the keys of the agent's tutorial: users with the policy READER_POLICY_ARN, on leases of an hour.
# It calls AWS at AWS_ENDPOINT_URL, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
set -euo pipefail

vault secrets enable aws
vault write aws/config/root access_key="$AWS_ACCESS_KEY_ID" secret_key="$AWS_SECRET_ACCESS_KEY" \
  iam_endpoint="$AWS_ENDPOINT_URL" sts_endpoint="$AWS_ENDPOINT_URL" region=us-east-1
vault write aws/config/lease lease=1h lease_max=24h
vault write aws/roles/readonly credential_type=iam_user policy_arns="$READER_POLICY_ARN"
