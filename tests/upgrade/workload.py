"""Background writes whose acknowledged results can be verified on any node."""

from __future__ import annotations

import random
import threading
from dataclasses import dataclass, field

from launcher import check
from nodes import Node, wait_for

# Keys per writer. They are overwritten and deleted, so that a write that is undone is detected.
KEYS = 12


@dataclass
class Register:
    """One secret. A write with an unknown outcome adds to the values that a read may return."""

    path: str
    allowed: set[str | None] = field(default_factory=lambda: {None})


class Workload:
    """Writes kv secrets, cubbyhole secrets, tokens and leases through randomly chosen nodes."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.acknowledged = 0
        self.registers = [
            Register(f"{prefix}/key-{number}")
            for prefix in ("kv1", "kv2/data", "cubbyhole")
            for number in range(KEYS)
        ]
        # True: must be valid. False: must be revoked. Uncertain revocations are dropped.
        self.tokens: dict[str, bool] = {}
        self.leases: dict[str, bool] = {}
        self._random = random.Random(1)
        self._sequence = 0
        self._lock = threading.Lock()
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        if self._thread.is_alive():
            self._thread.join()

    def wait_for_progress(self) -> None:
        """Waits until 30 more writes are acknowledged."""
        goal = self.acknowledged + 30
        wait_for("acknowledged writes", lambda: self.acknowledged >= goal)

    def _run(self) -> None:
        steps = [self._secret] * 4 + [self._token, self._lease]
        while not self._stopped.wait(0.02):
            with self._lock:
                self._sequence += 1
                if self._random.choice(steps)(self._random.choice(self.nodes)):
                    self.acknowledged += 1

    def _secret(self, node: Node) -> bool:
        register = self._random.choice(self.registers)
        value = None if self._random.random() < 0.2 else str(self._sequence)
        if value is None:
            response = node.request("DELETE", register.path)
        else:
            data = {"value": value}
            body = {"data": data} if register.path.startswith("kv2/") else data
            response = node.request("POST", register.path, body)
        if response.ok:
            register.allowed.clear()
        register.allowed.add(value)
        return response.ok

    def _token(self, node: Node) -> bool:
        if token := self._pick_for_revocation(self.tokens):
            if ok := node.request("POST", "auth/token/revoke", {"token": token}).ok:
                self.tokens[token] = False
            return ok
        response = node.request("POST", "auth/token/create", {"policies": ["default"]})
        if response.ok:
            self.tokens[response.json["auth"]["client_token"]] = True
        return response.ok

    def _lease(self, node: Node) -> bool:
        if lease := self._pick_for_revocation(self.leases):
            if ok := node.request("POST", "sys/leases/revoke", {"lease_id": lease}).ok:
                self.leases[lease] = False
            return ok
        response = node.request("POST", "sys/leases/grant/workers", {"ttl": "24h"})
        if response.ok:
            self.leases[response.json["lease_id"]] = True
        return response.ok

    def _pick_for_revocation(self, items: dict[str, bool]) -> str | None:
        valid = [item for item, is_valid in items.items() if is_valid]
        if not valid or self._random.random() < 0.6:
            return None
        item = self._random.choice(valid)
        del items[item]
        return item

    def verify(self, nodes: list[Node]) -> int:
        """Pauses the writes, checks every result on each node, and returns the number of checks."""
        with self._lock:
            for node in nodes:
                self._verify(node)
            return len(nodes) * (len(self.registers) + len(self.tokens) + len(self.leases))

    def _verify(self, node: Node) -> None:
        for register in self.registers:
            response = node.request("GET", register.path)
            check(response.status in (200, 404), f"{node.name}: {register.path}: {response}")
            value = None
            if response.ok:
                data = response.json["data"]
                value = data.get("data", data)["value"]
            check(
                value in register.allowed,
                f"{node.name}: {register.path} is {value}, expected one of {register.allowed}",
            )
        for token, is_valid in self.tokens.items():
            response = node.request("GET", "auth/token/lookup-self", token=token)
            expected = 200 if is_valid else 403
            check(response.status == expected, f"{node.name}: token: {response}, not {expected}")
        for lease, is_valid in self.leases.items():
            response = node.request("POST", "sys/leases/lookup", {"lease_id": lease})
            expected = 200 if is_valid else 400
            check(response.status == expected, f"{node.name}: {lease}: {response}, not {expected}")
