"""The commands to run, and the effect that each must have. Every scenario starts its own servers.

A table row is skipped for a CLI that lacks its subcommand or one of its flags.
"""

import base64
import hmac
import json
import os
import subprocess
from functools import partial
from pathlib import Path
from typing import Any

from cli import Cli
from fixture_tools import PgpKey
from launcher import check
from nodes import Node, wait_for

STATIC_SEAL = f'seal "static" {{\n current_key_id = "a"\n current_key = "{"07" * 32}"\n}}'
TWO_PGP_KEYS = "key.pgp,key.pgp"


class Servers:
    """Starts nodes, and points the CLI at the latest one."""

    def __init__(self, binary: Path, cli: Cli, directory: Path, pgp: PgpKey) -> None:
        self.binary, self.cli, self.directory, self.pgp = binary, cli, directory, pgp
        self.nodes: list[Node] = []

    def start(self, seal: str = "") -> Node:
        node = Node(self.directory, f"node{len(self.nodes)}")
        node.extra_config = seal
        self.nodes.append(node)
        node.start(self.binary)
        self.cli.use(node)
        return node

    def active(self) -> Node:
        node = self.start()
        node.activate()
        return node

    def decrypt(self, messages: list[str]) -> list[str]:
        return [self.pgp.decrypt(message) for message in messages]

    def close(self) -> None:
        for node in self.nodes:
            node.stop(kill=True)


def about(seconds: int) -> range:
    """Returns the values that a TTL can have while it counts down."""
    return range(seconds - 100, seconds + 1)


# Flags of `enable` and `tune`, and the mount that they must produce.
MOUNT_FLAGS: dict[str, dict[str, Any]] = {
    "-description=text": {"description": "text"},
    "-default-lease-ttl=1h -max-lease-ttl=2h": {"config": {"default_lease_ttl": 3600, "max_lease_ttl": 7200}},
    "-audit-non-hmac-request-keys=a": {"config": {"audit_non_hmac_request_keys": ["a"]}},
    "-audit-non-hmac-response-keys=b": {"config": {"audit_non_hmac_response_keys": ["b"]}},
    "-passthrough-request-headers=C": {"config": {"passthrough_request_headers": ["C"]}},
    "-allowed-response-headers=D": {"config": {"allowed_response_headers": ["D"]}},
    "-listing-visibility=unauth": {"config": {"listing_visibility": "unauth"}},
    "-token-type=batch": {"config": {"token_type": "batch"}},
    "-force-no-cache": {"config": {"force_no_cache": True}},
    "-local": {"local": True},
    "-seal-wrap": {"seal_wrap": True},
    "-external-entropy-access": {"external_entropy_access": True},
    "-version=2": {"options": {"version": "2"}},
    "-options=version=2": {"options": {"version": "2"}},
    "-user-lockout-threshold=3": {"config": {"user_lockout_config": {"user_lockout_threshold": 3}}},
    "-user-lockout-duration=1m": {"config": {"user_lockout_config": {"user_lockout_duration": 60}}},
    "-user-lockout-counter-reset-duration=2m": {
        "config": {"user_lockout_config": {"user_lockout_counter_reset_duration": 120}}
    },
    "-user-lockout-disable": {"config": {"user_lockout_config": {"user_lockout_disable": True}}},
    # Tenure ignores these (exceptions.py).
    "-override-pinned-version -identity-token-key=a -trim-request-trailing-slashes": {},
    "-allowed-managed-keys=a -delegated-auth-accessors=b": {},
}

# The command group, a backend type, and the API path.
MOUNT_GROUPS = [("secrets", "kv", "sys/mounts"), ("auth", "userpass", "sys/auth")]


def key_paths(value: Any) -> set[tuple[str, ...]]:
    """Returns the path of each key in an object and in its nested objects."""
    members = value.items() if isinstance(value, dict) else []
    return {(key, *path) for key, member in members for path in {(), *key_paths(member)}}


def mount_settings(cli: Cli, servers: Servers) -> None:
    node = servers.active()
    for group, kind, route in MOUNT_GROUPS:
        for index, (flags, expected) in enumerate(MOUNT_FLAGS.items()):
            node.call("POST", f"{route}/tune{index}", {"type": kind})
            for action, arguments in [("enable", f"-path=enable{index} {kind}"), ("tune", f"tune{index}")]:
                is_rejected = (group, action) == ("auth", "enable") and "options" in expected
                if not is_rejected and cli.has(line := f"{group} {action} {flags} {arguments}"):
                    cli(line)
                    cli.expect(line, node.call("GET", f"{route}/{action}{index}")["data"], expected)

        # Tenure's own CLI lists these mounts with every key that the HTTP API returns.
        own = json.loads(node.cli(group, "list", "-format=json").stdout)
        missing = key_paths(node.call("GET", route)["data"]) - key_paths(own)
        names = sorted({".".join(path[1:] or path) for path in missing})
        cli.expect(f"keys missing from `tenure {group} list -format=json`", names, [])

    # The token mount has a handler of its own.
    accepted = [flags for flags in MOUNT_FLAGS if cli.has(f"auth tune {flags}") and "-token-type" not in flags]
    cli(f"auth tune {' '.join(accepted)} token")
    expected = {"default_lease_ttl": 3600, "max_lease_ttl": 7200}
    cli.expect("auth tune token", node.call("GET", "sys/auth/token/tune")["data"], expected)


def mount_lifecycle(cli: Cli, servers: Servers) -> None:
    servers.active()
    for group, kind, _ in MOUNT_GROUPS:
        prefix = "auth/" if group == "auth" else ""
        cli(f"{group} enable -path=old -plugin-name={kind} plugin")
        cli(f"{group} move {prefix}old {prefix}new")
        cli.expect(f"{group} move", cli(f"{group} list"), {"old/": None, "new/": {"type": kind}})
        check("new/" in cli(f"{group} list -detailed -format=table"), f"{group} list omits a mount")

        cli(f"{group} disable new")
        cli.expect(f"{group} disable", cli(f"{group} list"), {"new/": None})

    cli("auth help token/")


# Flags of `token create`, and the token that they must produce.
TOKEN_FLAGS: dict[str, dict[str, Any]] = {
    "": {"policies": ["app", "default"], "orphan": False, "renewable": True, "type": "service"},
    "-display-name=ci": {"display_name": "token-ci"},
    "-id=chosen": {"id": "chosen"},
    "-metadata=a=b": {"meta": {"a": "b"}},
    "-no-default-policy": {"policies": ["app"]},
    "-orphan": {"orphan": True},
    "-renewable=false": {"renewable": False},
    "-ttl=1h -explicit-max-ttl=2h": {"creation_ttl": 3600, "explicit_max_ttl": 7200},
    "-period=1h": {"period": 3600},
    "-type=batch": {"type": "batch"},
    "-use-limit=3": {"num_uses": 3},
    "-role=ci": {"role": "ci", "entity_id": ""},
}


def tokens(cli: Cli, servers: Servers) -> None:
    node = servers.active()
    node.call("PUT", "sys/policy/app", {"policy": 'path "auth/token/create" { capabilities = ["update"] }'})
    node.call("POST", "auth/token/roles/ci", {"allowed_entity_aliases": ["ann"]})

    def create(flags: str = "", parent: str = "") -> tuple[str, str]:
        auth = cli(f"token create -policy=app {flags}", token=parent)["auth"]
        return auth["client_token"], auth["accessor"]

    for flags, expected in TOKEN_FLAGS.items():
        cli.expect(f"token create {flags}", cli(f"token lookup {create(flags)[0]}")["data"], expected)

    entity = cli("token create -role=ci -entity-alias=ann")["auth"]["entity_id"]
    cli.expect("-entity-alias", node.call("GET", f"identity/entity/id/{entity}")["data"]["aliases"][0], {"name": "ann"})
    cli.expect("-field", cli("token create -ttl=1h -field=token_duration"), "3600")

    # Each way to name a token: as the caller, by value and by accessor.
    token, accessor = create()
    for hours, (name, caller) in enumerate([("", token), (token, ""), (f"-accessor {accessor}", "")], start=1):
        cli(f"token renew -increment={hours}h {name}", token=caller)
        expected = {"accessor": accessor, "ttl": about(hours * 3600)}
        cli.expect(f"token renew {name}", cli(f"token lookup {name}", token=caller)["data"], expected)

        if cli.has(line := f"token capabilities {name} auth/token/create"):
            cli.expect(line, cli(line, token=caller), ["update"])

    if cli.has(line := f"token lookup -field=accessor {token}"):
        cli.expect(line, cli(line), accessor)
    if cli.has(line := f"token renew -fail-if-not-fulfilled -increment=2h {create('-explicit-max-ttl=1h')[0]}"):
        cli(line, status=1)

    for arguments, survivors in [
        ("{token}", []),
        ("-self", []),
        ("-accessor {accessor}", []),
        ("-mode=orphan {token}", ["child"]),
        ("-mode=path auth/token/create", []),
    ]:
        token, accessor = create()
        family = {"parent": token, "child": create(parent=token)[0]}
        caller = token if arguments == "-self" else node.token
        cli("token revoke " + arguments.format(token=token, accessor=accessor), token=caller)

        valid = [name for name, one in family.items() if node.request("GET", "auth/token/lookup-self", token=one).ok]
        cli.expect(f"tokens left by `token revoke {arguments}`", valid, survivors)


def leases(cli: Cli, servers: Servers) -> None:
    node = servers.active()

    def grant() -> str:
        return node.call("POST", "sys/leases/grant/jobs/a", {"ttl": "1h"})["lease_id"]

    def is_revoked(lease: str) -> bool:
        return node.request("PUT", "sys/leases/lookup", {"lease_id": lease}).status == 400

    lease = grant()
    cli(f"lease renew -increment=2h {lease}")
    cli.expect("lease renew", cli(f"lease lookup {lease}")["data"], {"id": lease, "ttl": about(7200)})

    for arguments in ["{id}", "-sync {id}", "-prefix {prefix}", "-prefix -sync {prefix}", "-prefix -force {prefix}"]:
        lease = grant()
        cli("lease revoke " + arguments.format(id=lease, prefix=lease.rpartition("/")[0]))
        if "-sync" not in arguments:
            wait_for(f"`lease revoke {arguments}` to take effect", partial(is_revoked, lease))
        check(is_revoked(lease), f"`lease revoke {arguments}` left the lease")


def http_options(cli: Cli, servers: Servers) -> None:
    node = servers.active()
    addresses = f"-address={cli.proxy.address} -agent-address={cli.proxy.address}"
    cli(f"token lookup {addresses} -disable-redirects -header=A=b -non-interactive -policy-override")

    cli.expect("-wrap-ttl", cli("token create -wrap-ttl=1m"), {"auth": None, "wrap_info": {"ttl": 60}})

    node.call("POST", "sys/namespaces/team", {})
    cli("secrets enable -namespace=team kv")
    cli.expect("-namespace", node.call("GET", "team/sys/mounts")["data"], {"kv/": {"type": "kv"}})


# Commands that Tenure must reject, and the error that the CLI then prints.
REJECTED = {
    "secrets enable -plugin-version=v1.0.0 kv": "plugin_version: not supported",
    "secrets tune -plugin-version=v1.0.0 kv": "plugin_version: not supported",
    "auth enable -plugin-version=v1.0.0 userpass": "plugin_version: not supported",
    "auth tune -plugin-version=v1.0.0 userpass": "plugin_version: not supported",
    "auth enable -path=new -version=2 userpass": "accepts no options",
    "auth enable -path=new -options=a=b userpass": "accepts no options",
    "auth tune -token-type=batch token": "token_type: not supported",
    "operator generate-root -init -dr-token": "Code: 404",
    "operator generate-root -init -recovery-token": "Code: 404",
    "operator raft autopilot set-config -cleanup-dead-servers -dead-server-last-contact-threshold=1h "
    "-last-contact-threshold=1m -max-trailing-logs=1 -min-quorum=3 -server-stabilization-time=1m": "Code: 405",
    "operator raft autopilot set-config -disable-upgrade-migration -dr-token=a": "Code: 405",
    "operator raft join -auto-join-scheme=http -auto-join-port=1 provider=none": "not supported: cloud discovery",
    "operator raft list-peers -dr-token=a": "Code: 405",
    "operator utilization -message=a -output=usage.json -today-only": "Code: 404",
}


def rejected(cli: Cli, servers: Servers) -> None:
    node = servers.active()
    node.call("POST", "sys/mounts/kv", {"type": "kv"})
    node.call("POST", "sys/auth/userpass", {"type": "userpass"})

    for line, error in REJECTED.items():
        if cli.has(line):
            try:
                cli(line, error=error)
            except AssertionError as failure:
                cli.failures.append(str(failure))


def submit(cli: Cli, command: str, nonce: str, shares: list[str]) -> Any:
    """Submits each share, and returns the last response."""
    return [cli(f"{command} -nonce={nonce} {share}") for share in shares][-1]


def rekey(cli: Cli, servers: Servers, target: str, shares: list[str]) -> list[str]:
    """Replaces two shares with each rekey subcommand. Returns the new shares, as read from their backup."""
    for subcommand in filter(cli.has, ["operator rekey", "operator rotate-keys"]):
        command = f"{subcommand} -target={target}"
        start = f"{command} -init -key-shares=2 -key-threshold=2 -pgp-keys={TWO_PGP_KEYS}"

        nonce = cli(f"{command} -init -key-shares=4 -key-threshold=3")["nonce"]
        cli.expect(f"{command} -init", cli(f"{command} -status"), {"started": True, "n": 4, "t": 3, "backup": False})
        cli(f"{command} -cancel -nonce={nonce}")
        cli.expect(f"{command} -cancel", cli(f"{command} -status"), {"started": False})

        # Cancelling a verification discards its shares, and keeps the attempt.
        result = submit(cli, command, cli(f"{start} -verify")["nonce"], shares)
        shares = servers.decrypt(result["keys_base64"])
        submit(cli, f"{command} -verify", result["verification_nonce"], shares[:1])
        cli(f"{command} -verify -cancel")
        status = cli(f"{command} -verify -status")
        cli.expect(f"{command} -verify -cancel", status, {"started": True, "progress": 0})
        submit(cli, f"{command} -verify", status["nonce"], shares)

        result = submit(cli, command, cli(f"{start} -backup")["nonce"], shares)
        check(result["backup"], f"`{command} -backup` stored no backup")
        backup = cli(f"{command} -backup-retrieve")["data"]
        by_fingerprint = backup.get("keys_base64") or backup.get("KeysB64") or {}
        check(list(by_fingerprint.values()) == [result["keys_base64"]], f"`{command} -backup-retrieve`: {backup}")
        shares = servers.decrypt(*by_fingerprint.values())

        cli(f"{command} -backup-delete")
        cli(f"{command} -backup-retrieve", error="no backed-up keys")

    return shares


def generate_root(cli: Cli, servers: Servers, shares: list[str]) -> None:
    command = "operator generate-root"
    cli(f"{command} -init")
    cli(f"{command} -cancel")
    cli.expect(f"{command} -cancel", cli(f"{command} -status"), {"started": False})

    otp = cli(f"{command} -generate-otp")["otp"]
    encoded = submit(cli, command, cli(f"{command} -init -otp={otp}")["nonce"], shares)["encoded_token"]
    decoded = cli(f"{command} -decode={encoded} -otp={otp}")["token"]

    encrypted = submit(cli, command, cli(f"{command} -init -pgp-key=key.pgp")["nonce"], shares)["encoded_token"]
    for token in (decoded, servers.pgp.decrypt(encrypted)):
        cli.expect(command, cli("token lookup", token=token)["data"], {"policies": ["root"]})


def unseal(cli: Cli, shares: list[str], flags: str = "") -> None:
    statuses = [cli(f"operator unseal {flags} {share}") for share in shares]
    cli.expect(f"operator unseal {flags}", statuses[-1], {"sealed": False})
    wait_for("an active node", cli.node.is_active)


def shamir_seal(cli: Cli, servers: Servers) -> None:
    node = servers.start()
    cli("operator init -status", status=2)
    keys = cli(f"operator init -key-shares=2 -key-threshold=2 -pgp-keys={TWO_PGP_KEYS} -root-token-pgp-key=key.pgp")
    node.token, *shares = servers.decrypt([keys["root_token"], *keys["unseal_keys_b64"]])
    cli("operator init -status")

    cli.expect("operator unseal", cli(f"operator unseal {shares[0]}"), {"n": 2, "t": 2, "progress": 1})
    cli.expect("operator unseal -reset", cli("operator unseal -reset"), {"progress": 0})
    unseal(cli, shares)

    term = cli("operator key-status")["term"]
    cli.expect("operator rotate", cli("operator rotate"), {"term": term + 1})

    shares = rekey(cli, servers, "barrier", shares)
    cli("operator seal")
    cli.expect("operator seal", node.call("GET", "sys/seal-status"), {"sealed": True})
    unseal(cli, shares)
    generate_root(cli, servers, shares)

    node.stop()
    node.extra_config = STATIC_SEAL
    node.start(servers.binary)
    cli(f"operator unseal {shares[0]}", error="migrate")
    unseal(cli, shares, "-migrate")
    wait_for("the seal migration", lambda: not node.call("GET", "sys/seal-status")["migration"])
    cli.expect("operator unseal -migrate", node.call("GET", "sys/seal-status"), {"recovery_seal": True})


def auto_seal(cli: Cli, servers: Servers) -> None:
    node = servers.start(STATIC_SEAL)
    flags = f"-recovery-shares=2 -recovery-threshold=2 -recovery-pgp-keys={TWO_PGP_KEYS}"
    if cli.has("operator init -stored-shares"):
        flags += " -stored-shares=1"

    keys = cli(f"operator init {flags}")
    node.token = keys["root_token"]
    wait_for("an active node", node.is_active)
    cli.expect("operator init", node.call("GET", "sys/seal-status"), {"n": 2, "t": 2})

    shares = rekey(cli, servers, "recovery", servers.decrypt(keys["recovery_keys_b64"]))
    generate_root(cli, servers, shares)


def raft_members(cli: Cli, servers: Servers) -> None:
    leader = servers.active()

    def join(flags: str) -> Node:
        node = servers.start()
        cli.expect("operator raft join", cli(f"operator raft join {flags} {leader.address}"), {"joined": True})
        node.unseal(leader.unseal_key)
        cli.use(leader)
        return node

    def wait_for_members(**voters: bool) -> None:
        def members() -> dict[str, bool]:
            peers = cli("operator raft list-peers")["data"]["config"]["servers"]
            return {peer["node_id"]: peer["voter"] for peer in peers}

        wait_for(f"the members {voters}", lambda: members() == voters)

    join("-non-voter")
    voter = join("-retry -leader-ca-cert=a -leader-client-cert=b -leader-client-key=c")
    wait_for_members(node0=True, node1=False, node2=True)

    for line, text in [
        ("operator members -format=table", voter.address),
        ("operator raft list-peers -format=table", voter.name),
        ("operator raft autopilot state -format=pretty", voter.name),
        ("operator raft autopilot get-config -format=table", "Min Quorum"),
        # These two send the flag's value as the caller's token.
        (f"operator raft autopilot state -dr-token={leader.token} -format=pretty", voter.name),
        (f"operator raft autopilot get-config -dr-token={leader.token} -format=table", "Min Quorum"),
    ]:
        if cli.has(line):
            check(text in cli(line), f"`{line}` does not print {text}")

    for action, is_voter in [("promote", True), ("demote", False)]:
        if cli.has(line := f"operator raft {action} node1"):
            cli(line)
            wait_for_members(node0=True, node1=is_voter, node2=True)

    with_dr_token = "operator raft remove-peer -dr-token=a node1"
    cli(with_dr_token if cli.has(with_dr_token) else "operator raft remove-peer node1")
    wait_for_members(node0=True, node2=True)

    cli("operator step-down")
    wait_for("the other voter to become active", voter.is_active)


def snapshots(cli: Cli, servers: Servers) -> None:
    source = servers.active()
    cli("operator raft snapshot save raft.snap")
    cli("secrets enable kv")
    cli("operator raft snapshot restore raft.snap")
    wait_for("the restore", lambda: "kv/" not in source.call("GET", "sys/mounts")["data"])

    # A cluster with other keys takes the snapshot only with -force.
    other = servers.active()
    cli("operator raft snapshot restore raft.snap", error="force")
    cli("operator raft snapshot restore -force raft.snap")
    wait_for("the node to seal", lambda: other.call("GET", "sys/seal-status")["sealed"])
    unseal(cli, [source.unseal_key])


def openssl(arguments: str, data: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments.split()], input=data, capture_output=True, check=True).stdout


def transit_import(cli: Cli, servers: Servers) -> None:
    node = servers.active()
    cli("secrets enable transit")

    def run(command: str, name: str, key: bytes, fields: str = "", error: str = "") -> None:
        (cli.home / "key.b64").write_bytes(base64.b64encode(key))
        cli(f"transit {command} transit/keys/{name} @key.b64 {fields}", error=error)

    def exported(part: str, name: str) -> str:
        return str(next(iter(node.call("GET", f"transit/export/{part}/{name}/latest")["data"]["keys"].values())))

    for name, size in {"aes128-gcm96": 16, "aes256-gcm96": 32, "chacha20-poly1305": 32}.items():
        for command, fields in (("import", f"type={name} exportable=true"), ("import-version", "")):
            run(command, name, key := os.urandom(size), fields)
            cli.expect(f"{command} {name}", base64.b64decode(exported("encryption-key", name)), key)

    run("import", "hmac", key := os.urandom(45), "type=hmac allow_rotation=true")
    mac = base64.b64encode(hmac.digest(key, b"a", "sha256")).decode()
    cli.expect("hmac", node.call("POST", "transit/hmac/hmac", {"input": "YQ=="})["data"], {"hmac": f"vault:v1:{mac}"})

    algorithms = {f"ecdsa-p{bits}": f"EC -pkeyopt ec_paramgen_curve:P-{bits}" for bits in (256, 384, 521)}
    algorithms |= {f"rsa-{bits}": f"RSA -pkeyopt rsa_keygen_bits:{bits}" for bits in (2048, 3072, 4096)}
    for name, algorithm in {**algorithms, "ed25519": "ED25519"}.items():
        private = openssl(f"genpkey -algorithm {algorithm}")
        run("import", name, openssl("pkcs8 -topk8 -nocrypt -outform DER", private), f"type={name}")
        public = "".join(line for line in exported("public-key", name).splitlines() if not line.startswith("-"))
        check(openssl("pkey -pubout -outform DER", private).endswith(base64.b64decode(public)), f"{name}: {public}")

    run("import", "hmac", os.urandom(32), error="cannot be used with an existing key")
    run("import", "short", os.urandom(16), error="must have 32 raw bytes")


SCENARIOS = {
    scenario.__name__: scenario
    for scenario in (
        mount_settings,
        mount_lifecycle,
        tokens,
        leases,
        http_options,
        rejected,
        shamir_seal,
        auto_seal,
        raft_members,
        snapshots,
        transit_import,
    )
}
