"""A loopback mock of Google Cloud KMS, Azure Key Vault, and the token services of both clouds.

Usage: mock.py HOST:PORT DIRECTORY

It writes the credentials that it accepts to DIRECTORY. Every key name exists, and starts at version 1.
Tests steer it by posting JSON to /v1/mock (see `Cloud.control`). check.py validates it with the vendors'
own clients. It needs only the standard library and `openssl`.
"""

import base64
import json
import re
import secrets
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

Json = dict[str, Any]

TENANT, CLIENT = "tenant-1", "client-1"
# Every secret starts with "canary", so that tests can search logs for them.
CLIENT_SECRET, SUBJECT_TOKEN, REFRESH_TOKEN = "canary~secret+1", "canary.subject", "canary/refresh"
ACCOUNT = "unseal@project-1.iam.gserviceaccount.com"
AUDIENCE = "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/pool/providers/oidc"
JWT_TYPE = "urn:ietf:params:oauth:token-type:jwt"
GOOGLE_SCOPES = {"https://www.googleapis.com/auth/" + name for name in ("cloudkms", "cloud-platform")}
VAULT_RESOURCE = "https://vault.azure.net"
GOOGLE_STATUSES = {400: "INVALID_ARGUMENT", 401: "UNAUTHENTICATED", 429: "RESOURCE_EXHAUSTED"}


def crc32c(data: bytes) -> str:
    """Returns the Castagnoli checksum in decimal."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return str(crc ^ 0xFFFFFFFF)


def decode(text: str) -> bytes:
    """Decodes base64 in either alphabet, with or without padding."""
    return base64.urlsafe_b64decode(text + "==")


def openssl(*arguments: str | Path, data: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=data, capture_output=True, check=True).stdout


@dataclass
class Request:
    headers: Message
    query: dict[str, str]
    body: bytes

    def form(self) -> dict[str, str]:
        return dict(parse_qsl(self.body.decode()))


@dataclass
class Rejection(Exception):
    """An error response."""

    status: int
    body: Json
    headers: dict[str, str] = field(default_factory=dict)


def require(condition: object, request: Request) -> None:
    """Rejects a token request. The message echoes the request, as a careless server might."""
    if not condition:
        raise Rejection(400, {"error": "invalid_request", "error_description": request.body.decode()})


def api_error(cloud: str, status: int, message: str, headers: dict[str, str] | None = None) -> Rejection:
    error: Json = {"code": "Throttled" if status == 429 else "Error", "message": message}
    if cloud == "gcp":
        error |= {"code": status, "status": GOOGLE_STATUSES.get(status, "UNAVAILABLE")}
    return Rejection(status, {"error": error}, headers or {})


class Cloud:
    """The state of both clouds."""

    def __init__(self, url: str, directory: Path) -> None:
        self.url, self.directory = url, directory
        self.lock = threading.Lock()
        self.tokens: dict[str, tuple[str, float]] = {}
        self.ciphertexts: dict[bytes, tuple[str, int, bytes]] = {}
        self.counts: Counter[str] = Counter()
        self.throttled_until = 0.0
        self.settings: Json = {"primary": 1, "destroyed": [], "token_seconds": 3600}
        self.write_credentials()

    def write_credentials(self) -> None:
        key = self.directory / "service-account.pem"
        key.write_bytes(openssl("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"))
        (self.directory / "subject-token").write_text(SUBJECT_TOKEN)
        (self.directory / "client-secret").write_text(CLIENT_SECRET)
        external = {"type": "external_account", "audience": AUDIENCE, "subject_token_type": JWT_TYPE}
        external["token_url"] = f"{self.url}/v1/token"
        impersonate = f"{self.url}/v1/projects/-/serviceAccounts/{ACCOUNT}:generateAccessToken"
        oauth = {"token_uri": f"{self.url}/token", "client_id": CLIENT}
        files: dict[str, Json] = {
            "federated": external | {"credential_source": {"file": str(self.directory / "subject-token")}},
            "impersonated": external
            | {
                "service_account_impersonation_url": impersonate,
                "credential_source": {
                    "url": f"{self.url}/subject-token",
                    "headers": {"Metadata": "true"},
                    "format": {"type": "json", "subject_token_field_name": "id_token"},
                },
            },
            "service-account": oauth
            | {
                "type": "service_account",
                "client_email": ACCOUNT,
                "private_key": key.read_text(),
                "private_key_id": "key-1",
            },
            "user": oauth
            | {"type": "authorized_user", "client_secret": CLIENT_SECRET, "refresh_token": REFRESH_TOKEN},
        }
        for name, content in files.items():
            (self.directory / f"{name}.json").write_text(json.dumps(content))

    def control(self, request: Request) -> Json:
        """Merges settings, and returns the request counts.

        primary: the version that encrypts. destroyed: entries such as "gcp/NAME/1". token_seconds: the
        lifetime of new tokens. revoke_tokens: invalidates all tokens. throttle: the next key operation
        gets 429 with this Retry-After. status: every key operation fails with it. location: the URL in
        redirects, challenges and key IDs. corrupt: the Cloud KMS response field to damage.
        """
        self.settings |= json.loads(request.body or b"{}")
        if self.settings.pop("revoke_tokens", False):
            self.tokens.clear()
        return dict(self.counts)

    def issue(self, audience: str, method: str) -> Json:
        token, seconds = "canary" + secrets.token_hex(12), self.settings["token_seconds"]
        self.tokens[token] = (audience, time.monotonic() + seconds)
        self.counts.update(["tokens", method])
        return {"access_token": token, "expires_in": seconds, "token_type": "Bearer"}

    def authorize(self, cloud: str, request: Request) -> None:
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        audience, expiry = self.tokens.get(token, ("", 0.0))
        if audience != cloud or time.monotonic() >= expiry:
            self.counts["unauthenticated"] += 1
            authority = self.settings.get("location", self.url)
            challenge = f'Bearer authorization="{authority}/{TENANT}", resource="{VAULT_RESOURCE}"'
            raise api_error(cloud, 401, f"invalid token {token}", {"WWW-Authenticate": challenge})

    def admit(self, cloud: str, request: Request) -> None:
        """Authorizes a key operation, and injects the configured faults."""
        self.authorize(cloud, request)
        if time.monotonic() < self.throttled_until:
            self.counts["early"] += 1
        if seconds := self.settings.pop("throttle", None):
            self.throttled_until = time.monotonic() + seconds
            self.counts["throttled"] += 1
            raise api_error(cloud, 429, "too many requests", {"Retry-After": str(seconds)})
        if status := self.settings.get("status"):
            self.counts["failed"] += 1
            raise api_error(cloud, status, "injected failure", {"Location": self.settings.get("location", "")})

    def check_usable(self, key: str, version: int) -> None:
        if f"{key}/{version}" in self.settings["destroyed"]:
            raise api_error(key.split("/")[0], 400, f"version {version} is destroyed")

    def encrypt(self, key: str, version: int, plaintext: bytes) -> bytes:
        self.check_usable(key, version)
        ciphertext = secrets.token_bytes(256)
        self.ciphertexts[ciphertext] = (key, version, plaintext)
        return ciphertext

    def decrypt(self, key: str, version: int | None, ciphertext: bytes) -> bytes:
        self.counts["decryptions"] += 1
        own_key, own_version, plaintext = self.ciphertexts.get(ciphertext, ("", 0, b""))
        if own_key != key or version not in (None, own_version):
            raise api_error(key.split("/")[0], 400, "decryption failed: the ciphertext is invalid")
        self.check_usable(key, own_version)
        return plaintext

    def google_metadata(self, request: Request, item: str) -> Json:
        require(request.headers.get("Metadata-Flavor") == "Google", request)
        return self.issue("gcp", "gcp-metadata") if item else {"email": ACCOUNT, "scopes": list(GOOGLE_SCOPES)}

    def google_oauth(self, request: Request) -> Json:
        form = request.form()
        if form["grant_type"] == "refresh_token":
            expected = {"client_id": CLIENT, "client_secret": CLIENT_SECRET, "refresh_token": REFRESH_TOKEN}
            require(expected.items() <= form.items(), request)
            return self.issue("gcp", "user")
        require(form["grant_type"] == "urn:ietf:params:oauth:grant-type:jwt-bearer", request)
        signed, _, signature = form["assertion"].rpartition(".")
        header, claims = (json.loads(decode(part)) for part in signed.split("."))
        # PKCS #1 v1.5 signatures are deterministic.
        valid = openssl("dgst", "-sha256", "-sign", self.directory / "service-account.pem", data=signed.encode())
        require(decode(signature) == valid and header["alg"] == "RS256" and header["kid"] == "key-1", request)
        require(claims["aud"] in (f"{self.url}/token", "https://oauth2.googleapis.com/token"), request)
        require(claims["iss"] == ACCOUNT and GOOGLE_SCOPES & set(claims["scope"].split()), request)
        require(claims["iat"] <= time.time() < claims["exp"] <= claims["iat"] + 3600, request)
        return self.issue("gcp", "service-account")

    def subject_token(self, request: Request) -> Json:
        require(request.headers.get("Metadata") == "true", request)
        return {"id_token": SUBJECT_TOKEN}

    def google_sts(self, request: Request) -> Json:
        form = request.form()
        expected = {
            "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
            "requested_token_type": "urn:ietf:params:oauth:token-type:access_token",
            "audience": AUDIENCE,
            "subject_token_type": JWT_TYPE,
            "subject_token": SUBJECT_TOKEN,
        }
        require(expected.items() <= form.items() and form["scope"], request)
        return self.issue("gcp", "federated")

    def google_impersonate(self, request: Request) -> Json:
        self.authorize("gcp", request)
        body = json.loads(request.body)
        require(GOOGLE_SCOPES & set(body["scope"]), request)
        expiry = time.gmtime(time.time() + int(body["lifetime"].removesuffix("s")))
        token = self.issue("gcp", "impersonated")["access_token"]
        return {"accessToken": token, "expireTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", expiry)}

    def google_kms(self, request: Request, ring: str, name: str, method: str) -> Json:
        self.admit("gcp", request)
        body, version = json.loads(request.body), self.settings["primary"]
        given, returned = ("plaintext", "ciphertext") if method == "encrypt" else ("ciphertext", "plaintext")
        data = decode(body[given])
        if body.get(f"{given}Crc32c", crc32c(data)) != crc32c(data):
            raise api_error("gcp", 400, f"the checksum of {given} does not match")
        response: Json = {"protectionLevel": "SOFTWARE"}
        corrupt = self.settings.get("corrupt")
        if method == "encrypt":
            result = self.encrypt(f"gcp/{name}", version, data)
            response["name"] = f"{ring}/cryptoKeys/{'other' if corrupt == 'name' else name}"
            response["name"] += f"/cryptoKeyVersions/{version}"
            if "plaintextCrc32c" in body and corrupt != "verified":
                response["verifiedPlaintextCrc32c"] = True
        else:
            result = self.decrypt(f"gcp/{name}", None, data)
        sent = result[::-1] if corrupt == returned else result
        return response | {returned: base64.b64encode(sent).decode(), f"{returned}Crc32c": crc32c(result)}

    def azure_metadata(self, request: Request) -> Json:
        query = request.query
        require(request.headers.get("Metadata") == "true" and query["api-version"] == "2018-02-01", request)
        require(query["resource"] == VAULT_RESOURCE and query.get("client_id", CLIENT) == CLIENT, request)
        token = self.issue("azure", "user-assigned" if "client_id" in query else "azure-metadata")
        seconds = token["expires_in"]
        return token | {"expires_in": str(seconds), "expires_on": str(int(time.time()) + seconds)}

    def azure_discovery(self, _: Request) -> Json:
        base = f"{self.url}/{TENANT}"
        endpoints = {"token_endpoint": "oauth2/v2.0/token", "authorization_endpoint": "authorize", "issuer": "v2.0"}
        return {name: f"{base}/{path}" for name, path in endpoints.items()}

    def azure_oauth(self, request: Request) -> Json:
        form = request.form()
        expected = {"grant_type": "client_credentials", "client_id": CLIENT, "scope": f"{VAULT_RESOURCE}/.default"}
        if is_secret := "client_secret" in form:
            expected["client_secret"] = CLIENT_SECRET
        else:
            expected["client_assertion_type"] = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
            expected["client_assertion"] = SUBJECT_TOKEN
        require(expected.items() <= form.items(), request)
        return self.issue("azure", "client-secret" if is_secret else "workload-identity")

    def azure_get_key(self, request: Request) -> Json:
        self.authorize("azure", request)
        raise api_error("azure", 403, "this identity may only wrap and unwrap")

    def azure_key_vault(self, request: Request, name: str, version: str | None, method: str) -> Json:
        self.admit("azure", request)
        body, number = json.loads(request.body), int(version, 16) if version else self.settings["primary"]
        if body["alg"] != "RSA-OAEP-256" or request.query["api-version"] != "7.4":
            raise api_error("azure", 400, "unsupported algorithm or API version")
        operation = self.encrypt if method == "wrapkey" else self.decrypt
        result = operation(f"azure/{name}", number, decode(body["value"]))
        return {
            "kid": f"{self.settings.get('location', self.url)}/keys/{name}/{number:032x}",
            "value": base64.urlsafe_b64encode(result).decode().rstrip("="),
        }

    def respond(self, method: str, path: str, request: Request) -> Json:
        for pattern, handler in ROUTES.items():
            if match := re.fullmatch(pattern, f"{method} {path}"):
                with self.lock:
                    return handler(self, request, *match.groups())
        raise Rejection(404, {"error": {"message": f"no route for {method} {path}"}})


ROUTES: dict[str, Callable[..., Json]] = {
    "POST /v1/mock": Cloud.control,
    "GET /computeMetadata/v1/instance/service-accounts/[^/]+/(token)?": Cloud.google_metadata,
    "POST /token": Cloud.google_oauth,
    "GET /subject-token": Cloud.subject_token,
    "POST /v1/token": Cloud.google_sts,
    f"POST /v1/projects/-/serviceAccounts/{ACCOUNT}:generateAccessToken": Cloud.google_impersonate,
    "POST /v1/(projects/[^/]+/locations/[^/]+/keyRings/[^/]+)/cryptoKeys/([^/]+):(..crypt)": Cloud.google_kms,
    "GET /metadata/identity/oauth2/token": Cloud.azure_metadata,
    f"GET /{TENANT}/v2.0/.well-known/openid-configuration": Cloud.azure_discovery,
    f"POST /{TENANT}/oauth2/v2.0/token": Cloud.azure_oauth,
    "GET /keys/.*": Cloud.azure_get_key,
    "POST /keys/([^/]+)(?:/([0-9a-f]{32})?)?/(wrapkey|unwrapkey)": Cloud.azure_key_vault,
}


def create_server(port: int, cloud: Cloud, host: str = "127.0.0.1") -> ThreadingHTTPServer:
    """Returns a server on loopback that is not running yet."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            url = urlsplit(self.path)
            content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            request = Request(self.headers, dict(parse_qsl(url.query)), content)
            try:
                status, body, headers = 200, cloud.respond(self.command, unquote(url.path), request), {}
            except Rejection as rejection:
                status, body, headers = rejection.status, rejection.body, rejection.headers
            except (KeyError, ValueError) as error:
                status, body, headers = 400, {"error": {"message": f"malformed request: {error!r}"}}, {}
            data = json.dumps(body).encode()
            self.send_response(status)
            for name, value in ({"Content-Type": "application/json", "Content-Length": len(data)} | headers).items():
                self.send_header(name, str(value))
            self.end_headers()
            self.wfile.write(data)

        do_GET = do_POST

    return ThreadingHTTPServer((host, port), Handler)


if __name__ == "__main__":
    own_host, own_port = sys.argv[1].split(":")
    create_server(int(own_port), Cloud(f"http://{sys.argv[1]}", Path(sys.argv[2])), own_host).serve_forever()
