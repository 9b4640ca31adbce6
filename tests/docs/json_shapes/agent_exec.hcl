tenure { address = "https://127.0.0.1:8200" }

auto_auth {
  method "token_file" { config { token_file_path = "/token" } }
}

env_template "PASSWORD" { contents = "a" }
env_template "type" { contents = "b" }
exec { command = ["/app", "--serve"] }
