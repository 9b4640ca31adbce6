"""The CLI and the agent behind nginx and HAProxy with default settings, without the console."""

import http.client
import json
import os
from pathlib import Path

from cluster import TIMEOUT_S, wait_until
from fixture import ProxyTest
from launcher import free_ports
from proxy import from_guide, with_defaults


class Fallback(ProxyTest):
    proxies: dict[str, str]

    @classmethod
    def setUpClass(cls) -> None:
        cls.start_cluster(1, {}, ui=False)
        cls.proxies = cls.enterClassContext(with_defaults(cls.cluster))

        # The same operations must work over gRPC.
        for heading in ("HAProxy", "nginx"):
            proxy = from_guide(heading, cls.cluster.home, cls.cluster.addresses * 3)
            cls.proxies[f"{heading}-guide"] = cls.enterClassContext(proxy)

        policy = 'path "secret/*" { capabilities = ["create", "read", "update"] }'
        cls.cluster.call("PUT", "sys/policies/acl/app", policy=policy)
        cls.cluster.call("POST", "sys/auth/approle", type="approle")
        role = {"role_id": "app", "token_policies": "app", "token_ttl": "10s"}
        cls.cluster.call("POST", "auth/approle/role/app", **role)

    def put(self, name: str, value: str) -> None:
        self.cluster.call("PUT", f"secret/data/{name}", data={"key": value})

    def wait_for_text(self, file: Path, text: str, log: Path) -> None:
        try:
            wait_until(f"{text} is written", lambda: file.exists() and text in file.read_text())
        except AssertionError as error:
            self.fail(f"{error}:\n{log.read_text()}")

    def test_commands(self) -> None:
        for name, url in self.proxies.items():
            with self.subTest(name):
                self.cli(url, "status")

                self.cli(url, "kv", "put", f"secret/{name}", "key=abc")
                self.assertEqual(self.version(name), 1)
                self.assertEqual(self.cli(url, "kv", "get", "-field=key", f"secret/{name}"), "abc")

                run = ["run", "-env", f"KEY=secret/{name}#key", "--", "printenv", "KEY"]
                self.assertEqual(self.cli(url, *run), "abc")

                rejected = self.try_cli(url, "kv", "put", "-cas=7", f"secret/{name}", "key=new")
                self.assertEqual(rejected.returncode, 2)
                self.assertIn("CAS_MISMATCH", rejected.stderr)

    def test_long_error(self) -> None:
        # nginx accepts only 4 KiB of response headers, and this error repeats the path.
        read = ["read", "/".join(["é" * 100] * 5)]
        direct = self.try_cli(self.cluster.addresses[0], *read)
        message = direct.stderr.split(" [https://")[0]
        self.assertIn("é" * 100, message)

        for name, url in self.proxies.items():
            with self.subTest(name):
                self.assertIn(message, self.try_cli(url, *read).stderr)

    def test_certificate_login_explains_its_failure(self) -> None:
        self.cluster.call("POST", "sys/auth/cert", type="cert")
        home = self.cluster.home
        identity = [f"-client-cert={home}/node.crt", f"-client-key={home}/node.key"]

        for name in ("nginx-tls", "nginx-h2", "haproxy-tls", "haproxy-h2"):
            with self.subTest(name):
                result = self.try_cli(self.proxies[name], "login", "-method=cert", *identity)

                self.assertNotEqual(result.returncode, 0)
                self.assertIn("certificate", result.stderr)
                self.assertIn("proxy", result.stderr)

    def test_watch(self) -> None:
        for name, url in self.proxies.items():
            with self.subTest(name):
                self.put(f"watched/{name}", "first-value")
                log = self.spawn_cli(url, "kv", "watch", "-values", f"secret/watched/{name}")
                self.wait_for_text(log, "first-value", log)

                self.put(f"watched/{name}", "second-value")
                self.wait_for_text(log, "second-value", log)

    def test_snapshots(self) -> None:
        for name, url in self.proxies.items():
            with self.subTest(name):
                file = str(self.new_path())
                self.put(f"saved/{name}", "old")
                self.cli(url, "operator", "raft", "snapshot", "save", file)

                self.put(f"saved/{name}", "new")
                self.cli(url, "operator", "raft", "snapshot", "restore", file)
                self.assertEqual(self.version(f"saved/{name}"), 1)

    def test_snapshot_above_the_limit_of_nginx(self) -> None:
        for number in range(4):
            self.put(f"large{number}", os.urandom(200_000).hex())
            self.addCleanup(self.cluster.call, "DELETE", f"secret/metadata/large{number}")

        file = str(self.new_path())
        self.cli(self.proxies["nginx-tls"], "operator", "raft", "snapshot", "save", file)
        restore = ["operator", "raft", "snapshot", "restore", file]

        for name in ("nginx-plaintext", "nginx-tls", "nginx-h2"):
            with self.subTest(name):
                result = self.try_cli(self.proxies[name], *restore)

                self.assertNotEqual(result.returncode, 0)
                self.assertIn("proxy", result.stderr)
                self.assertIn("HTTP/2", result.stderr)

        self.cli(self.proxies["haproxy-tls"], *restore)

    def test_agent(self) -> None:
        self.put("agent", "first-value")
        ports = dict(zip(self.proxies, free_ports(len(self.proxies)), strict=True))
        agents = {name: self.start_agent(url, ports[name]) for name, url in self.proxies.items()}

        tokens = {}
        for name, (home, log) in agents.items():
            self.wait_for_text(home / "rendered", "first-value", log)
            wait_until("the token is written", (home / "token").exists)
            tokens[name] = (home / "token").read_text()

        self.put("agent", "second-value")
        for name, (home, log) in agents.items():
            with self.subTest(name):
                self.wait_for_text(home / "rendered", "second-value", log)
                self.check_api_proxy(ports[name], f"proxied/{name}")
                self.wait_for_renewal(tokens[name])

    def start_agent(self, url: str, port: int) -> tuple[Path, Path]:
        """Returns the agent's directory and its log."""
        home = self.new_path()
        home.mkdir()
        secret_id = self.cluster.call("POST", "auth/approle/role/app/secret-id")["secret_id"]
        (home / "secret-id").write_text(secret_id)
        (home / "role-id").write_text("app")
        (home / "template").write_text('{{ (secret "secret/data/agent").Data.data.key }}')

        (home / "agent.hcl").write_text(f"""
            vault {{ address = "{url}" }}
            auto_auth {{
              method "approle" {{
                config = {{
                  role_id_file_path   = "{home}/role-id"
                  secret_id_file_path = "{home}/secret-id"
                }}
              }}
              sink "file" {{
                config = {{ path = "{home}/token" }}
              }}
            }}
            api_proxy {{ use_auto_auth_token = "force" }}
            listener "tcp" {{
              address     = "127.0.0.1:{port}"
              tls_disable = true
            }}
            template {{
              source      = "{home}/template"
              destination = "{home}/rendered"
            }}
        """)
        return home, self.spawn_cli(url, "agent", f"-config={home}/agent.hcl")

    def check_api_proxy(self, port: int, secret: str) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
        self.addCleanup(connection.close)
        body = json.dumps({"data": {"key": "over HTTP"}})
        status, response = self.request(connection, "PUT", f"secret/data/{secret}", body)
        self.assertEqual(status, 200, response)

        agent, path = f"http://127.0.0.1:{port}", f"secret/{secret}"
        self.assertEqual(self.cli(agent, "kv", "get", "-field=key", path), "over HTTP")

        self.cli(agent, "kv", "put", path, "key=over gRPC")
        self.assertEqual(self.version(secret), 2)

    def wait_for_renewal(self, token: str) -> None:
        wait_until(
            "the agent renews its token",
            lambda: self.cluster.call("POST", "auth/token/lookup", token=token).get("last_renewal"),
        )
