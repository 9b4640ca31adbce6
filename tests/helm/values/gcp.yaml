# Google Cloud KMS with workload identity. The endpoints keep the test on this machine.
server:
  workloadIdentity:
    gcp: {serviceAccount: tenure@acme.iam.gserviceaccount.com}
  seal:
    gcpckms:
      project: acme
      region: global
      key_ring: tenure
      crypto_key: unseal
      endpoint: https://127.0.0.1:9
      metadata_endpoint: http://127.0.0.1:9
