# Tenure authenticates with this account's token when it reviews other pods' tokens
# (tokenreview.yaml). The token is mounted only in pods that opt in, as the StatefulSet's do.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tenure
  labels:
    app.kubernetes.io/name: tenure
automountServiceAccountToken: false
