"""Checks the lock files in .ci/python-locks, and runs .ci/python-tool with stubs of Python and pip."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LOCKS = ROOT / ".ci/python-locks"

PYTHON = """#!/bin/sh
case $* in
  *python_version*) echo "$VERSION" ;;
  "-m venv "*) mkdir -p "$3/bin" && cp "$XDG_CACHE_HOME/pip" "$3/bin" ;;
esac
"""
PIP = """#!/bin/sh
echo "$*" >>"$XDG_CACHE_HOME/installations"
exit "$PIP_STATUS"
"""


def pins(path):
    """Returns the normalized name and the version, if any, of each requirement."""
    found = re.findall(r"^(\w[\w.-]*)(?:\[.*\])?(?:==(\S+))?", path.read_text(), re.MULTILINE)
    return {(re.sub(r"[_.]", "-", name.lower()), version) for name, version in found}


class LockFilesTest(unittest.TestCase):
    def test_each_lock_matches_its_input(self):
        self.assertEqual({path.stem for path in LOCKS.glob("*.in")}, {path.stem for path in LOCKS.glob("*.txt")})
        for path in LOCKS.glob("*.in"):
            with self.subTest(path.name):
                locked = pins(path.with_suffix(".txt"))
                locked |= {(name, "") for name, _ in locked}
                self.assertEqual(pins(path) - locked, set(), "run .ci/python-tool --lock")
                self.assertIn(tuple(path.stem.lower().rsplit("-", 1)), pins(path))

    def test_locks_have_only_hashed_pins_and_no_urls_or_paths(self):
        for path in LOCKS.glob("*.txt"):
            for line in path.read_text().replace("\\\n", "").splitlines()[2:]:
                self.assertRegex(line, r"^( +#[^/]*|[\w.-]+==[^/]+ --hash=sha256:\w{64})$", path.name)

    def test_callers_and_locks_correspond(self):
        pattern = r'python-tool"? [A-Za-z0-9-]+==[0-9.]+'
        calls = subprocess.check_output(
            ["grep", "-rIhoE", "--exclude-dir=node_modules", pattern, ".ci", "deploy", "tests", "Makefile"],
            cwd=ROOT,
            text=True,
        )
        named = {call.split()[1].replace("==", "-") for call in calls.splitlines()}
        self.assertEqual(named, {path.stem for path in LOCKS.glob("*.txt")})


class PythonToolTest(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.root = Path(directory.name)
        shutil.copy(ROOT / ".ci/python-tool", self.root)
        for name, script in [("python3", PYTHON), ("pip", PIP)]:
            (self.root / name).write_text(script)
            (self.root / name).chmod(0o755)
        self.lock = self.root / "python-locks/tool-1.0.txt"
        self.lock.parent.mkdir()
        self.lock.write_text("tool==1.0\nlibrary==1\n")
        self.lock.with_suffix(".in").write_text("# Requires Python 3.11\ntool==1.0\n")
        (self.root / "installations").touch()

    def run_tool(self, *arguments, version="3.11.0", pip_status=0):
        environment = {
            "PATH": f"{self.root}:{os.environ['PATH']}",
            "XDG_CACHE_HOME": self.root,
            "VERSION": version,
            "PIP_STATUS": str(pip_status),
        }
        command = [self.root / "python-tool", *(arguments or ["tool==1.0", "program"])]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    def installations(self):
        return (self.root / "installations").read_text().splitlines()

    def assert_fails(self, result, message):
        self.assertEqual((result.returncode, result.stdout), (1, ""))
        self.assertIn(message, result.stderr)

    def test_an_environment_is_installed_once_from_its_lock(self):
        for _ in range(2):
            self.assertEqual(self.run_tool().stdout, f"{self.root}/tenure/tool-1.0/bin/program\n")
        (installation,) = self.installations()
        self.assertIn(f"--require-hashes -r {self.lock.resolve()}", installation)

    def test_a_changed_lock_replaces_the_environment(self):
        self.run_tool()
        leftover = self.root / "tenure/tool-1.0/leftover"
        leftover.touch()
        self.lock.write_text("tool==1.0\nlibrary==2\n")
        self.run_tool()
        self.assertEqual((len(self.installations()), leftover.exists()), (2, False))

    def test_a_failed_installation_is_repeated(self):
        self.assert_fails(self.run_tool(pip_status=1), "failed to install")
        self.assertEqual((self.run_tool().returncode, len(self.installations())), (0, 2))

    def test_packages_without_a_lock_are_rejected(self):
        self.assert_fails(self.run_tool("tool==2.0", "program"), "tool==2.0 has no lock file")
        self.assert_fails(self.run_tool("tool==1.0", "program", "other==1"), "list further packages in")
        self.assertEqual(self.installations(), [])

    def test_an_old_python_is_reported(self):
        for version in ["3.9.2", "3.10.12"]:
            self.assert_fails(self.run_tool(version=version), f"needs Python 3.11 or later, but python3 is {version}")
        self.assertEqual(self.installations(), [])
