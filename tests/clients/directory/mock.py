"""One loopback server that plays an OpenID provider, Microsoft Graph, and Google's APIs and metadata
server. The paths, limits and error bodies follow the vendors' documentation and RFC 8628."""

import base64
import contextlib
import json
import secrets
import threading
import time
import uuid
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from launcher import DevServer, dev_server

CLIENT, CLIENT_SECRET = "tenure", "client-secret-canary"
ACCOUNT, ADMIN = "tenure@project.test", "admin@acme.test"
SCOPES = {f"https://www.googleapis.com/auth/admin.directory.{kind}.readonly" for kind in ("group", "user")}
REDIRECT_URI = "http://localhost:8250/oidc/callback"
KEY = rsa.generate_private_key(65537, 2048)

Fields = dict[str, Any]
Response = tuple[int, Any]


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def decode(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "==")


def sign(claims: Fields) -> str:
    signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
    return f"{signed}.{encode(KEY.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))}"


def object_id(name: object) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, str(name)))


def google_error(status: int, reason: str) -> Response:
    return status, {"error": {"code": status, "message": reason, "errors": [{"domain": "global", "reason": reason}]}}


class Mock(ThreadingHTTPServer):
    """The state of all services."""

    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        # The number of groups of each Entra ID user, and the direct groups of each Workspace member.
        self.group_counts = {"ann": 250, "bob": 2, "many": 19_000}
        self.memberships: dict[str, list[str]] = {}
        # The claims of each authorization code, and the claims or the error of each device code.
        self.grants: dict[str, Fields | str] = {}
        self.device_changes: Fields = {}
        self.pending_polls = 0
        # Responses that replace the next ones of Graph or the Directory API.
        self.faults: list[Response] = []
        self.api_requests: list[float] = []

    def key_file(self, **changes: Any) -> str:
        form = serialization.PrivateFormat.PKCS8
        pem = KEY.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption()).decode()
        file = {"type": "service_account", "client_email": ACCOUNT, "private_key": pem, "private_key_id": "1"}
        return json.dumps(file | {"token_uri": f"{self.url}/token"} | changes)

    def claims(self, user: str, **changes: Any) -> Fields:
        """Returns a user's claims as Entra ID issues them. A change to None removes a claim."""
        now, oid, count = int(time.time()), object_id(user), self.group_counts.get(user, 0)
        claims: Fields = {"iss": self.url, "aud": CLIENT, "sub": user, "oid": oid, "email": f"{user}@acme.test"}
        if count > 200:
            source = {"endpoint": f"{self.url}/v1.0/users/{oid}/getMemberObjects"}
            claims |= {"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": source}}
        elif count:
            claims["groups"] = [object_id(number) for number in range(count)]
        claims |= {"iat": now, "exp": now + 3600, **changes}
        return {name: value for name, value in claims.items() if value is not None}

    def decide(self, outcome: Fields | str) -> None:
        """Approves the newest device login with these claims, or fails it with this error."""
        self.grants[next(reversed(self.grants))] = outcome

    def respond(self, method: str, target: str, authorization: str, body: str) -> Response:
        url = urlsplit(target)
        path, query, token = unquote(url.path), dict(parse_qsl(url.query)), authorization.removeprefix("Bearer ")
        if path.startswith(("/v1.0/", "/admin/")):
            self.api_requests.append(time.monotonic())
            with contextlib.suppress(IndexError):
                return self.faults.pop(0)
            if path.startswith("/admin/"):
                return self.directory(path.removeprefix("/admin/directory/v1/"), query, token)
            return self.graph(method, path.removeprefix("/v1.0/"), query, token, body)
        if path == "/.well-known/openid-configuration":
            names = {"authorization": "authorize", "token": "token", "device_authorization": "device"}
            endpoints = {f"{name}_endpoint": f"{self.url}/{path}" for name, path in names.items()}
            return 200, endpoints | {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}
        if path == "/keys":
            modulus = encode(KEY.public_key().public_numbers().n.to_bytes(256, "big"))
            return 200, {"keys": [{"kty": "RSA", "kid": "1", "n": modulus, "e": "AQAB"}]}
        if path in ("/token", "/device"):
            return self.oauth(path, dict(parse_qsl(body)), authorization)
        if path == "/computeMetadata/v1/instance/service-accounts/default/token":
            is_for_directory = set(query.get("scopes", "").split(",")) == SCOPES
            return 200, {"access_token": "directory-canary" if is_for_directory else "node-canary", "expires_in": 3599}
        if token == "node-canary" and path == f"/v1/projects/-/serviceAccounts/{ACCOUNT}:signJwt":
            return 200, {"keyId": "1", "signedJwt": sign(json.loads(json.loads(body)["payload"]))}
        if token == "node-canary" and path == f"/v1/projects/-/serviceAccounts/{ACCOUNT}:generateAccessToken":
            assert set(json.loads(body)["scope"]) == SCOPES
            return 200, {"accessToken": "directory-canary"}
        return 404, {}

    def oauth(self, path: str, form: dict[str, str], authorization: str) -> Response:
        if form.get("grant_type") == "urn:ietf:params:oauth:grant-type:jwt-bearer":
            signed, _, signature = form["assertion"].rpartition(".")
            KEY.public_key().verify(decode(signature), signed.encode(), padding.PKCS1v15(), hashes.SHA256())
            claims = json.loads(decode(signed.split(".")[1]))
            assert claims["iat"] <= time.time() < claims["exp"] <= claims["iat"] + 3600
            found = claims["iss"], claims.get("sub"), claims["aud"], set(claims["scope"].split())
            if found != (ACCOUNT, ADMIN, f"{self.url}/token", SCOPES):
                return 401, {"error": "unauthorized_client"}
            return 200, {"access_token": "directory-canary", "token_type": "Bearer", "expires_in": 3599}
        basic = "Basic " + base64.b64encode(f"{CLIENT}:{CLIENT_SECRET}".encode()).decode()
        if authorization != basic and (form.get("client_id"), form.get("client_secret")) != (CLIENT, CLIENT_SECRET):
            return 401, {"error": "invalid_client"}
        if path == "/device":
            code = secrets.token_urlsafe(768)
            self.grants[code] = "authorization_pending"
            grant = {"device_code": code, "user_code": "WDJB-MJHT", "verification_uri": f"{self.url}/enter"}
            return 200, grant | {"expires_in": 900, "interval": 1} | self.device_changes
        code = form.get("code") or form["device_code"]
        outcome = self.grants.get(code, "invalid_grant")
        if isinstance(outcome, str):
            self.pending_polls += outcome == "authorization_pending"
            return 400, {"error": outcome}
        del self.grants[code]
        return 200, {"id_token": sign(outcome), "access_token": f"graph-canary-{outcome['sub']}", "token_type": "Bearer"}

    def graph(self, method: str, path: str, query: dict[str, str], token: str, body: str) -> Response:
        owner = token.removeprefix("graph-canary-")
        if owner not in self.group_counts:
            return 401, {"error": {"code": "InvalidAuthenticationToken", "message": token}}
        if path == "me":
            return 200, {"id": object_id(owner)}
        subject, _, action = path.rpartition("/")
        # The token has only the permission User.Read.
        if subject not in ("me", f"users/{object_id(owner)}"):
            return 403, {"error": {"code": "Authorization_RequestDenied"}}
        count = self.group_counts[owner]
        if (method, action) == ("POST", "getMemberObjects"):
            assert json.loads(body) == {"securityEnabledOnly": False}
            if count > 11_000:
                return 400, {"error": {"code": "Directory_ResultSizeLimitExceeded"}}
            return 200, {"value": [object_id(number) for number in range(count)]}
        start, size = int(query.get("$skiptoken", 0)), int(query.get("$top", 100))
        assert (method, action) == ("GET", "transitiveMemberOf") and size <= 999
        numbers = range(start, min(start + size, count))
        page: Fields = {"value": [{"@odata.type": "#microsoft.graph.group", "id": object_id(n)} for n in numbers]}
        if start + size < count:
            page["@odata.nextLink"] = f"{self.url}/v1.0/{path}?$select=id&$top={size}&$skiptoken={start + size}"
        return 200, page

    def directory(self, path: str, query: dict[str, str], token: str) -> Response:
        if token != "directory-canary":
            return google_error(401, "authError")
        member = query["userKey"] if path == "groups" else path.removeprefix("users/")
        if member not in self.memberships:
            return google_error(404, "notFound")
        if path != "groups":
            is_selected = query["projection"] == "custom" and "Work" in query["customFieldMask"].split(",")
            return 200, {"customSchemas": {"Work": {"team": "shop"}}} if is_selected else {}
        groups = [group for group in self.memberships[member] if group.endswith(query.get("domain", ""))]
        start, size = int(query.get("pageToken", 0)), int(query.get("maxResults", 200))
        assert size <= 200
        page: Fields = {"groups": [{"email": group} for group in groups[start : start + size]]} if groups else {}
        return 200, page | ({"nextPageToken": str(start + size)} if start + size < len(groups) else {})


class Handler(BaseHTTPRequestHandler):
    server: Mock

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        status, response = self.server.respond(self.command, self.path, self.headers.get("Authorization", ""), body)
        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        if status == 429:
            self.send_header("Retry-After", str(response["seconds"]))
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())

    do_POST = do_GET


@contextlib.contextmanager
def running() -> Iterator[Mock]:
    with Mock() as mock:
        threading.Thread(target=mock.serve_forever, daemon=True).start()
        try:
            yield mock
        finally:
            mock.shutdown()


@contextlib.contextmanager
def server(binary: str, home: Path, mock: Mock, *arguments: str) -> Iterator[DevServer]:
    """Runs a dev server whose Google metadata server and Google APIs are the mock."""
    home.mkdir()
    variables = {"GCE_METADATA_HOST": urlsplit(mock.url).netloc, "TENURE_GOOGLE_API_ENDPOINT": mock.url}
    with dev_server(binary, home, *arguments, **variables) as started:
        yield started


def client_config(mock: Mock, **provider_config: Any) -> Fields:
    client = {"oidc_client_id": CLIENT, "oidc_client_secret": CLIENT_SECRET}
    return client | {"oidc_discovery_url": mock.url, "provider_config": provider_config}


def add_group(target: DevServer, mount: str, alias: str, policy: str) -> None:
    """Gives a policy to the members of one of the provider's groups."""
    accessor = target.call("GET", "sys/auth")["data"][f"{mount}/"]["accessor"]
    group = {"name": f"{mount}-{policy}", "type": "external", "policies": [policy]}
    owner = target.call("POST", "identity/group", group)["data"]["id"]
    target.call("POST", "identity/group-alias", {"name": alias, "mount_accessor": accessor, "canonical_id": owner})


def browser_login(target: DevServer, mock: Mock, mount: str, claims: Fields, is_post: bool = False) -> Response:
    """Logs in to the role `people` with the authorization code flow."""
    base = f"auth/{mount}/oidc"
    url = target.call("POST", f"{base}/auth_url", {"role": "people", "redirect_uri": REDIRECT_URI})["data"]["auth_url"]
    query, code = dict(parse_qsl(urlsplit(url).query)), secrets.token_hex(8)
    mock.grants[code] = claims | {"nonce": query["nonce"]}
    if is_post:
        target.call("POST", f"{base}/callback", {"state": query["state"], "code": code})
    return target.request("GET", f"{base}/callback?state={query['state']}&code={code}")


def outcome(response: Response) -> Any:
    """Returns the policies that a login got from its groups, or its errors."""
    status, body = response
    return sorted(body["auth"].get("identity_policies") or []) if status == 200 else f"{status} {body['errors']}"
