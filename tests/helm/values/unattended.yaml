# Self-initialization on OpenShift, with the console and with certificates that the chart does not generate.
global:
  openshift: true
tls:
  source: cert-manager
  certManager:
    issuerRef: {kind: ClusterIssuer, name: internal}
ui:
  enabled: true
  activeVaultPodOnly: true
  serviceType: LoadBalancer
  externalPort: 443
  targetPort: 8200
  loadBalancerSourceRanges: [192.0.2.0/24]
server:
  route: {enabled: true, host: secrets.example.com, labels: {router: internal}}
  networkPolicy:
    ingress: [{from: [{namespaceSelector: {matchLabels: {team: shop}}}], ports: [{port: grpc}]}]
  extraSecretEnvironmentVars:
    - {envName: UNSEAL_KEY, secretName: unseal, secretKey: key}
  extraConfig: |
    seal "static" {
      current_key_id = "key-1"
      current_key    = "env://UNSEAL_KEY"
    }
  apply:
    secrets: [admin]
    files:
      main.hcl: |
        auth "userpass" { type = "userpass" }
        resource "auth/userpass/users/admin" {
          password       = { file = "admin/password" }
          token_policies = ["own"]
        }
        policy "own" {
          policy = <<-EOT
            path "secret/data/{{identity.entity.id}}/*" { capabilities = ["read"] }
          EOT
        }
      mounts.json:
        secrets:
          secret: {type: kv, options: {version: "2"}}
    job:
      prune: true
      delete: [old/]
      resend: [auth/userpass/users/admin]
  selfInit:
    enabled: true
    recoveryKeys:
      threshold: 1
      pgpKeys:
        holder: |
          -----BEGIN PGP PUBLIC KEY BLOCK-----

          mDMEZZIAgBYJKwYBBAHaRw8BAQdABdviZgVtI5kL4CDKGOr8Qs5MY/tls34+ZjsX
          JNujLFi0G2hvbGRlciA8aG9sZGVyQGV4YW1wbGUuY29tPoiQBBMWCAA4FiEEeSzS
          MsxnAsfjqIz62EaQK4wVRjkFAmWSAIACGwMFCwkIBwIGFQoJCAsCBBYCAwECHgEC
          F4AACgkQ2EaQK4wVRjmGjwEA1FzKDCZnZxjgnGikVVd0ueQvU5nJA0xgU/3bxbdA
          uHoA/jDXn3WDVk0TjaL8KxjLAzq7cZG4P4Tb/g/guvFGgFYAuDgEZZIAgBIKKwYB
          BAGXVQEFAQEHQJ5b9f3ITl0M1dKBfCDTB5PpjiT+zXzYFiN4sP1FR2sNAwEIB4h4
          BBgWCAAgFiEEeSzSMsxnAsfjqIz62EaQK4wVRjkFAmWSAIACGwwACgkQ2EaQK4wV
          Rjl0TgD/fBBG369vgHWNYRrxGzwvPv9+Fyv06Y3b2YMtBrB9ruwBAMIAmMgT8P4P
          4jS8jL6Qv++21YCdwRQjmsZcxg1sfjoJ
          =8SuQ
          -----END PGP PUBLIC KEY BLOCK-----
