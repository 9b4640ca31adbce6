listener "tcp" { address = "127.0.0.1:8200", tls_disable = true }
listener "unix" { address = "/run/tenure.sock", socket_mode = "0660" }

storage "raft" {
  path    = "/data"
  node_id = "a"
  performance { heartbeat_ms = 60 }
  retry_join { leader_api_addr = "http://127.0.0.2:8200" }
  retry_join { leader_api_addr = "http://127.0.0.3:8200" }
}

seal "static" { current_key_id = "a", current_key = "file:///key" }
telemetry { prometheus_address = "127.0.0.1:9102" }
service_registration "kubernetes" { namespace = "tenure", pod_name = "a" }
snapshot_auto "Hourly" { interval = "1h", retain = 24, storage_type = "local", path_prefix = "/backups" }

audit "file" { options { file_path = "/unnamed.log" } }
audit "file" "Main" { description = "Main log", options { file_path = "/main.log" } }
audit "file" "options" { options { file_path = "/options.log" } }
audit "syslog" "local" {}
audit "socket" "path" { options { address = "127.0.0.1:9090" } }
audit "http" "type" { options { uri = "https://127.0.0.1/ingest" } }
audit "stdout" {}

self_init {
  founder             = "a"
  waive_recovery_keys = true
  claim "file" { path = "/claim" }
}

initialize "auth" {
  request "userpass" {
    operation = "update"
    path      = "sys/auth/userpass"
    data { type = "userpass" }
  }
  request "check" { operation = "read", path = "sys/auth" }
}
