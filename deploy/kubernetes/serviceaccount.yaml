# Generated from the Helm chart by deploy/helm/generate-manifests. See deploy/README.md.

# Tenure authenticates to the Kubernetes API with this account's token. The token is mounted only in
# pods that opt in, as the StatefulSet's do.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tenure
  labels:
    app.kubernetes.io/name: tenure
automountServiceAccountToken: false
