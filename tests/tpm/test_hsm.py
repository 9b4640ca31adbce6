"""The guide's HSM setup and its disaster recovery, with a SoftHSM token that all nodes share."""

import unittest

import guide
from fixture import hsm_site
from launcher import CheckFailed
from nodes import wait_for

PKCS11_TOOL = 'pkcs11-tool --module "$MODULE" --token-label tenure --login --pin env:PIN'


class Hsm(unittest.TestCase):
    def setUp(self):
        self.site = hsm_site(self)
        self.site.shell(guide.CREATE_KEY, guide.ENCRYPT_WITH_HSM)

    def test_the_private_key_is_not_extractable(self):
        listing = self.site.shell(f"{PKCS11_TOOL} --list-objects --type privkey")

        self.assertEqual(listing.count("Private Key Object"), 1)
        self.assertIn("always sensitive, never extractable", listing)

    def test_nodes_unseal_after_a_failover_and_store_no_plaintext_key(self):
        self.site.initialize()
        self.site.write_secret("first")

        leader = self.site.active()
        leader.power_off()
        self.site.write_secret("second")

        leader.start_service()
        leader.wait_for_secret("second")

        for machine in self.site.machines:
            machine.stop()

        in_memory = {path for machine in self.site.machines for path in machine.path("/run").rglob("key-1")}
        self.assertEqual(self.site.files_with_key(), in_memory)

    def test_a_deleted_key_pair_blocks_only_restarts_and_can_be_replaced(self):
        self.site.initialize()
        self.site.write_secret("first")
        for kind in "privkey", "pubkey":
            self.site.shell(f"{PKCS11_TOOL} --delete-object --type {kind} --id 01")

        # The guide warns that a running service does not need the HSM to unseal again.
        machine = self.site.active()
        unseals = machine.log.read_text().count("this node is unsealed")
        machine.call("PUT", "sys/seal")
        wait_for("another unseal", lambda: machine.log.read_text().count("this node is unsealed") > unseals)
        machine.wait_for_secret("first")

        with self.assertRaisesRegex(CheckFailed, "key not found"):
            machine.start_service()

        self.site.shell(guide.RECOVER_KEY, guide.ENCRYPT_WITH_HSM)
        machine.start_service()
        machine.wait_for_secret("first")
