"""Copies policies, and checks the page's note on leases. tests/migrate/rules.py covers the stricter paths."""

import json

from guide import Guide, block, same, send
from launcher import DevServer, check

COPY = block(".py policies")
CONTROL_GROUP = 'control_group = { ttl = "1h"\n factor "a" {\n identity { group_names = ["a"]\n approvals = 1 } } }'


def rule(path: str, capability: str, extra: str = "") -> str:
    return f'path "{path}" {{\n capabilities = ["{capability}"]\n {extra}\n}}\n'


def write(server: DevServer, name: str, text: str, **options: object) -> None:
    server.call("POST", f"sys/policies/acl/{name}", {"policy": text, **options})


def create_token(server: DevServer, policy: str) -> str:
    """Returns a token with the policy and `default`."""
    return server.call("POST", "auth/token/create", {"policies": [policy]})["auth"]["client_token"]


def common_task(guide: Guide) -> None:
    plain = rule("apps/data/my_shop/*", "read") + rule("apps/metadata/*", "list") + rule("one/a", "deny")
    write(guide.tenure, "shop", plain, allow_slashes_in_identity_templates=True)
    write(guide.tenure, "operators", rule("*", "read"))
    default = guide.bao.call("GET", "sys/policies/acl/default")["data"]

    same(guide.run(COPY), "Verified: 2. Skipped: 0.\n")

    copied = guide.bao.call("GET", "sys/policies/acl/shop")["data"]
    same(copied["policy"], plain)
    same(copied["allow_slashes_in_identity_templates"], True)
    same(guide.bao.call("GET", "sys/policies/acl/default")["data"], default)


def other_tokens_leases(guide: Guide) -> None:
    # A certificate's lease is not renewable, which only an authorized caller learns.
    hidden = [("lookup", 400, "invalid lease"), ("renew", 400, "not found"), ("revoke", 403, "denied")]
    visible = [("lookup", 200, "expire_time"), ("renew", 400, "not renewable"), ("revoke", 204, "")]

    for server, responses in [(guide.tenure, hidden), (guide.bao, visible)]:
        server.call("POST", "sys/mounts/pki", {"type": "pki"})
        server.call("POST", "pki/root/generate/internal", {"common_name": "ca", "key_type": "ec", "ttl": "9h"})
        server.call("POST", "pki/roles/a", {"allow_any_name": True, "generate_lease": True, "key_type": "ec"})
        lease = server.call("POST", "pki/issue/a", {"common_name": "a", "ttl": "1h"})["lease_id"]

        body = json.dumps({"lease_id": lease})
        write(server, "leases", rule("sys/leases/revoke", "update"))
        token = create_token(server, "leases")
        for operation, expected_status, words in responses:
            status, text = send(server, "POST", f"sys/leases/{operation}", body, token)
            same(status, expected_status)
            check(words in text, text)


def second_run(guide: Guide) -> None:
    for name in ["expiring", "flagged", "narrowed", "unchanged"]:
        write(guide.tenure, name, rule("one/*", "read"))
    guide.run(COPY)

    write(guide.tenure, "narrowed", rule("one/a", "read"))
    write(guide.bao, "flagged", rule("one/*", "read"), allow_wildcards_in_identity_templates=True)
    write(guide.bao, "expiring", rule("one/*", "read"), ttl="1h")
    skipped = [f"SKIPPED {name}: differs on OpenBao" for name in ["expiring", "flagged", "narrowed"]]
    same(guide.run(COPY, 1).splitlines()[:-1], skipped)


def rejected(guide: Guide) -> None:
    for text in [
        rule("one/*", "subscribe"),
        rule("one/*", "read", 'subscribe_event_types = ["*"]'),
        rule("one/*", "read", CONTROL_GROUP),
    ]:
        write(guide.tenure, "rejected", text)
        guide.fails(COPY, "failed to parse policy")

    corrected = rule("one/*", "deny")
    write(guide.bao, "rejected", corrected)
    output = guide.run(COPY, 1)
    check("SKIPPED rejected: differs on OpenBao" in output, output)
    same(guide.bao.call("GET", "sys/policies/acl/rejected")["data"]["policy"], corrected)
