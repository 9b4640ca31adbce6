"""The ACME client and the DNS server with which the fixture generator orders a certificate. OpenSSL signs."""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
import socketserver
import struct
import tempfile
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from fixture_tools import run
from launcher import check
from nodes import TIMEOUT_SECONDS, Node

# The server compares signed URLs with its `base_url`, so they stay valid on any port.
ORIGIN = "http://ca.test/v1/"


def b64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def encode(value: Any) -> str:
    return b64url(json.dumps(value, sort_keys=True, separators=(",", ":")).encode())


def new_csr(name: str) -> str:
    options = ["-newkey", "ed25519", "-nodes", "-keyout", "/dev/null", "-subj", f"/CN={name}"]
    return b64url(run("openssl", "req", "-new", *options, "-outform", "DER"))


@contextmanager
def txt_server(values: list[str]) -> Iterator[str]:
    """Yields the address of a DNS server that responds to every query with the last of `values`."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            query, connection = self.request
            question = query[12 : query.index(0, 12) + 5]
            text = values[-1].encode()
            header = query[:2] + struct.pack(">5H", 0x8180, 1, 1, 0, 0)
            record = struct.pack(">3HIHB", 0xC00C, 16, 1, 0, len(text) + 1, len(text)) + text
            connection.sendto(header + question + record, self.client_address)

    with socketserver.UDPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


class Account:
    """A throwaway Ed25519 key, and its account in the directory at `path` once it has registered."""

    def __init__(self, node: Node, path: str) -> None:
        self.node, self.path, self.url = node, path, ""
        self.key = run("openssl", "genpkey", "-algorithm", "ed25519")
        public = run("openssl", "pkey", "-pubout", "-outform", "DER", input=self.key)[-32:]
        self.jwk = {"crv": "Ed25519", "kty": "OKP", "x": b64url(public)}

    def signing(self, url: str) -> dict[str, Any]:
        """Returns everything that a request to `url` is signed with, except its nonce."""
        signer = {"kid": self.url} if self.url else {"jwk": self.jwk}
        header = {"alg": "EdDSA", "url": url} | signer
        return {"key": self.key.decode(), "header": header, "nonce_path": f"{self.path}/new-nonce"}

    def post(self, url: str, payload: Any = None) -> tuple[Any, str]:
        """Sends a request that must succeed. Returns the response's object and its `Location`."""
        signing = self.signing(url)
        with closing(HTTPConnection("127.0.0.1", self.node.api_port, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("GET", f"/v1/{signing['nonce_path']}")
            with connection.getresponse() as response:
                header = signing["header"] | {"nonce": response.headers["Replay-Nonce"]}

            message = {"protected": encode(header), "payload": "" if payload is None else encode(payload)}
            message["signature"] = self._sign(".".join(message.values()))
            connection.request("POST", f"/v1/{url.removeprefix(ORIGIN)}", json.dumps(message))
            response = connection.getresponse()
            body = response.read().decode()

        check(response.status < 300, f"{url}: {body}")
        return json.loads(body) if body.startswith("{") else body, response.headers["Location"]

    def _sign(self, text: str) -> str:
        with tempfile.TemporaryDirectory() as directory:
            # Ed25519 cannot sign a stream.
            file = Path(directory, "message")
            file.write_text(text)
            return b64url(run("openssl", "pkeyutl", "-sign", "-rawin", "-inkey", "/dev/stdin", "-in", file, input=self.key))

    def registration(self, binding: dict[str, str]) -> tuple[str, dict[str, Any]]:
        """Returns the URL and the payload that register the key with a result of `new-eab`."""
        url = f"{ORIGIN}{self.path}/new-account"
        proof = {"protected": encode({"alg": "HS256", "kid": binding["id"], "url": url}), "payload": encode(self.jwk)}
        key = base64.urlsafe_b64decode(binding["key"])
        proof["signature"] = b64url(hmac.digest(key, ".".join(proof.values()).encode(), "sha256"))
        return url, {"contact": ["mailto:ops@shop.test"], "externalAccountBinding": proof}

    def register(self, binding: dict[str, str]) -> None:
        _, self.url = self.post(*self.registration(binding))

    def order(self, name: str, txt_values: list[str]) -> str:
        """Orders a name, and passes its dns-01 challenge. Returns the order's URL."""
        order, url = self.post(f"{ORIGIN}{self.path}/new-order", {"identifiers": [{"type": "dns", "value": name}]})
        authorization, _ = self.post(order["authorizations"][0])
        (challenge,) = (one for one in authorization["challenges"] if one["type"] == "dns-01")

        def digest(text: str) -> str:
            return b64url(hashlib.sha256(text.encode()).digest())

        thumbprint = digest(json.dumps(self.jwk, separators=(",", ":")))
        txt_values.append(digest(f"{challenge['token']}.{thumbprint}"))
        result, _ = self.post(challenge["url"], {})
        check(result["status"] == "valid", f"{name}: {result}")
        return url
