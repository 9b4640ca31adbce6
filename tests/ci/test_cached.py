"""Runs .ci/cached with the real Cargo, on small clones that share a temporary cache."""

import os
import shutil
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[2] / ".ci/cached"
MANIFEST = '[package]\nname = "app"\nedition = "2024"\n'
PROGRAM = 'fn main() { print!("{}", include_str!("../text")) }\n'
BUILD_AND_RUN = "cargo build --offline && target/debug/app"


class CachedTest(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.root = Path(directory.name)
        self.tree = self.root / "cache/tenure/ci/tree"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        self.environment["XDG_CACHE_HOME"] = str(self.root / "cache")
        self.environment |= {"CARGO_TERM_COLOR": "never", "CARGO_TERM_QUIET": "false"}

    def clone(self, text, files=None):
        """Returns a checkout of a program that prints `text`. All its files look old."""
        clone = Path(tempfile.mkdtemp(dir=self.root, prefix="a clone "))
        sources = {"Cargo.toml": MANIFEST, "src/main.rs": PROGRAM, "text": text, ".gitignore": "/target\nignored\n"}
        for name, content in (sources | (files or {})).items():
            (clone / name).parent.mkdir(parents=True, exist_ok=True)
            (clone / name).write_text(content)
            os.utime(clone / name, (1e9, 1e9))
        (clone / ".ci").mkdir()
        shutil.copy(SCRIPT, clone / ".ci")
        for command in ("init", "add ."):
            subprocess.run(["git", *command.split()], cwd=clone, env=self.environment, check=True, capture_output=True)
        return clone

    def start(self, clone, script, **variables):
        command = [clone / ".ci/cached", "sh", "-ec", script]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        return subprocess.Popen(command, env=self.environment | variables, text=True, **pipes)

    def run_in(self, clone, script=BUILD_AND_RUN, status=0, **variables):
        """Returns the script's standard output and error."""
        with self.start(clone, script, **variables) as process:
            output, errors = process.communicate(timeout=300)
        self.assertEqual(process.returncode, status, errors)
        return output, errors

    def expect(self, clone, text, compiles, **variables):
        output, errors = self.run_in(clone, **variables)
        self.assertEqual((output, "Compiling app" in errors), (text, compiles), errors)

    def test_each_clone_runs_its_own_sources_and_equal_ones_compile_once(self):
        first, second, equal = self.clone("one"), self.clone("two"), self.clone("one")
        self.expect(first, "one", compiles=True)
        (equal / "src/main.rs").touch()
        self.expect(equal, "one", compiles=False)
        self.expect(second, "two", compiles=True)
        self.expect(first, "one", compiles=True)

    def test_a_program_whose_source_is_gone_cannot_be_run(self):
        programs = {"src/bin/tool.rs": "fn main() {}", "examples/demo.rs": "fn main() {}"}
        script = "cargo build --offline --bins --examples; find target -maxdepth 3 -name tool -o -name demo | sort"
        expected = "target/debug/examples/demo\ntarget/debug/tool\n"
        self.assertEqual(self.run_in(self.clone("one", programs), script)[0], expected)
        output, errors = self.run_in(self.clone("one", programs), script)
        self.assertEqual((output, "Compiling" in errors), (expected, False))
        self.assertEqual(self.run_in(self.clone("one"), script)[0], "")

    def test_a_run_leaves_neither_files_nor_edits_to_the_next(self):
        clone = self.clone("one")
        self.run_in(clone, "printf bad >text; touch ignored src/extra; cargo build --offline; mkdir target/nextest")
        self.expect(clone, "one", compiles=True)
        self.assertEqual(self.run_in(clone, "find . -name ignored -o -name extra -o -name nextest")[0], "")

    def test_the_copy_follows_the_working_tree(self):
        self.run_in(self.clone("one", {"a/file": "", "b": "", "deleted": "", "script": ""}), "true")
        clone = self.clone("one", {"a": "", "b/file": "", "deleted": "", "script": "", "ignored": ""})
        (clone / "deleted").unlink()
        (clone / "script").chmod(0o755)
        (clone / "link").symlink_to("b")
        (clone / "new\nfile").touch()
        script = "test -x script; test -L link; test -f a; test -f link/file; test ! -e ignored; git ls-files -z"
        listed = set(self.run_in(clone, script)[0].split("\0")) - {"", ".ci/cached", ".gitignore", "Cargo.toml"}
        self.assertEqual(listed, {"a", "b/file", "link", "new\nfile", "script", "src/main.rs", "text"})

    def test_output_from_before_the_clock_was_set_back_is_discarded(self):
        self.expect(self.clone("one"), "one", compiles=True)
        tomorrow = time.time() + 86400
        for path in self.tree.glob("target/**/*"):
            os.utime(path, (tomorrow, tomorrow))
        self.expect(self.clone("two"), "two", compiles=True)

    def test_oversized_output_is_discarded(self):
        clone = self.clone("one")
        self.run_in(clone, "mkdir target; truncate --size 1T target/sparse")
        self.assertIn("exceeds", self.run_in(clone, "test ! -e target")[1])

    def test_output_of_other_lint_settings_is_discarded(self):
        self.run_in(self.clone("one"), "mkdir target")
        self.run_in(self.clone("one"), "test -e target")
        self.run_in(self.clone("one", {"clippy.toml": ""}), "test ! -e target")

    def test_the_callers_directories_are_not_used(self):
        clone = self.clone("one")
        index = (clone / ".git/index").read_bytes()
        (clone / "untracked").touch()
        self.expect(clone, "one", True, CARGO_TARGET_DIR=str(clone / "target"), GIT_DIR=str(clone / ".git"))
        self.assertEqual((clone / ".git/index").read_bytes(), index)

    def test_a_run_waits_for_the_background_jobs_of_the_previous_one(self):
        with self.start(self.clone("one"), "exec 7<&0; (read line <&7; cat text) &") as first:
            first.wait()
            with self.start(self.clone("two"), "cat text") as second:
                self.assertIn("waiting", second.stderr.readline())
                self.assertEqual(first.communicate("\n")[0], "one")
                self.assertEqual(second.communicate()[0], "two")

    def test_failures_reach_the_caller(self):
        clone = self.clone("one")
        self.run_in(clone, "exit 3", status=3)
        self.run_in(clone, "kill -PIPE $$", status=-signal.SIGPIPE)
