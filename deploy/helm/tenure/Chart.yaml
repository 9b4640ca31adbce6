apiVersion: v2
name: tenure
description: A Vault-compatible secrets server, and its agent injector
type: application
version: 0.9.0
appVersion: 0.9.0
# For the preStop sleep action, native sidecars and webhook match conditions.
kubeVersion: ">=1.30.0-0"
