"""Verifies Tenure's identity tokens with PyJWT, jose and OpenBao, and waits for a scheduled rotation.

Usage: verify.py TENURE_BINARY OPENBAO_BINARY JOSE_SCRIPT
"""

import subprocess
import sys
import time
import urllib.request

import jwt
from issuer import ALGORITHMS, Issuer, start
from launcher import DevServer, check


def subjects(token: str, url: str, audience: str, bao: DevServer, script: str) -> list[str | None]:
    """Returns the subject that each verifier finds, or None where it rejects the token."""
    try:
        key = jwt.PyJWKClient(f"{url}/.well-known/keys").get_signing_key_from_jwt(token)
        by_pyjwt = jwt.decode(token, key, ALGORITHMS, audience=audience, issuer=url)["sub"]
    except jwt.PyJWTError:
        by_pyjwt = None
    by_jose = subprocess.run(["node", script, url, audience], input=token, capture_output=True, text=True).stdout
    # Writing the configuration discards the cached keys.
    bao.call("POST", "auth/jwt/config", {"oidc_discovery_url": url, "jwt_supported_algs": ALGORITHMS})
    role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": audience, "claim_mappings": {"sub": "sub"}}
    bao.call("POST", "auth/jwt/role/r", role | {"bound_claims": {"groups": "all"}})
    status, login = bao.request("POST", "auth/jwt/login", {"role": "r", "jwt": token})
    return [by_pyjwt, by_jose or None, login["auth"]["metadata"]["sub"] if status == 200 else None]


def check_scheduled_rotation(issuer: Issuer, url: str, first: str, cached: jwt.PyJWKSet) -> None:
    deadline, first_id = time.monotonic() + 240, jwt.get_unverified_header(first)["kid"]
    while (key_id := jwt.get_unverified_header(token := issuer.token("minute"))["kid"]) == first_id:
        check(time.monotonic() < deadline, "the key was not rotated")
        time.sleep(0.5)
    jwt.decode(token, cached[key_id], ["ES256"], audience="api", issuer=url)
    check(issuer.send("POST", "introspect", {"token": first}) == {"active": True}, "the old token is not active")
    with urllib.request.urlopen(f"{url}/.well-known/keys") as response:
        check("max-age=30" in response.headers["Cache-Control"], response.headers)
    print("ok   a scheduled rotation uses a key that was already published")


def check_claims_and_expiry(issuer: Issuer) -> None:
    issuer.server.call("POST", "identity/entity/name/ann", {"metadata": {"team": "\a"}})
    issuer.write("role/short", key="ES256", client_id="api", ttl=1, template='{"team": {{identity.entity.metadata.team}}}')
    token = issuer.token("short")
    claims = jwt.decode(token, options={"verify_signature": False})
    check(claims["team"] == "\a", claims)

    time.sleep(max(claims["exp"] + 1 - time.time(), 0))
    check(not issuer.send("POST", "introspect", {"token": token})["active"], "an expired token is active")
    print("ok   a control character is escaped, and introspection allows no leeway")


def main(binary: str, openbao: str, script: str) -> None:
    with start(binary) as server, start(openbao) as bao:
        issuer, url = Issuer(server), f"{server.address}/v1/identity/oidc"
        bao.call("POST", "sys/auth/jwt", {"type": "jwt"})
        for algorithm in ALGORITHMS:
            issuer.write(f"key/{algorithm}", algorithm=algorithm, allowed_client_ids="api")
            issuer.write("role/r", key=algorithm, client_id="api", template='{"groups": {{identity.entity.groups.names}}}')
            old = issuer.token("r")
            issuer.write(f"key/{algorithm}/rotate")
            new = issuer.token("r")
            for token in (old, new):
                check((found := subjects(token, url, "api", bao, script)) == [issuer.entity] * 3, (algorithm, found))
            check(not any(subjects(new, url, "other", bao, script)), "another audience accepts the token")
            issuer.write(f"key/{algorithm}/rotate", verification_ttl=0)
            check(not any(subjects(new, url, "api", bao, script)), "a withdrawn key verifies the token")
            print(f"ok   {algorithm}: PyJWT, jose and OpenBao")
        check_claims_and_expiry(issuer)
        issuer.write("key/minute", algorithm="ES256", allowed_client_ids="*", rotation_period=60, verification_ttl=600)
        issuer.write("role/minute", key="minute", client_id="api", ttl=600)
        cached = jwt.PyJWKSet.from_dict(issuer.send("GET", ".well-known/keys", token=""))
        check_scheduled_rotation(issuer, url, issuer.token("minute"), cached)


if __name__ == "__main__":
    main(*sys.argv[1:])
