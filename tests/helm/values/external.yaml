# Only the injector, with a provided certificate.
global:
  externalVaultAddr: https://secrets.example.com:8200
injector:
  certs: {secretName: webhook, caBundle: Y2E=, certName: cert.pem, keyName: key.pem}
