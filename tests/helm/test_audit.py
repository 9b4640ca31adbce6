"""Checks the audit devices that send records to a collector."""

import json
import socket
import tempfile
import unittest
from pathlib import Path

import test_processes
from chart import Rejected, Resource, notes, render

SYSLOG = {"type": "syslog", "options": {"address": "127.0.0.1:514"}}


def with_devices(**devices: Resource) -> list[str]:
    return ["--set-json", "server.audit=" + json.dumps({"enabled": True, "devices": devices})]


class AuditDevices(unittest.TestCase):
    def test_the_server_connects_to_each_collector(self) -> None:
        listeners = {kind: self.enterContext(socket.create_server(("127.0.0.1", 0))) for kind in ("socket", "syslog", "http")}
        address = {kind: f"127.0.0.1:{listener.getsockname()[1]}" for kind, listener in listeners.items()}
        devices = with_devices(
            a={"type": "socket", "options": {"address": address["socket"], "max_message_size": 1 << 20}},
            b={"type": "syslog", "description": "Remote", "options": {"address": address["syslog"], "tls": False, "framing": "octet-counted"}},
            c={"type": "http", "options": {"uri": f"http://{address['http']}", "headers": {"X-Key": ["env://KEY"]}}},
        )
        resources = render(*devices, "--set", "server.extraEnvironmentVars.KEY=value")
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

        with test_processes.Pod(resources, resources["StatefulSet/tenure"], directory).running():
            for kind, listener in listeners.items():
                listener.settimeout(120)
                with listener.accept()[0] as connection:
                    if kind == "http":
                        self.assertIn(b"x-key: value\r\n", connection.recv(4096))

    def test_invalid_devices_are_rejected(self) -> None:
        for arguments, pattern in [
            ([*with_devices(a=SYSLOG), "--set", "server.audit.enabled=false"], "needs server.audit.enabled"),
            (with_devices(file=SYSLOG), "another name"),
            (with_devices(a={**SYSLOG, "type": "kafka"}), "type"),
            (with_devices(a={"type": "syslog", "options": {}}), "needs options.address"),
            (with_devices(a={"type": "http", "options": {}}), "needs options.uri"),
            (with_devices(a={"type": "socket", "options": {"address": "a:1", "tag": "a"}}), "tag does not apply"),
            (with_devices(a={"type": "socket", "options": {"address": "a:1", "log_raw": True}}), "log_raw"),
            (with_devices(a={"type": "socket", "options": {"address": "a:1", "prefix": "a"}}), "allow_audit_log_prefixing"),
        ]:
            with self.subTest(pattern), self.assertRaisesRegex(Rejected, pattern):
                render(*arguments)

    def test_restricted_egress_gets_a_reminder_but_no_new_rule(self) -> None:
        policy = ["--set", "server.networkPolicy.enabled=true,server.networkPolicy.egress[0].ports[0].port=53"]
        devices = with_devices(a=SYSLOG)

        self.assertEqual(render(*policy, *devices)["NetworkPolicy/tenure"], render(*policy)["NetworkPolicy/tenure"])
        self.assertIn("audit collectors", notes(*policy, *devices))
        self.assertNotIn("audit collectors", notes(*devices))
