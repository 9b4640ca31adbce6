# Lets Tenure validate service account tokens for Kubernetes auth (docs/kubernetes.md). This is
# Tenure's only permission in the Kubernetes API. Omit this file if you do not use Kubernetes auth.
#
# A ClusterRoleBinding must name the account's namespace. Change it if Tenure does not run in
# `tenure`.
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
    namespace: tenure
