"""Extracts the commands and configuration files of the guide, so that the tests never use a copy."""

import re

from excerpts import read_section
from launcher import check

PAGE = "operations/tpm-and-hsm.md"
TPM_SECTION = "encrypt-the-key-with-a-tpm"
HSM_SECTION = "encrypt-the-key-with-an-hsm"

# References to commands, in the syntax of tests/docs/excerpts.py.
CREATE_KEY = f"@{PAGE}#create-the-key"
ENCRYPT_WITH_TPM = f"@{PAGE}#{TPM_SECTION}"
ENCRYPT_WITH_HSM = f"@{PAGE}#{HSM_SECTION}"
RECOVER_KEY = f"@{PAGE}#recover-from-the-offline-copy"
INITIALIZE = "@operations/seals.md#set-up-auto-unseal operator init"
RESTORE = "@operations/backup-and-restore.md#restore-into-a-new-cluster -force"


def file_block(anchor: str, text: str) -> str:
    """Returns the only `ini` or `hcl` block of a section that contains `text`."""
    blocks: list[str] = re.findall(r"^```(?:ini|hcl)\n(.*?)^```", read_section(PAGE, anchor), re.MULTILINE | re.DOTALL)
    matches = [block for block in blocks if text in block]

    check(len(matches) == 1, f"{PAGE}#{anchor} has {len(matches)} blocks with {text!r}")
    return matches[0]


def setting(unit: str, name: str) -> str:
    """Returns the value of a setting that occurs once in a unit or an environment file."""
    values: list[str] = re.findall(rf"^{name}=(.*)$", unit.replace("\\\n", " "), re.MULTILINE)

    check(len(values) == 1, f"{name} is set {len(values)} times in:\n{unit}")
    return values[0]


SEAL_STANZA = file_block("start-the-nodes", 'seal "static"')
TPM_DROP_IN = file_block(TPM_SECTION, "LoadCredentialEncrypted=")
HSM_DROP_IN = file_block(HSM_SECTION, "LoadCredential=")
HSM_UNIT = file_block(HSM_SECTION, "ExecStart=")
HSM_VARIABLES = file_block(HSM_SECTION, "PIN=")
