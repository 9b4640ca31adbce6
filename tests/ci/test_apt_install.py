"""Runs .ci/apt-install with stubs of apt, dpkg and the service commands. It installs nothing."""

import os
import shutil
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path

APT_INSTALL = Path(__file__).resolve().parents[2] / ".ci/apt-install"
SERVICE_COMMANDS = ["deb-systemd-helper", "deb-systemd-invoke", "invoke-rc.d", "service", "systemctl", "update-rc.d"]

# As the real one does, this runs maintainer scripts with DPkg::Path as their PATH.
APT_GET = """
[ "$1" = install ] || exit 0
echo "apt-get is installing"
for argument; do
  case $argument in DPkg::Path=*) PATH=${argument#*=} ;; esac
done
exec sh -e "$DPKG_ROOT/postinst"
"""

# An abridged copy of the commands that debhelper generates.
POSTINST = """
export DPKG_MAINTSCRIPT_PACKAGE=ldap
deb-systemd-helper enable ldap.service
deb-systemd-helper enable ldap.socket ldap-backup.timer
update-rc.d ldap defaults
invoke-rc.d --skip-systemd-native ldap start
deb-systemd-invoke restart ldap.service
"""
DISABLED = [
    "deb-systemd-helper update-state ldap.service",
    "deb-systemd-helper update-state ldap.socket ldap-backup.timer",
    "update-rc.d ldap defaults-disabled",
]
UNCHANGED = [
    "deb-systemd-helper enable ldap.service",
    "deb-systemd-helper enable ldap.socket ldap-backup.timer",
    "update-rc.d ldap defaults",
]


class AptInstallTest(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.root = Path(directory.name)
        for name in ["bin", "tmp", "etc/rc2.d", "var/lib/dpkg/updates"]:
            (self.root / name).mkdir(parents=True)
        # No real service command is reachable, even without the guard.
        for name in "awk bash cat chmod dirname env grep ln mktemp paste realpath rm sed sh sort test tr".split():
            (self.root / "bin" / name).symlink_to(shutil.which(name))
        self.stub("id", "echo 0")
        self.stub("apt-get", APT_GET)
        self.stub("apt-config", """echo "dpkg_path='$DPKG_ROOT/bin'" """)
        self.stub("dpkg-query", 'cat "$DPKG_ROOT/status"')
        for name in SERVICE_COMMANDS:
            self.stub(name, f'echo "{name} $*" >>"$DPKG_ROOT/calls"')

    def stub(self, name, script):
        path = self.root / "bin" / name
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)

    def install(self, postinst=POSTINST, status="", exit_status=0):
        """Returns the service commands that were executed, and stores the messages in `self.output`."""
        (self.root / "postinst").write_text(postinst)
        (self.root / "status").write_text(f"ldap-utils installed \n{status}\n")
        (self.root / "calls").write_text("")
        environment = {"PATH": self.root / "bin", "DPKG_ROOT": self.root, "TMPDIR": self.root / "tmp"}
        result = subprocess.run(
            [APT_INSTALL, "directory", "jq"],
            env=environment,
            capture_output=True,
            text=True,
            check=False,
            # A shell cannot trap a signal that its parent ignores, as background jobs do with SIGINT.
            preexec_fn=lambda: [signal.signal(number, signal.SIG_DFL) for number in (signal.SIGINT, signal.SIGHUP)],
        )
        self.output = result.stderr
        self.assertEqual((result.returncode, result.stdout), (exit_status, ""), self.output)
        return (self.root / "calls").read_text().splitlines()

    def test_packages_are_named_before_the_installation(self):
        self.install()
        self.assertLess(self.output.index("directory jq"), self.output.index("apt-get is installing"))

    def test_services_of_a_new_dependency_are_disabled_and_reported(self):
        self.assertEqual(self.install(), DISABLED)
        self.assertIn("disabled: ldap, ldap-backup.timer, ldap.socket\n", self.output)
        self.assertIn("systemctl enable --now NAME", self.output)
        self.assertEqual(os.listdir(self.root / "tmp"), [])

    def test_services_of_an_existing_package_are_neither_disabled_nor_restarted(self):
        for status in ["installed ", "config-files 1.0", "triggers-pending 1.0", "unpacked 1.0", "half-configured 1.0"]:
            with self.subTest(status):
                self.assertEqual(self.install(POSTINST + "invoke-rc.d ldap stop", f"ldap {status}"), UNCHANGED)
                self.assertNotIn("disabled", self.output)

    def test_a_package_that_was_never_configured_is_new(self):
        for status in ["not-installed ", "half-installed ", "unpacked ", "half-configured "]:
            with self.subTest(status):
                self.assertEqual(self.install(status=f"ldap {status}"), DISABLED)

    def test_handwritten_maintainer_scripts_cannot_enable_or_start_a_service(self):
        postinst = """
            export DPKG_MAINTSCRIPT_PACKAGE=ldap
            [ "$SYSTEMD_OFFLINE" = 1 ]
            systemctl enable --now ldap
            systemctl preset ldap.service
            update-rc.d ldap enable 2
            service ldap start
            service ldap status
            systemctl daemon-reload
        """
        self.assertEqual(self.install(postinst), ["service ldap status", "systemctl daemon-reload"])
        self.assertIn("disabled: ldap\n", self.output)

    def test_a_missing_systemctl_stays_missing(self):
        (self.root / "bin/systemctl").unlink()
        self.assertEqual(self.install(POSTINST + "! command -v systemctl"), DISABLED)

    def test_other_new_boot_links_are_reported(self):
        (self.root / "etc/rc2.d/S01old").symlink_to("../init.d/old")
        self.install('ln -s ../init.d/new "$DPKG_ROOT/etc/rc2.d/S01new"')
        self.assertIn("S01new", self.output)
        self.assertNotIn("S01old", self.output)

    def test_a_failed_installation_enables_nothing(self):
        self.assertEqual(self.install(POSTINST + "exit 100", exit_status=100), DISABLED)
        self.assertIn("disabled: ldap", self.output)
        self.assertIn("did not finish", self.output)

    def test_the_guard_outlives_an_interrupted_script(self):
        for name, exit_status in [("HUP", 129), ("INT", 130), ("TERM", 143), ("KILL", -9)]:
            with self.subTest(name):
                self.assertEqual(self.install(f"kill -{name} $PPID" + POSTINST, exit_status=exit_status), DISABLED)

    def test_an_interrupted_dpkg_is_resumed_with_the_guard(self):
        (self.root / "var/lib/dpkg/updates/0001").touch()
        self.stub("dpkg", POSTINST)
        self.assertEqual(self.install(postinst="", status="ldap unpacked "), DISABLED)

    def test_the_guard_works_through_sudo(self):
        self.stub("id", "echo 1000")
        self.stub("sudo", 'exec env -i PATH="$DPKG_ROOT/bin" DPKG_ROOT="$DPKG_ROOT" SUDO_USER=user "$@"')
        self.assertEqual(self.install('[ "$SUDO_USER $SYSTEMD_OFFLINE" = "user 1" ]' + POSTINST), DISABLED)

    def test_without_sudo_the_error_has_the_command_for_root(self):
        self.stub("id", "echo 1000")
        self.assertEqual(self.install(exit_status=1), [])
        self.assertIn("apt-install directory jq' as root", self.output)
