# The existing account and roles that the engine's roles refer to. Each can list pods.
apiVersion: v1
kind: ServiceAccount
metadata: {name: deployer, namespace: lab}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: reader, namespace: lab}
rules: [{apiGroups: [""], resources: [pods], verbs: [list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: deployer, namespace: lab}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
subjects: [{kind: ServiceAccount, name: deployer, namespace: lab}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: cluster-reader}
rules: [{apiGroups: [""], resources: [pods], verbs: [list]}]
---
# An account for Tenure with the Role of the guide's setup, and the cluster-wide rows of its table of permissions.
apiVersion: v1
kind: ServiceAccount
metadata: {name: tenure-cluster-wide, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: tenure-cluster-wide, namespace: lab}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: tenure}
subjects: [{kind: ServiceAccount, name: tenure-cluster-wide, namespace: default}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: tenure-cluster-wide}
rules:
  - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], verbs: [create, get, delete, bind, escalate]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterrolebindings], verbs: [create, get, delete]}
  - {apiGroups: [""], resources: [namespaces], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: tenure-cluster-wide}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: tenure-cluster-wide}
subjects: [{kind: ServiceAccount, name: tenure-cluster-wide, namespace: default}]
---
# An account for Tenure that cannot read an object to see who owns it.
apiVersion: v1
kind: ServiceAccount
metadata: {name: tenure-without-get, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: tenure-without-get, namespace: lab}
rules:
  - {apiGroups: [""], resources: [serviceaccounts, serviceaccounts/token], verbs: [create, delete]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [roles, rolebindings], verbs: [create, delete, bind, escalate]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: tenure-without-get, namespace: lab}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: tenure-without-get}
subjects: [{kind: ServiceAccount, name: tenure-without-get, namespace: default}]
