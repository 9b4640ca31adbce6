#!/usr/bin/env bash
# Generates the stubs in tenure/v1. Needs protoc, protoc-gen-go and protoc-gen-go-grpc.
set -euo pipefail
cd "$(dirname "$0")"
protoc -I../../proto --go_out=. --go-grpc_out=. ../../proto/tenure/v1/*.proto
