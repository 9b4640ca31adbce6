"""Runs .ci/tests with the real nextest, on a small crate whose tests fail on request."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# A test's variable has a letter for each of its runs: pass, inconclusive or violation.
SOURCE = r"""
use std::{env::var, fs, io::Write};

fn run(name: &str) {
    let append = |path: &str, line: String| {
        let mut file = fs::OpenOptions::new().create(true).append(true).open(path).unwrap();
        file.write_all((line + "\n").as_bytes()).unwrap();
    };
    let log = format!("{name}.runs");
    let earlier = fs::read_to_string(&log).unwrap_or_default().lines().count();
    append(&log, var("TENURE_FAULT_SEED").unwrap_or("new".into()));
    let result = var(name).unwrap_or_default().chars().nth(earlier).unwrap_or('p');
    if let ('i', Ok(path)) = (result, var("TENURE_TEST_INCONCLUSIVE")) {
        append(&path, format!(r#"{{"binary":"sample","name":"{name}","seed":7,"directory":"/kept","reason":"slow"}}"#));
    }
    assert_eq!(result, 'p');
}
""" + "".join(f'#[test] fn {name}() {{ run("{name}") }}\n' for name in "abcd")


class RerunTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.root = Path(tempfile.mkdtemp())
        cls.addClassCleanup(shutil.rmtree, cls.root)
        for name, text in {
            "Cargo.toml": '[package]\nname = "sample"\nedition = "2024"\n',
            "src/lib.rs": SOURCE,
            ".config/nextest.toml": "[profile.shared]\nfail-fast = false\n",
            ".ci/cargo": "#!/bin/sh\n",
            ".ci/nextest": '#!/bin/sh\nexec cargo nextest run --offline "$@"\n',
            ".ci/tests": (ROOT / ".ci/tests").read_text(),
        }.items():
            path = cls.root / name
            path.parent.mkdir(exist_ok=True)
            path.write_text(text)
            path.chmod(0o755)
        (cls.root / "target/debug").mkdir(parents=True)
        (cls.root / "target/debug/timed").symlink_to(os.environ["TENURE_TEST_TIMED"])

    def run_tests(self, *arguments, **results):
        """Returns whether the run passed, and the seed of each run of test `a`."""
        for log in self.root.glob("*.runs"):
            log.unlink()
        inherited = ("PATH", "HOME", "CARGO_HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN")
        environment = {name: os.environ[name] for name in inherited if name in os.environ} | results
        run = subprocess.run([self.root / ".ci/tests", *arguments], env=environment, capture_output=True, text=True, check=False)
        self.report = run.stdout
        return run.returncode == 0, (self.root / "a.runs").read_text().split()

    def test_an_inconclusive_test_must_pass_three_times_with_its_seed(self):
        self.assertEqual(self.run_tests(a="i"), (True, ["new", "7", "7", "7"]))
        self.assertRegex(self.report, r"inconclusive tests: 1\n  a: passed 3 times alone\n    slow\n.*/kept")
        self.assertEqual(self.run_tests(a="ippv"), (False, ["new", "7", "7", "7"]))
        self.assertEqual(self.run_tests(a="ii"), (False, ["new", "7"]))

    def test_a_violation_fails_the_run(self):
        self.assertEqual(self.run_tests(), (True, ["new"]))
        self.assertEqual(self.run_tests(a="v"), (False, ["new"]))
        self.assertEqual(self.run_tests(a="i", b="v"), (False, ["new"]))

    def test_four_inconclusive_tests_fail_the_run(self):
        self.assertEqual(self.run_tests(a="i", b="i", c="i", d="i"), (False, ["new"]))

    def test_a_test_that_did_not_start_fails_the_run(self):
        self.assertEqual(self.run_tests("--fail-fast", "--test-threads=1", a="i"), (False, ["new"]))
