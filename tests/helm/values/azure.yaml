# Azure Key Vault with a service principal. The endpoints keep the test on this machine.
server:
  extraSecretEnvironmentVars:
    - {envName: CLIENT_SECRET, secretName: azure, secretKey: secret}
  seal:
    azurekeyvault:
      vault_name: acme
      key_name: unseal
      tenant_id: 00000000-0000-0000-0000-000000000001
      client_id: 00000000-0000-0000-0000-000000000002
      client_secret: env://CLIENT_SECRET
      endpoint: https://127.0.0.1:9
      authority_host: https://127.0.0.1:9
      metadata_endpoint: http://127.0.0.1:9
