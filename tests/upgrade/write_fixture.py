"""Writes the storage fixtures of one binary into tests/upgrade/fixtures. Takes a few minutes.

Usage: write-fixture BINARY NAME

NAME-shamir holds a record of every type. NAME-static adds the records of auto-unseal, and of a
restore whose expiration hold is still in place.
"""

from __future__ import annotations

import gzip
import io
import json
import re
import shutil
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import fixture_content as content
from fixture_content import Recorder
from fixture_tools import STATIC_SEAL, PgpKey, postgres, shifted_clock
from launcher import CheckFailed, check
from nodes import Node, wait_for

FIXTURES = Path(__file__).parent / "fixtures"

# Table IDs, from core/src/state/mod.rs.
TOMBSTONES, ORPHAN_MARKERS, PREFIX_TOMBSTONES, CLEANUP_QUEUE = 19, 20, 25, 53
EVENT_MARKS, EVENT_FLOOR = 61, 62
ORPHAN_SEARCH = 99
SCOPED = 0xF0


def unpack_snapshot(snapshot: bytes) -> bytes:
    """Returns the snapshot file. Over HTTP, it may arrive in pieces inside a gzipped tar."""
    if not snapshot.startswith(b"\x1f\x8b"):
        return snapshot
    with tarfile.open(fileobj=io.BytesIO(snapshot)) as archive:
        return b"".join(file.read() for member in archive if (file := archive.extractfile(member)))


def protobuf_bytes(message: bytes) -> Iterator[bytes]:
    """Yields each value of field 1 of a message whose fields are varints or bytes."""
    stream = io.BytesIO(message)

    def varint() -> int:
        value = shift = 0
        while (byte := stream.read(1)[0]) & 0x80:
            value, shift = value | (byte & 0x7F) << shift, shift + 7
        return value | byte << shift

    while stream.tell() < len(message):
        tag, number = varint(), varint()
        value = stream.read(number) if tag & 7 == 2 else b""
        if tag >> 3 == 1:
            yield value


def table_of(key: bytes) -> int:
    """Returns the ID of a key's table, which follows the namespace's ID in a scoped key."""
    return key[18] if key[1] == SCOPED else key[1]


def tables_in(snapshot: bytes) -> set[int]:
    """Returns the IDs of the tables with records. backup.proto describes the layout."""
    stream, tables = io.BytesIO(unpack_snapshot(snapshot)[12:]), set()
    while header := stream.read(9):
        payload = stream.read(int.from_bytes(header[1:5], "big"))
        if header[0] == 2:
            tables |= {table_of(next(protobuf_bytes(record))) for record in protobuf_bytes(payload)}
    return tables


def wait_for_table(node: Node, table: int) -> None:
    wait_for(f"a record in table {table}", lambda: table in tables_in(node.snapshot()))


def restart(node: Node, unseal_key: str | None) -> None:
    node.stop()
    node.start(node.binary)
    if unseal_key:
        node.unseal(unseal_key)
    wait_for("an active node", node.is_active)


def restore_own_snapshot(node: Node) -> None:
    node.call("POST", "sys/storage/raft/snapshot", node.snapshot())
    wait_for("an active node", node.is_active)


def rekey_with_backup(recorder: Recorder, key: str, gpg_home: Path) -> str:
    """Replaces the root key, stores the encrypted share, and returns the new unseal key."""
    with closing(PgpKey(gpg_home)) as pgp:
        plan = {"secret_shares": 1, "secret_threshold": 1, "pgp_keys": [pgp.public], "backup": True}
        nonce = recorder.write("sys/rotate/root/init", plan)["data"]["nonce"]
        done = recorder.write("sys/rotate/root/update", {"key": key, "nonce": nonce})["data"]
        recorder.read("sys/rotate/root/backup")
        return pgp.decrypt(done["keys_base64"][0])


def snapshot_during_cleanup(r: Recorder, wanted: set[int]) -> bytes:
    """Returns a snapshot with the records that exist only between a revocation and its cleanup."""
    for attempt in range(200):
        wait_for("earlier cleanups", lambda: not wanted & tables_in(r.node.snapshot()))
        tree, orphaned = r.token(), r.token()
        child, orphan = r.token(tree), r.token(orphaned)
        prefix = f"retired/{attempt}"
        lease = r.lease(f"{prefix}/a")
        r.write("auth/token/roles/temporary", {"allowed_policies": ["app"]})
        by_role = r.token(path="create/temporary")
        revocations = [
            ("auth/token/revoke", {"token": tree}),
            ("auth/token/revoke-orphan", {"token": orphaned}),
            (f"sys/leases/revoke-prefix/{prefix}", {"sync": False}),
            ("sys/leases/revoke-prefix/auth/token/create/temporary", {"sync": False}),
        ]
        with ThreadPoolExecutor(len(revocations)) as pool:
            calls = [pool.submit(r.write, path, body) for path, body in revocations]
            snapshots = []
            while not all(call.done() for call in calls):
                snapshots.append(r.node.snapshot())
            snapshots.append(r.node.snapshot())
            for call in calls:
                call.result()
        # Each revocation writes one of the wanted records, so such a snapshot contains them all.
        if complete := [snapshot for snapshot in snapshots if wanted <= tables_in(snapshot)]:
            for token in (tree, child, orphaned):
                r.expect_revoked_token(token)
            if CLEANUP_QUEUE in wanted:
                r.expect_revoked_token(by_role)
            r.expect_revoked_lease(lease)
            r.expect("GET", "auth/token/lookup-self", token=orphan)
            return complete[0]
        r.write("auth/token/revoke", {"token": orphan})
    raise CheckFailed(f"no snapshot caught the tables {wanted}")


def write_shamir(node: Node, binary: Path, target: Path) -> None:
    # Events are deleted after an hour, which leaves a record of its own.
    node.environment = shifted_clock(node.directory, -2 * 3600 * 1000)
    node.start(binary)
    keys = node.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
    key, node.token = keys["keys"][0], keys["root_token"]
    node.unseal(key)
    wait_for("an active node", node.is_active)
    recorder = Recorder(node)
    recorder.write("sys/leases/grant/expired", {"ttl": "1h"})
    wait_for_table(node, EVENT_MARKS)
    node.environment = {}
    restart(node, key)
    wait_for_table(node, EVENT_FLOOR)

    key = rekey_with_backup(recorder, key, node.directory / "gnupg")
    content.write_system(recorder)
    content.write_kv(recorder)
    # A clean shutdown flushes the state to table files. What follows exists only in the Raft log.
    restart(node, key)
    content.write_tokens(recorder)
    wait_for_table(node, EVENT_MARKS)
    short_lived = {TOMBSTONES, ORPHAN_MARKERS, PREFIX_TOMBSTONES}
    # The first release has no auth methods, no other engines and no response wrapping.
    if recorder.supports("sys/audit"):
        short_lived.add(CLEANUP_QUEUE)
        content.write_auth_methods(recorder)
        content.write_engines(recorder)
        content.write_wrapped_and_repeated_responses(recorder)
        with postgres(node.directory) as url:
            lease = content.write_database(recorder, url)
        recorder.write("sys/leases/revoke", {"lease_id": lease, "sync": False})
    if recorder.supports("sys/cluster-version"):
        content.write_version_2(recorder)
        content.write_raised_limits(recorder)
        content.write_xchacha20_key(recorder)
        content.write_mysql(recorder)
        content.write_pki(recorder)
        content.write_groups(recorder)
        content.write_cert_auth(recorder)
        content.write_pki_revocation(recorder)
        content.write_version_5(recorder)
        content.write_version_6(recorder)
        content.write_version_7(recorder)
        content.write_version_8(recorder)
        content.write_version_9(recorder)
        content.write_version_10(recorder)
    snapshot = snapshot_during_cleanup(recorder, short_lived)
    save(recorder, snapshot, target, {"unseal_key": key})


def write_static(node: Node, binary: Path, target: Path) -> None:
    node.extra_config = STATIC_SEAL
    node.start(binary)
    keys = node.call("PUT", "sys/init", {"recovery_shares": 1, "recovery_threshold": 1})
    node.token = keys["root_token"]
    wait_for("an active node", node.is_active)
    recorder = Recorder(node)
    recorder.write("sys/mounts/kv", {"type": "kv"})
    recorder.store("kv/app", {"password": "one"})
    if recorder.supports("sys/recovery-unseal"):
        nonce = node.call("PUT", "sys/recovery-unseal/attempt")["data"]["nonce"]
        node.call("PUT", "sys/recovery-unseal/update", {"nonce": nonce, "key": keys["recovery_keys"][0]})
        recorder.read("sys/recovery-unseal")
    version = int.from_bytes(unpack_snapshot(node.snapshot())[8:12], "big")
    if version >= 9:
        node.call("POST", "sys/storage/raft/verify")
        wait_for("a state check", lambda: node.call("GET", "sys/storage/raft/verify")["data"]["last"])
    if version >= 8:
        restore_own_snapshot(node)
        node.call("POST", "sys/expiration/resume")
        wait_for_table(node, ORPHAN_SEARCH)
    restore_own_snapshot(node)
    if version >= 8:
        content.write_waiting_deletion(recorder)
    recorder.expect("POST", "sys/expiration/resume")
    details = {"seal": STATIC_SEAL, "recovery_key": keys["recovery_keys"][0]}
    save(recorder, node.snapshot(), target, details)


def save(recorder: Recorder, snapshot: bytes, target: Path, details: dict[str, Any]) -> None:
    """Kills the node, and writes its data directory, the snapshot and the checks to `target`."""
    node = recorder.node
    node.stop(kill=True)
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for path in sorted(node.data.rglob("*")):
            # RocksDB writes these again when it opens a database. They describe this machine.
            if path.is_file() and not path.name.startswith(("LOG", "LOCK", "OPTIONS")):
                data = path.read_bytes()
                check(bytes(node.directory.parent) not in data, f"{path} holds a local path")
                member = tarfile.TarInfo(str(path.relative_to(node.data)))
                member.size, member.mode = len(data), 0o600
                tar.addfile(member, io.BytesIO(data))
    snapshot = unpack_snapshot(snapshot)
    manifest = details | {
        "cluster_version": int.from_bytes(snapshot[8:12], "big"),
        "written_at_ms": time.time_ns() // 1_000_000,
        "root_token": node.token,
        "tables": sorted(tables_in(snapshot)),
    }
    target.mkdir()
    (target / "data.tar.gz").write_bytes(gzip.compress(archive.getvalue(), mtime=0))
    (target / "snapshot.bin").write_bytes(snapshot)
    (target / "fixture.json").write_text(json.dumps(manifest, sort_keys=True) + "\n")
    lines = (json.dumps(entry, ensure_ascii=False) + "\n" for entry in recorder.checks)
    (target / "checks.jsonl").write_text("".join(lines), encoding="utf-8")
    print(f"{target.name}: {len(recorder.checks)} checks, tables {manifest['tables']}")


def main() -> int:
    if len(sys.argv) != 3 or not re.fullmatch(r"[a-z0-9][a-z0-9.-]*", sys.argv[2]):
        print(__doc__, file=sys.stderr)
        return 2
    binary, name = Path(sys.argv[1]).resolve(), sys.argv[2]
    writers = {f"{name}-static": write_static, f"{name}-shamir": write_shamir}
    if existing := [fixture for fixture in writers if (FIXTURES / fixture).exists()]:
        print(f"{existing[0]} exists; the fixture of a release must never change", file=sys.stderr)
        return 1
    with tempfile.TemporaryDirectory(prefix="tenure-fixture-") as temporary:
        directory = Path(temporary)
        # PostgreSQL runs as another user if this is root.
        directory.chmod(0o755)
        for fixture, write in writers.items():
            node = Node(directory / "nodes" / fixture, "node-1")
            try:
                write(node, binary, directory / fixture)
            except CheckFailed as error:
                print(f"FAILED: {error}\n{node.log_tail()}", file=sys.stderr)
                return 1
            finally:
                node.stop(kill=True)
        for fixture in writers:
            shutil.copytree(directory / fixture, FIXTURES / fixture)
    return 0


if __name__ == "__main__":
    sys.exit(main())
