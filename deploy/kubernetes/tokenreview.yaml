# Generated from the Helm chart by deploy/helm/generate-manifests. See deploy/README.md.

# Lets Tenure validate service account tokens for the Kubernetes auth method. The subject must name
# the namespace that Tenure runs in.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tenure-token-review
  labels:
    app.kubernetes.io/name: tenure
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:auth-delegator
subjects:
  - kind: ServiceAccount
    name: tenure
    namespace: "tenure"
