"""Interrupts each Kubernetes call of a creation and of a revocation, by a crash or a closed connection.

The lease of an interrupted creation remains for 80 seconds, so all cases run at once. Each has its
own mount and proxy, and they share one crash.
"""

import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from faults import Fault, LateCreation, LostResponse, TakenName
from fixture import ALL_KINDS, EXISTING_ACCOUNT, GENERATED_ROLE, Mount, RoleKind, start_node
from launcher import check, wait_for
from nodes import Node

WITHOUT_GET = replace(GENERATED_ROLE, name="generated role without get", account="tenure-without-get")


@dataclass
class Case:
    mount: Mount
    fault: Fault

    def __str__(self) -> str:
        cause = "crash" if self.fault.hold_until else "closed connection"
        return f"{self.mount.kind.name}: {cause} at {self.fault.method} {self.fault.number}"


def create_cases(
    node: Node, fault_type: type[Fault], method: str, kinds: list[RoleKind], crash: threading.Event | None
) -> list[Case]:
    """Returns a case for each call with this method."""
    cases = []
    for kind in kinds:
        # The last call of a creation requests the token. Only its response can be lost.
        calls = len(kind.objects) + (method == "POST" and fault_type is LostResponse)
        for number in range(1, calls + 1):
            fault = fault_type(method, number, crash)
            cases.append(Case(Mount(kind, node=node, intercept=fault), fault))
    return cases


def crash_during(node: Node, creations: list[Case], revocations: list[Case], crash: threading.Event) -> None:
    """Kills the node while the proxies hold one call of each case, and restarts it."""
    cases = creations + revocations
    leases = [case.mount.issue() for case in revocations]

    with ThreadPoolExecutor(len(cases)) as pool:
        requests = [pool.submit(case.mount.try_issue) for case in creations]
        requests += [pool.submit(case.mount.try_revoke, lease) for case, lease in zip(revocations, leases)]
        try:
            wait_for("all calls to be held", lambda: all(case.fault.is_injected for case in cases), 30)
        finally:
            node.stop(kill=True)
            crash.set()

    for case, request in zip(cases, requests):
        check(request.exception(), f"{case}: the request finished before the crash")
    node.start(node.binary)
    node.activate()

    # An unconfirmed lease is hidden until it expires. It is then listed until the second deletion.
    for case in creations:
        wait_for(f"the lease to expire ({case})", case.mount.leases)


class Interruptions(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        node = start_node("crashing")
        crash = threading.Event()
        some_kinds = [EXISTING_ACCOUNT, GENERATED_ROLE]

        cls.creations, cls.late, cls.taken = [], [], []
        for cause, kinds in (crash, ALL_KINDS), (None, some_kinds):
            cls.creations += create_cases(node, LostResponse, "POST", kinds, cause)
            cls.late += create_cases(node, LateCreation, "POST", some_kinds, cause)
            # Tenure cannot read a Secret to see who owns it, and relies on its random name.
            cls.taken += create_cases(node, TakenName, "POST", [GENERATED_ROLE], cause)
        cls.creations += create_cases(node, LostResponse, "POST", [WITHOUT_GET], None)
        cls.revocations = create_cases(node, LostResponse, "DELETE", ALL_KINDS, crash)

        creations = cls.creations + cls.late + cls.taken
        crash_during(node, [case for case in creations if case.fault.hold_until], cls.revocations, crash)

        for case in creations:
            if not case.fault.hold_until:
                status, response = case.mount.try_issue()
                check(status >= 500 and case.fault.is_injected, f"{case}: {status} {response}")

    def assert_cleaned_up(self, case: Case) -> None:
        wait_for("the lease to be removed", lambda: not case.mount.leases())
        self.assertEqual(case.mount.objects(), [])

    def test_an_interrupted_creation_leaves_no_object(self) -> None:
        for case in self.creations:
            with self.subTest(str(case)):
                self.assert_cleaned_up(case)

    def test_an_interrupted_revocation_leaves_no_object(self) -> None:
        for case in self.revocations:
            with self.subTest(str(case)):
                self.assert_cleaned_up(case)

    def test_the_second_deletion_removes_a_late_creation(self) -> None:
        for case in self.late:
            with self.subTest(str(case)):
                self.assert_cleaned_up(case)
                self.assertEqual(case.fault.late_status, 201)

    def test_an_object_that_took_the_name_of_a_lost_creation_survives(self) -> None:
        for case in self.taken:
            with self.subTest(str(case)):
                self.assert_cleaned_up(case)
                self.assertTrue(case.fault.foreign.exists())
