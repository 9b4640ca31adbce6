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

          mDMEazDXlRYJKwYBBAHaRw8BAQdA15J4NX6DIysxYRT8xK5CwtziH/3lFEBHTEyh
          4w1A12W0G2hvbGRlciA8aG9sZGVyQGV4YW1wbGUuY29tPoiQBBMWCAA4FiEEuScl
          geNNvQyaijLu47ajS34maysFAmsw15UCGwMFCwkIBwIGFQoJCAsCBBYCAwECHgEC
          F4AACgkQ47ajS34mayuo2wEAwCtHB4S9vmLP48j16F87+t8VvXpq8icfKAj/rB9C
          B1gBAKHNkZVVIe+Y8A7svhavtfS7HHRvIcXj4ZHogjNBqGwMuDgEazDXlRIKKwYB
          BAGXVQEFAQEHQOXAFGtPgkCi4dlu4w2vVqHOUxAzdAyuAWO99p2ozoNZAwEIB4h4
          BBgWCAAgFiEEuSclgeNNvQyaijLu47ajS34maysFAmsw15UCGwwACgkQ47ajS34m
          aytonAD8DwlgqkSVcKtTBK17liZOCa9LYfLzdyIqXrKpOx5HCIMA/i7hvoEnEjeK
          Xdq3NkNBB57d+HZFQtsD94L/uHVMX+4G
          =hnWW
          -----END PGP PUBLIC KEY BLOCK-----
