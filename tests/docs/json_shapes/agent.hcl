vault {
  address = "https://127.0.0.1:8200"
  retry { num_retries = -1 }
}

auto_auth {
  method "aws" { config { type = "iam", role = "app" } }
  sink "file" { config { path = "/first" } }
  sink "file" { wrap_ttl = "5m", config { path = "/second", mode = "0600" } }
  sinks { sink { type = "file", config { path = "/third" } } }
}

cache {}
api_proxy { use_auto_auth_token = "force" }

listener "unix" { address = "/agent.sock" }
listener "tcp" {
  address     = "127.0.0.1:8100"
  tls_disable = true
  agent_api { enable_quit = true }
}

template_config { exit_on_retry_failure = true }
template { contents = "a", destination = "/a" }
template {
  contents    = "b"
  destination = "/b"
  exec { command = ["reload", "app"], timeout = "5s" }
  wait { min = "2s", max = "10s" }
}

spiffe {
  role      = "service"
  directory = "/run/spiffe"
}
