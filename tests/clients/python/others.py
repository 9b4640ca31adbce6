"""Other systems that the server talks to: moto as a process, GitHub as a stub over TLS, and the token of a
service account of Kubernetes. Each ends with the test.
"""

import base64
import contextlib
import datetime
import http.server
import ipaddress
import json
import socket
import ssl
import subprocess
import threading
import time
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.x509.oid import NameOID
from launcher import free_ports

WAIT_S = 30
PASSWORD = "super"


def wait_for(port: int, process: subprocess.Popen) -> None:
    by = time.monotonic() + WAIT_S
    while time.monotonic() < by and process.poll() is None:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=1):
            return
        time.sleep(0.05)
    raise AssertionError(f"{process.args[0]} did not come up")


def ended(process: subprocess.Popen) -> None:
    process.terminate()
    process.wait(timeout=WAIT_S)


def moto(program: str, done: contextlib.ExitStack) -> str:
    """AWS, as moto plays it: its address. It takes any signature."""
    port = free_ports(1)[0]
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    process = subprocess.Popen([program, "-H", "127.0.0.1", "-p", str(port)], **quiet)
    done.callback(ended, process)
    wait_for(port, process)
    return f"http://127.0.0.1:{port}"


def certificate(name: str, key: ec.EllipticCurvePrivateKey, by: ec.EllipticCurvePrivateKey | None = None) -> bytes:
    """In PEM: that of an authority, or for 127.0.0.1 what the authority with the key `by` has signed."""
    now = datetime.datetime.now(datetime.timezone.utc)
    day = datetime.timedelta(days=1)
    subject, issuer = (
        x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)]) for text in (name, "authority" if by else name)
    )
    builder = x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(now - day).not_valid_after(now + day)
    builder = builder.add_extension(x509.BasicConstraints(ca=by is None, path_length=None), critical=True)
    if by:
        address = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))
        builder = builder.add_extension(x509.SubjectAlternativeName([address]), critical=False)
    return builder.sign(by or key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def service_account(key: ec.EllipticCurvePrivateKey, namespace: str, name: str) -> str:
    """The token that the cluster with this key gives the pods of a service account."""
    claims = {
        "iss": "https://kubernetes.default.svc",
        "exp": int(time.time()) + 600,
        "kubernetes.io": {"namespace": namespace, "serviceaccount": {"name": name, "uid": f"uid-{name}"}},
    }
    text = lambda data: base64.urlsafe_b64encode(data).rstrip(b"=")
    parts = [{"alg": "ES256", "typ": "JWT"}, claims]
    signed = b".".join(text(json.dumps(part).encode()) for part in parts)
    numbers = utils.decode_dss_signature(key.sign(signed, ec.ECDSA(hashes.SHA256())))
    signature = b"".join(number.to_bytes(32, "big") for number in numbers)
    return (signed + b"." + text(signature)).decode()


class GitHub(http.server.BaseHTTPRequestHandler):
    """One organisation, whose member `ann` is in the team `ops`."""

    TOKEN = "ghp_ann"
    ORGANIZATION = {"login": "acme", "id": 7}

    def do_GET(self) -> None:
        pages = {"/user/orgs": [self.ORGANIZATION], "/user/teams": [
            {"name": "Ops", "slug": "ops", "organization": self.ORGANIZATION},
        ]}
        path, _, query = self.path.partition("?")
        is_ann = self.headers["authorization"] == f"Bearer {self.TOKEN}"
        if path == "/orgs/acme":
            status, body = 200, self.ORGANIZATION
        elif not is_ann:
            status, body = 401, {"message": "Bad credentials"}
        elif path in pages:
            status, body = 200, pages[path] if query.endswith("&page=1") else []
        else:
            status, body = 200, {"login": "ann", "id": 1}
        text = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, *_: object) -> None:
        pass


def github(folder: Path, done: contextlib.ExitStack) -> str:
    """GitHub's API: its address. Who made its certificate stands in `ca.pem` of the folder."""
    authority, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    (folder / "ca.pem").write_bytes(certificate("authority", authority))
    form = (serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    (folder / "server.pem").write_bytes(certificate("server", key, authority) + key.private_bytes(*form))
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), GitHub)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "server.pem")
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    done.callback(server.shutdown)
    return f"https://127.0.0.1:{server.server_port}/"
