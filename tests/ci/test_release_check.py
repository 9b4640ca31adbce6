"""Runs .ci/release-check in a small repository whose suites record how they were run."""

import os
import shutil
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
MAKEFILE = "dist-build release build:\n\t@echo $@ >>runs; test ! -e target/break-$@\n"
SUITES = """\
suite first | test-first | build | fails on request | dist
  echo "first $tenure ${T:-}" >>runs; test ! -e target/break-first

suite second | test-second | build | hangs on request | dist
  echo second >>runs
  if [ -e target/hang ]; then echo $$ >target/pid.new; mv target/pid.new target/pid; exec sleep 100; fi

suite preloads | test-preloads | | needs a variable or a program | release SOME_TOOL/no-such-program
  echo "preloads $tenure" >>runs

suite hours | test-hours | | takes long | none long
  echo hours >>runs; test ! -e target/break-hours

benchmark speed | bench-speed | | is no suite
  false
"""


class ReleaseCheckTest(unittest.TestCase):
    def setUp(self):
        self.root = Path(tempfile.mkdtemp()).resolve()
        self.addCleanup(shutil.rmtree, self.root)

        for directory in (".ci", "tests", "target"):
            (self.root / directory).mkdir()
        for script in ("release-check", "suite"):
            shutil.copy(ROOT / ".ci" / script, self.root / ".ci")
        (self.root / "Makefile").write_text(MAKEFILE)
        (self.root / "tests/suites.txt").write_text(SUITES)
        (self.root / ".gitignore").write_text("target\nruns\n")

        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
        for arguments in (["init", "-q"], ["add", "."], [*identity, "commit", "-qm", "Start"]):
            subprocess.run(["git", *arguments], cwd=self.root, env=self.environment(), check=True)

    def environment(self, **variables):
        return {"PATH": os.environ["PATH"], "HOME": str(self.root), "SOME_TOOL": "1", **variables}

    def check(self, *arguments, **variables):
        """Returns the exit status, each suite's row without its name, and what ran."""
        runs = self.root / "runs"
        runs.write_text("")
        command = [self.root / ".ci/release-check", *arguments]
        done = subprocess.run(command, env=self.environment(**variables), capture_output=True, text=True)

        self.output = done.stdout + done.stderr
        table = done.stdout.partition("Time\n")[2].partition("\n\n")[0]
        rows = {name: " ".join(words) for name, *words in map(str.split, table.splitlines())}
        return done.returncode, rows, runs.read_text().replace(f"{self.root}/", "").splitlines()

    def test_each_suite_gets_its_build_and_runs_in_full(self):
        status, rows, runs = self.check(T="only-this")

        self.assertEqual(status, 0, self.output)
        expected = ["dist-build", "first target/dist/tenure ", "second", "release", "preloads target/release/tenure"]
        self.assertEqual(runs, expected)
        self.assertEqual(rows["hours"], "none not run takes long; add LONG=1")

        self.assertEqual(self.check("--long")[2], ["hours"])

    def test_a_failure_fails_the_check_and_only_it_is_repeated(self):
        (self.root / "target/break-first").touch()
        status, rows, _ = self.check()

        self.assertEqual(status, 1)
        self.assertRegex(rows["first"], "^dist FAILED .*first.log$")
        self.assertRegex(rows["second"], "^dist passed")

        (self.root / "target/break-first").unlink()
        status, _, runs = self.check()
        self.assertEqual((status, runs), (0, ["dist-build", "first target/dist/tenure "]))

    def test_a_long_suite_that_has_failed_is_required(self):
        (self.root / "target/break-hours").touch()
        self.check("--long")

        status, _, runs = self.check()

        self.assertEqual((status, runs), (1, ["hours"]))

    def test_a_failed_build_fails_its_suites_without_running_them(self):
        (self.root / "target/break-dist-build").touch()
        status, rows, runs = self.check()

        self.assertEqual((status, runs), (1, ["dist-build", "release", "preloads target/release/tenure"]))
        self.assertRegex(rows["second"], "FAILED .* its build failed")

    def test_a_skipped_suite_has_not_passed(self):
        status, rows, _ = self.check(SOME_TOOL="")

        self.assertEqual(status, 1)
        self.assertEqual(rows["preloads"], "release skipped needs SOME_TOOL or no-such-program")

    def test_a_selection_does_not_prove_the_commit(self):
        self.assertEqual(self.check("second")[0], 0)
        self.assertIn("have not passed: first preloads", self.output)

        self.assertEqual(self.check("speed")[0], 2)

    def test_results_count_only_for_the_same_sources(self):
        self.check()
        (self.root / "new-file").touch()

        self.assertIn("second", self.check()[2])
        self.assertIn("-modified-", self.output)

    def test_an_interrupted_run_stops_its_suite_and_resumes(self):
        (self.root / "target/hang").touch()
        pid_file = self.root / "target/pid"
        deadline = time.monotonic() + 60

        command = [self.root / ".ci/release-check"]
        with subprocess.Popen(command, env=self.environment(), stdout=subprocess.DEVNULL) as check:
            while not pid_file.exists() and time.monotonic() < deadline:
                time.sleep(0.05)
            check.send_signal(signal.SIGTERM)

        self.assertEqual(check.returncode, 130)
        self.assertRaises(ProcessLookupError, os.kill, int(pid_file.read_text()), 0)

        (self.root / "target/hang").unlink()
        self.assertEqual(self.check()[2], ["dist-build", "second", "release", "preloads target/release/tenure"])

    def test_every_real_suite_names_its_build(self):
        shutil.copy(ROOT / "tests/suites.txt", self.root / "tests")

        self.assertEqual(self.check("--help")[0], 0, self.output)
