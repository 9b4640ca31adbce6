# A single Tenure node that accepts connections only from this machine.
#
# Before the first start, put a certificate for 127.0.0.1 and its key in /etc/tenure, readable by
# the group "tenure". For a cluster, replace 127.0.0.1 with this node's address, give each node its
# own node_id, and add a retry_join stanza for each node.

listener "tcp" {
  address         = "127.0.0.1:8200"
  cluster_address = "127.0.0.1:8201"
  tls_cert_file   = "/etc/tenure/tls.crt"
  tls_key_file    = "/etc/tenure/tls.key"
}

storage "raft" {
  path    = "/var/lib/tenure/data"
  node_id = "node1"

  # retry_join { leader_api_addr = "https://node2.example.com:8200" }
}

api_addr     = "https://127.0.0.1:8200"
cluster_addr = "https://127.0.0.1:8201"
