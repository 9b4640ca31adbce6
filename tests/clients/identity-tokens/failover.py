"""Checks that every node of a cluster issues and verifies identity tokens, also after a failover.

Usage: failover.py TENURE_BINARY
"""

import contextlib
import sys
import tempfile
from pathlib import Path

import jwt
from issuer import POLICY
from launcher import check
from nodes import Node, wait_for

OIDC = "identity/oidc"


def start_cluster(binary: Path, nodes: list[Node]) -> None:
    first = nodes[0]
    first.start(binary)
    first.initialize()
    for node in nodes:
        node.token = first.token
        if node is not first:
            node.join = [first]
            node.start(binary)
        node.unseal(first.unseal_key)
        wait_for("an active node", first.is_active)
    wait_for("three voters", lambda: first.call("GET", "sys/storage/raft/autopilot/state")["data"]["failure_tolerance"])


def verify(node: Node, token: str, issuer: str) -> None:
    """Verifies a token with one node's discovery document, key set and introspection."""
    document = node.call("GET", f"{OIDC}/.well-known/openid-configuration", token="")
    check(document["issuer"] == f"{issuer}/v1/{OIDC}", f"{node.name}: {document}")
    keys = jwt.PyJWKSet.from_dict(node.call("GET", f"{OIDC}/.well-known/keys", token=""))
    jwt.decode(token, keys[jwt.get_unverified_header(token)["kid"]], ["ES256"], audience="api", issuer=document["issuer"])
    check(node.call("POST", f"{OIDC}/introspect", {"token": token})["active"], f"{node.name}: the token is not active")


def check_cluster(first: Node, standbys: list[Node]) -> None:
    first.call("POST", "sys/auth/userpass", {"type": "userpass"})
    first.call("POST", "sys/policies/acl/caller", {"policy": POLICY})
    first.call("POST", "auth/userpass/users/ann", {"password": "p", "token_policies": "caller"})
    caller = first.call("POST", "auth/userpass/login/ann", {"password": "p"})["auth"]["client_token"]
    standbys[0].call("POST", f"{OIDC}/key/k", {"algorithm": "ES256", "allowed_client_ids": "api"})
    standbys[1].call("POST", f"{OIDC}/role/r", {"key": "k", "client_id": "api"})

    def issue(node: Node) -> str:
        return str(node.call("GET", f"{OIDC}/token/r", token=caller)["data"]["token"])

    for node in (first, *standbys):
        verify(node, issue(node), f"http://127.0.0.1:{first.api_port}")
    print("ok   by default, every node names the active node as the issuer")

    first.call("POST", f"{OIDC}/config", {"issuer": "https://secrets.test"})
    withdrawn = issue(first)
    first.call("POST", f"{OIDC}/key/k/rotate", {"verification_ttl": 0})
    for node in standbys:
        check(not node.call("POST", f"{OIDC}/introspect", {"token": withdrawn})["active"], "a withdrawn key verifies")
    old = issue(first)
    first.stop(kill=True)
    wait_for("a failover", lambda: any(node.is_active() for node in standbys))
    standbys[0].call("POST", f"{OIDC}/key/k/rotate")
    for node in standbys:
        for token in (old, issue(node)):
            verify(node, token, "https://secrets.test")
    print("ok   with an issuer, tokens stay valid across a failover and a rotation")


def main(binary: str) -> None:
    with tempfile.TemporaryDirectory() as home, contextlib.ExitStack() as stack:
        nodes = [Node(Path(home), f"node-{number}") for number in (1, 2, 3)]
        for node in nodes:
            stack.callback(node.stop, kill=True)
        start_cluster(Path(binary), nodes)
        check_cluster(nodes[0], nodes[1:])


if __name__ == "__main__":
    main(*sys.argv[1:])
