"""Sends the same requests to identity/oidc of Tenure and Vault, and compares the results.

Usage: compare.py TENURE_BINARY VAULT_BINARY

Errors are compared by status. Fails on a difference that differs.txt does not explain, and on an
explanation that is not needed.
"""

import base64
import itertools
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jwt
from comparison import compare, read_reasons
from issuer import ALGORITHMS, Issuer, start

Results = Iterator[tuple[str, Any]]
VALUES: list[Any] = [None, "", " ", ",", "x", "X", "*", True, 0, 59, 60, -1, "1h", "1H", "1d", "241h", [], ["x"], [""], {}]
IDS: list[Any] = [None, "", " ", ",", "*", " *", "api", "API", " api ", "a*", "x,api", "x, *", [], [""], [" "], ["x,api"], [" api"]]
KEY = {"algorithm": "ES256", "allowed_client_ids": "*"}
ISSUERS = ["https://a.test", "HTTPS://A.test:1", "http://[::1]:8200", "https://a.test/", "https://a.test/x", "a.test"]
ISSUERS += ["https://a.test?", "https://a.test?x", "https://a.test#x", "https://u@a.test", "https://", "ftp://a.test"]
ISSUERS += [" https://a.test", "https://a.test\n", "https://a.test:x", "https://a.test:99999", "https://a.test:443"]
ENTITY = "id name Name metadata metadata.team metadata.Team metadata. metadatas groups.names groups aliases aliases.x"
ALIAS = "name metadata metadata.x custom_metadata custom_metadata.desk x"
TIMES = "now now.plus.1h now.minus.90 now.plus.1d now.plus.1.5h now.plus.-1h now.plus now.plus.x now.times.1h Now nowx"
TEMPLATES = [
    "{}", " ", "[]", "null", "1", "{", '{"a": 1} x', '{"a": [1, true, null, {"b": "c"} ]}', '{"a": {"b": 1}}', '{"nbf": 1}',
    '{"a": {{}} }', '{"a": {{identity.entity.name }', '{"a": {{ identity.entity.name }} }', '{"a": "{{identity.entity.name}}"}',
    '{ {{identity.entity.name}}: 1}', '{"a": {{identity.groups.names.web.id}} }', '{"Sub": 1}', '{"\\u0073ub": 1}',
    '{"a": {"sub": 1} }', base64.b64encode(b'{"a": {{identity.entity.name}} }').decode(), "YWJj",
    *(f'{{"{name}": 1}}' for name in "iat aud exp iss sub namespace nonce auth_time at_hash c_hash".split()),
]


def role(issuer: Issuer, **fields: Any) -> Any:
    issuer.send("DELETE", "role/r")
    return issuer.send("POST", "role/r", {"key": "k", "client_id": "api"} | fields)


def issue(issuer: Issuer) -> Any:
    """Returns a token's response, algorithm and claims, with times relative to its issuance."""
    data = issuer.send("GET", "token/r", token=issuer.caller)
    if isinstance(data, int):
        return data
    token = data.pop("token")
    claims = jwt.decode(token, options={"verify_signature": False})
    # Vault reads the clock once for the template, and once for the other claims.
    times = {name: round(value - claims["iat"], -1) for name, value in claims.items() if isinstance(value, int) and value > 1e9}
    return [data, jwt.get_unverified_header(token)["alg"], claims | times]


def is_active(issuer: Issuer, token: Any, **fields: Any) -> Any:
    result = issuer.send("POST", "introspect", {"token": token} | fields)
    return result if isinstance(result, int) else [result["active"], "error" in result]


def paths(issuer: Issuer) -> Results:
    reads = ["config", "key?list=true", "role?list=true", "key/default", "key/x", "role/x", "token/x"]
    for path, token in itertools.product([*reads, ".well-known/openid-configuration"], ("root", "")):
        yield f"GET {path} {token}", issuer.send("GET", path, token=token)
    # Vault generates its default key shortly after it starts, and Tenure on first use.
    yield "key set", list(issuer.send("GET", ".well-known/keys", token=""))
    for method, path in itertools.product(("POST", "DELETE"), ("config", "key/default", "key/x/rotate", "role/x", "token/x")):
        yield f"{method} {path}", issuer.send(method, path, {} if method == "POST" else None)
    for path in ("introspect", "config", "key/x", "role/x", "key/default/rotate"):
        yield f"POST {path} as the user", [issuer.send("POST", path, {}, token) for token in ("", issuer.caller)]


def config(issuer: Issuer) -> Results:
    for value in [*ISSUERS, *VALUES]:
        issuer.write("config", issuer="https://old.test")
        results = [issuer.send("POST", "config", {"issuer": value}), issuer.send("GET", "config")]
        yield json.dumps(value), [*results, issuer.send("GET", ".well-known/openid-configuration")]
    issuer.write("config", issuer="")


def key_fields(issuer: Issuer) -> Results:
    names = ("algorithm", "rotation_period", "verification_ttl", "allowed_client_ids")
    for name, value in itertools.product(names, [*VALUES, "es256", "HS256", "none", "PS256"]):
        results = [issuer.send("POST", "key/x", KEY | {name: value}), issuer.send("GET", "key/x")]
        yield f"{name}={json.dumps(value)}", [*results, issuer.send("DELETE", "key/x")]


def role_fields(issuer: Issuer) -> Results:
    issuer.write("key/k", **KEY)
    for name, value in itertools.product(("key", "ttl", "client_id", "template"), [*VALUES, "K", " k", "default"]):
        yield f"{name}={json.dumps(value)}", [role(issuer, **{name: value}), issuer.send("GET", "role/r"), issue(issuer)]
    role(issuer, ttl=600)
    yield "update", [issuer.send("POST", "role/r", {"template": "{}"}), issuer.send("GET", "role/r")]
    yield "no entity", issuer.send("GET", "token/r")
    yield "other case", issuer.send("GET", "token/R", token=issuer.caller)
    yield "key in use", [issuer.send("DELETE", "key/k"), issuer.send("POST", "key/k", {"verification_ttl": 599})]


def updates(issuer: Issuer) -> Results:
    records: dict[str, dict[str, Any]] = {
        "key/x": KEY | {"rotation_period": "2h", "verification_ttl": "1h"},
        "role/r": {"key": "k", "client_id": "api", "ttl": 600, "template": "{}"},
    }
    for path, fields in records.items():
        for name, value in itertools.product(fields, (None, "", " ", [])):
            issuer.write(path, **fields)
            yield f"{name}={json.dumps(value)}", [issuer.send("POST", path, {name: value}), issuer.send("GET", path)]
    issuer.send("DELETE", "key/x")


def record_names(issuer: Issuer) -> Results:
    role(issuer)
    for kind, fields in (("key", KEY), ("role", {"key": "k", "client_id": "other"})):
        for name in ("K", "R", "Default", "a.b-c_d", "-a", "a@b", "a%20b", "a/b"):
            path = f"{kind}/{name}"
            results = [issuer.send("POST", path, fields), issuer.send("GET", path), issuer.send("GET", f"{kind}?list=true")]
            yield path, [*results, issuer.send("DELETE", path), issue(issuer)]


def client_ids(issuer: Issuer) -> Results:
    for allowed, client_id in itertools.product(IDS, ("api", "API", " ", "*", "x,api")):
        issuer.write("key/k", allowed_client_ids=[])
        results = [issuer.send("POST", "key/k", {"allowed_client_ids": allowed}), role(issuer, client_id=client_id)]
        yield f"{json.dumps(allowed)} {client_id!r}", [*results, issue(issuer)]
    issuer.write("key/k", **KEY)


def templates(issuer: Issuer) -> Results:
    names = [f"identity.entity.{name}" for name in ENTITY.split()] + [f"time.{name}" for name in TIMES.split()]
    names += [f"identity.entity.aliases.{mount}.{name}" for mount in ("ACCESSOR", "other") for name in ALIAS.split()]
    for template in [*(f'{{"a": {{{{{name}}}}} }}' for name in names), *TEMPLATES]:
        yield template, [role(issuer, template=template.replace("ACCESSOR", issuer.accessor)), issue(issuer)]
    role(issuer, template='{"a": {{identity.entity.metadata.team}}, "b": {{identity.entity.metadata}} }')
    for value in ('", "sub": "x', "\\", "{{identity.entity.id}}", "é\n", "1", "", " "):
        issuer.server.call("POST", "identity/entity/name/ann", {"metadata": {"team": value}})
        yield f"value {value!r}", issue(issuer)


def introspection(issuer: Issuer) -> Results:
    role(issuer)
    token = issuer.token("r")
    for client_id in [*IDS, {}, 0]:
        yield f"client_id={json.dumps(client_id)}", is_active(issuer, token, client_id=client_id)
    header, claims, signature = token.split(".")
    unsigned = base64.urlsafe_b64encode(b'{"alg":"none"}').decode().rstrip("=")
    forms = {"cut": token[:-4], "upper": token.upper(), "line": f"{token}\n", "bearer": f"Bearer {token}"}
    forms |= {"unsigned": f"{unsigned}.{claims}.", "other claims": f"{header}.e30.{signature}"}
    for name, text in (forms | {json.dumps(value): value for value in VALUES}).items():
        yield f"token {name}", is_active(issuer, text)
    for disabled in (True, False):
        issuer.server.call("POST", "identity/entity/name/ann", {"disabled": disabled})
        yield f"disabled={disabled}", [is_active(issuer, token), issue(issuer)]
    for name in ("https://other.test", ""):
        issuer.write("config", issuer=name)
        yield f"issuer={name}", is_active(issuer, token)
    role(issuer, template='{"nbf": {{time.now.plus.1h}} }')
    yield "not yet valid", is_active(issuer, issuer.token("r"))
    issuer.send("DELETE", "role/r")
    yield "deleted role", is_active(issuer, token)
    # This write discards Vault's cached key set.
    issuer.write("config", issuer="")
    published = [key["kid"] for key in issuer.send("GET", ".well-known/keys")["keys"] or []]
    yield "key without roles", [jwt.get_unverified_header(token)["kid"] in published, is_active(issuer, token)]
    issuer.send("DELETE", "key/k")
    yield "deleted key", is_active(issuer, token)


def rotation(issuer: Issuer) -> Results:
    for algorithm in ALGORITHMS:
        issuer.send("DELETE", "role/r")
        issuer.send("DELETE", "key/k")
        issuer.write("key/k", algorithm=algorithm, allowed_client_ids="*")
        role(issuer)
        kid = jwt.get_unverified_header(issuer.token("r"))["kid"]
        key = next(key for key in issuer.send("GET", ".well-known/keys")["keys"] if key["kid"] == kid)
        yield algorithm, [issue(issuer), {name: len(text) if name in ("kid", *"nxy") else text for name, text in key.items()}]
    for value in VALUES:
        token = issuer.token("r")
        result = issuer.send("POST", "key/k/rotate", {"verification_ttl": value})
        yield f"verification_ttl={json.dumps(value)}", [result, is_active(issuer, token), is_active(issuer, issuer.token("r"))]
    issuer.write("key/k", algorithm="ES256")
    yield "new algorithm", issue(issuer)
    issuer.write("key/k/rotate")
    yield "rotated to the new algorithm", issue(issuer)
    token = issuer.token("r")
    issuer.server.call("DELETE", "identity/entity/name/ann")
    yield "deleted entity", [is_active(issuer, token), issue(issuer)]


def run(binary: str) -> tuple[dict[str, str], int]:
    """Returns the result of each case without the server's own identifiers, and the number of requests."""
    results = {}
    with start(binary) as server:
        issuer = Issuer(server)
        for group in (paths, config, key_fields, role_fields, updates, record_names, client_ids, templates, introspection, rotation):
            for name, result in group(issuer):
                text = json.dumps(result, sort_keys=True).replace(server.address, "ADDRESS").replace(issuer.entity, "ENTITY")
                results[f"{group.__name__}: {name}"] = re.sub(r'"[A-Za-z0-9]{26}"', "GENERATED", text)
        return results, issuer.requests


def main(tenure: str, vault: str) -> None:
    (ours, requests), (theirs, _) = run(tenure), run(vault)

    reasons = read_reasons(Path(__file__).with_name("differs.txt"))
    result = compare(ours, theirs, reasons)
    for pattern, reason in reasons.items():
        print(f"{result.counts[pattern]:4} {reason}")
    print(f"{requests} requests in {len(theirs)} cases; {len(result.differing)} cases differ, {len(result.unexplained)} unexplained")
    sys.exit(not result.passed)


if __name__ == "__main__":
    main(*sys.argv[1:])
