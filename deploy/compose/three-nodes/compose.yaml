# Three nodes behind HAProxy. docs/drop-in.md shows how to initialize and unseal them.
name: tenure-three-nodes

x-node: &node
  image: ${TENURE_IMAGE:-tenure:0.9.0-drop-in}
  command: server
  restart: unless-stopped
  # A node is healthy only while it is unsealed.
  healthcheck:
    test: [CMD, vault, status]
    interval: 5s

x-environment: &environment
  VAULT_ADDR: http://127.0.0.1:8200
  VAULT_LOCAL_CONFIG: |
    ui = true

    storage "raft" {
      path = "/vault/file"
      retry_join { leader_api_addr = "http://node1:8200" }
      retry_join { leader_api_addr = "http://node2:8200" }
      retry_join { leader_api_addr = "http://node3:8200" }
    }

    listener "tcp" {
      address         = "0.0.0.0:8200"
      cluster_address = "0.0.0.0:8201"
      tls_disable     = true
    }

services:
  node1:
    <<: *node
    environment:
      <<: *environment
      VAULT_RAFT_NODE_ID: node1
      VAULT_API_ADDR: http://node1:8200
      VAULT_CLUSTER_ADDR: https://node1:8201
    volumes: ["node1:/vault/file"]

  node2:
    <<: *node
    environment:
      <<: *environment
      VAULT_RAFT_NODE_ID: node2
      VAULT_API_ADDR: http://node2:8200
      VAULT_CLUSTER_ADDR: https://node2:8201
    volumes: ["node2:/vault/file"]

  node3:
    <<: *node
    environment:
      <<: *environment
      VAULT_RAFT_NODE_ID: node3
      VAULT_API_ADDR: http://node3:8200
      VAULT_CLUSTER_ADDR: https://node3:8201
    volumes: ["node3:/vault/file"]

  haproxy:
    image: ${HAPROXY_IMAGE:-haproxy:lts}
    restart: unless-stopped
    depends_on: [node1, node2, node3]
    # Enable TLS before you publish the port on another address.
    ports: ["127.0.0.1:8200:8200"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro,z"]

volumes:
  node1:
  node2:
  node3:
