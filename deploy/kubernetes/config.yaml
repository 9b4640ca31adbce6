# Generated from the Helm chart by deploy/helm/generate-manifests. See deploy/README.md.

# Configuration shared by all nodes. Each node's name and addresses come from the StatefulSet's
# environment variables. Do not put secrets here. The server reads this at startup.
apiVersion: v1
kind: ConfigMap
metadata:
  name: tenure-config
  labels:
    app.kubernetes.io/name: tenure
data:
  tenure.hcl: |
    # [::] listens on all IPv4 and IPv6 addresses, or on all IPv4 ones if the kernel has no IPv6.
    listener "tcp" {
      address         = "[::]:8200"
      cluster_address = "[::]:8201"
      # Serves only health checks, without TLS, because the kubelet's gRPC probes do not support TLS.
      health_address  = "[::]:8202"
      tls_cert_file   = "/etc/tenure/tls/tls.crt"
      tls_key_file    = "/etc/tenure/tls/tls.key"
    }

    storage "raft" {
      # Use a subdirectory of the volume. The server creates it and restricts its permissions, which
      # it cannot do for the volume's root directory.
      path = "/var/lib/tenure/data"
      # List every node, including this one. A node that has no cluster yet tries them all.
      retry_join { leader_peer_addr = "tenure-0.tenure-internal:8201" }
      retry_join { leader_peer_addr = "tenure-1.tenure-internal:8201" }
      retry_join { leader_peer_addr = "tenure-2.tenure-internal:8201" }
    }

    # Metrics contain no secrets and are served without TLS. The NetworkPolicy restricts access.
    telemetry {
      prometheus_address = "[::]:9200"
    }

    cluster_name = "tenure"
    log_level    = "info"
    log_format   = "json"
