"""Servers and clients of the gRPC health service. The Go ones are examples/go/stock."""

import json
import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

import grpc
import tenure
from cluster import TIMEOUT_S, Cluster, wait_until
from launcher import free_ports

HEALTH = "grpc.health.v1.Health"
# An encoded HealthCheckResponse.
SERVING = b"\x08\x01"
CALL_INTERVAL_S = 0.1


class Log:
    """The output of one peer, in the words of the Go example, and the time of each line."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.lines: list[tuple[float, str]] = []

    def add(self, line: str) -> None:
        self.lines.append((time.monotonic(), line.strip()))

    def matching(self, text: str, since: float = 0) -> list[tuple[float, str]]:
        return [(at, line) for at, line in self.lines if at >= since and text in line]

    def wait(self, text: str, since: float = 0) -> tuple[float, str]:
        """Returns the first line with this text."""
        return wait_until(f"{self.name} logs {text!r}", lambda: self.matching(text, since))[0]


class Peers:
    """Starts peers, which run until the stack is closed. A peer's name is that of its AppRole."""

    def __init__(self, cluster: Cluster, go_program: str, stack: ExitStack) -> None:
        self._cluster, self._go_program, self._stack = cluster, go_program, stack
        self.logs: list[Log] = []
        # The certificates that the Python server's clients have presented.
        self.client_certificates: set[bytes] = set()

    def go_server(self, name: str) -> str:
        address = f"127.0.0.1:{free_ports(1)[0]}"
        self._start_go(name, "serve", address, "*").wait("listening")
        return address

    def go_client(self, name: str, address: str, server: str) -> Log:
        interval = f"-interval={CALL_INTERVAL_S}s"
        return self._start_go(name, interval, "call", address, f"spiffe://test/{server}")

    def python_server(self, name: str) -> str:
        def check(_: bytes, context: grpc.ServicerContext) -> bytes:
            presented: Any = context.auth_context()["x509_pem_cert"]
            self.client_certificates.update(presented)
            return SERVING

        def watch(_: bytes, context: grpc.ServicerContext) -> Iterator[bytes]:
            ended = threading.Event()
            if context.add_callback(ended.set):
                yield SERVING
                ended.wait()

        methods: dict[str, Any] = {
            "Check": grpc.unary_unary_rpc_method_handler(check),
            "Watch": grpc.unary_stream_rpc_method_handler(watch),
        }
        source = self._source(name)
        server = grpc.server(
            ThreadPoolExecutor(32),
            [grpc.method_handlers_generic_handler(HEALTH, methods)],
            [source.allow("*")],
            source.grpc_server_options(),
        )
        port = server.add_secure_port("127.0.0.1:0", source.grpc_server_credentials())
        server.start()
        self._stack.callback(server.stop, None)
        return f"127.0.0.1:{port}"

    def python_client(self, name: str, address: str, server: str) -> Log:
        channel = self._source(name).grpc_channel(address, f"{server}.internal")
        return self._keep_calling(f"Python's {name}", channel)

    def client_without_sdk(self, name: str, address: str, server: str) -> Log:
        """Returns a client that keeps its key after a denial, so that only the server can stop it."""
        cluster = self._cluster
        login = cluster.call("POST", "auth/approle/login", role_id=name, secret_id=self._secret_id(name))
        path = "spiffe/role/service/mintx509"
        _, body = cluster.request(cluster.active(), "POST", path, b"{}", login["client_token"])
        minted = json.loads(body)["data"]
        roots = "\n".join(cluster.call("GET", "spiffe/trust/current")["x509_authorities"])
        pems = (pem.encode() for pem in (roots, minted["private_key"], minted["certificate"]))
        options = [("grpc.ssl_target_name_override", f"{server}.internal")]
        channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(*pems), options)
        return self._keep_calling(f"{name} without an SDK, calling {server}", channel)

    def _secret_id(self, name: str) -> str:
        role = f"auth/approle/role/{name}"
        self._cluster.call("POST", role, role_id=name, token_policies="service")
        return str(self._cluster.call("POST", f"{role}/secret-id")["secret_id"])

    def _source(self, name: str) -> tenure.TlsSource:
        client = tenure.Client(self._cluster.active_first(), ca_cert=self._cluster.ca_file)
        session = self._stack.enter_context(client).session(tenure.AppRole(name, self._secret_id(name)))
        return session.workload_identity("service")

    def _start_go(self, name: str, *arguments: str) -> Log:
        settings = {
            "TENURE_ADDR": ",".join(self._cluster.active_first()),
            "TENURE_CACERT": str(self._cluster.ca_file),
            "ROLE_ID": name,
            "SECRET_ID": self._secret_id(name),
        }
        command = [self._go_program, *arguments]
        process = subprocess.Popen(command, env=os.environ | settings, stderr=subprocess.PIPE, text=True)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        self.logs.append(log := Log(f"Go's {name}"))

        def read() -> None:
            for line in process.stderr or ():
                log.add(line)

        threading.Thread(target=read, daemon=True).start()
        return log

    def _keep_calling(self, name: str, channel: Any) -> Log:
        self.logs.append(log := Log(name))
        is_done = threading.Event()
        self._stack.callback(channel.close)
        self._stack.callback(is_done.set)

        def check() -> None:
            channel.unary_unary(f"/{HEALTH}/Check")(b"", timeout=TIMEOUT_S)
            log.add("check: SERVING")

        def watch() -> None:
            for _ in channel.unary_stream(f"/{HEALTH}/Watch")(b""):
                log.add("watch: SERVING")

        def repeat(call: Callable[[], None], failure: str) -> None:
            while not is_done.wait(CALL_INTERVAL_S):
                try:
                    call()
                except grpc.RpcError as error:
                    log.add(f"{failure}: {error.code()}: {error.details()}")
                except Exception as error:
                    log.add(f"{failure}: {error!r}")

        for arguments in (check, "check failed"), (watch, "watch ended"):
            threading.Thread(target=repeat, args=arguments, daemon=True).start()
        return log
