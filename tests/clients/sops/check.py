"""Encrypts a file with sops and a transit key. Usage: check.py SERVER_BINARY SOPS_BINARY"""

from launcher import check
from program import Program, run_checks

PLAINTEXT = "password: canary\n"


def a_file_survives_a_key_rotation(sops: Program) -> None:
    server = sops.server
    server.call("POST", "sys/mounts/transit", {"type": "transit"})
    server.call("POST", "transit/keys/app", {})
    sops.log_in({"transit/encrypt/app": ["update"], "transit/decrypt/app": ["update"]})

    file = sops.home / "app.yaml"
    file.write_text(PLAINTEXT)
    sops.output("encrypt", "--in-place", "--hc-vault-transit", f"{server.address}/v1/transit/keys/app", file.name)
    encrypted = file.read_text()
    check("vault:v1:" in encrypted and "canary" not in encrypted, encrypted)

    server.call("POST", "transit/keys/app/rotate", {})
    check(sops.output("decrypt", file.name) == PLAINTEXT, "key version 1 returned other plaintext")

    sops.output("rotate", "--in-place", file.name)
    server.call("POST", "transit/keys/app/config", {"min_decryption_version": 2})
    check(sops.output("decrypt", file.name) == PLAINTEXT, "key version 2 returned other plaintext")

    sops.write_policy({"transit/encrypt/app": ["update"]})
    sops.expect_error("403", "decrypt", file.name)


if __name__ == "__main__":
    run_checks(a_file_survives_a_key_rotation)
