"""The guide's TPM setup and its disaster recovery, with one software TPM for each node."""

import shutil
import unittest

import guide
from fixture import Site, TpmMachine
from launcher import CheckFailed

WRONG_KEY = "is not the one that encrypted it"


def encrypt_another_key(machine):
    """Replaces one machine's credential with a new key under the same ID."""
    encrypt = "systemd-creds encrypt --with-key=tpm2 --tpm2-pcrs=7 --name=key-1 - /etc/tenure/key-1.cred"
    machine.site.shell(f"openssl rand -hex 32 | ssh {machine.name} {encrypt}")


class Tpm(unittest.TestCase):
    def setUp(self):
        self.site = Site(self, TpmMachine)
        self.site.shell(guide.CREATE_KEY, guide.ENCRYPT_WITH_TPM)

    def start_cluster(self):
        self.site.initialize()
        self.site.write_secret("first")

    def test_nodes_unseal_after_a_failover_and_after_a_power_loss(self):
        self.start_cluster()

        leader = self.site.active()
        leader.power_off()
        self.site.write_secret("second")

        leader.power_on()
        leader.start_service()
        leader.wait_for_secret("second")

        for machine in self.site.machines:
            machine.power_off()

        for machine in self.site.machines:
            machine.power_on()
            machine.start_service()

        for machine in self.site.machines:
            machine.wait_for_secret("second")

    def test_the_plaintext_key_is_only_in_the_credentials_directories(self):
        self.start_cluster()
        for machine in self.site.machines:
            machine.stop()

        self.assertEqual(self.site.files_with_key(), {machine.credentials / "key-1" for machine in self.site.machines})

    def test_another_tpm_cannot_decrypt_the_key(self):
        owner, other, _ = self.site.machines
        other.start_service()

        shutil.copy(owner.path("/etc/tenure/key-1.cred"), other.path("/etc/tenure"))
        with self.assertRaisesRegex(CheckFailed, "Failed to load HMAC key in TPM"):
            other.start_service()

    def test_a_changed_pcr_blocks_a_node_until_the_key_is_encrypted_again(self):
        self.start_cluster()

        machine = self.site.standby()
        machine.power_off()
        machine.power_on(secure_boot_policy="updated")
        with self.assertRaisesRegex(CheckFailed, "policy digest does not match"):
            machine.start_service()

        self.site.shell(guide.RECOVER_KEY, guide.ENCRYPT_WITH_TPM)
        machine.start_service()
        machine.wait_for_secret("first")

    def test_a_node_with_its_own_key_cannot_join(self):
        *members, outsider = self.site.machines
        self.site.initialize(members)
        self.site.write_secret("first")

        encrypt_another_key(outsider)
        outsider.start_service()
        outsider.wait_for_log(WRONG_KEY)
        self.assertTrue(outsider.is_sealed())
        self.assertNotIn(outsider.name, self.site.members())

        self.site.shell(guide.RECOVER_KEY, guide.ENCRYPT_WITH_TPM)
        outsider.start_service()
        outsider.wait_for_secret("first")

    def test_a_node_whose_key_was_overwritten_stays_sealed(self):
        self.start_cluster()

        machine = self.site.standby()
        encrypt_another_key(machine)
        machine.start_service()

        machine.wait_for_log(WRONG_KEY)
        self.assertTrue(machine.is_sealed())

    def test_new_machines_restore_a_snapshot_with_the_offline_copy(self):
        self.start_cluster()
        self.site.shell("tenure operator raft snapshot save tenure.snap")
        for machine in self.site.machines:
            machine.power_off()

        new_site = Site(self, TpmMachine)
        for name in "offline.key", "key-1.backup", "tenure.snap":
            shutil.copy(self.site.directory / name, new_site.directory)

        new_site.shell(guide.RECOVER_KEY, guide.ENCRYPT_WITH_TPM)
        new_site.initialize()
        new_site.shell(guide.RESTORE)

        new_site.log_in(self.site.machines[0].token)
        for machine in new_site.machines:
            machine.wait_for_secret("first")

        restarted = new_site.active()
        restarted.start_service()
        restarted.wait_for_secret("first")

    def test_the_offline_copy_verifies_a_snapshot_without_a_tpm(self):
        self.start_cluster()
        self.site.shell("tenure operator raft snapshot save tenure.snap")
        for machine in self.site.machines:
            machine.power_off()

        config = 'seal "static" {\n current_key_id = "key-1"\n current_key = "env://key"\n}\n'
        (self.site.directory / "seal.hcl").write_text(config)
        verify = "tenure operator raft snapshot verify -config=seal.hcl tenure.snap"
        self.site.shell(guide.RECOVER_KEY, f"key=$key {verify}")

        with self.assertRaisesRegex(CheckFailed, WRONG_KEY):
            self.site.shell(f"key=$(openssl rand -hex 32) {verify}")
