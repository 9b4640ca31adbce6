# One node that stores its data in a volume. docs/drop-in.md shows how to initialize and unseal it.
name: tenure-one-node

services:
  tenure:
    image: ${TENURE_IMAGE:-tenure:0.9.0-drop-in}
    command: server
    restart: unless-stopped
    environment:
      VAULT_ADDR: http://127.0.0.1:8200
      VAULT_LOCAL_CONFIG: |
        ui = true

        storage "file" {
          path = "/vault/file"
        }

        listener "tcp" {
          address     = "0.0.0.0:8200"
          tls_disable = true
        }
    # Enable TLS before you publish the port on another address.
    ports: ["127.0.0.1:8200:8200"]
    volumes: ["data:/vault/file"]
    # The node is healthy only while it is unsealed.
    healthcheck:
      test: [CMD, vault, status]
      interval: 5s

volumes:
  data:
