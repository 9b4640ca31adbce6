"""Signs a file with cosign and a transit key. Usage: check.py SERVER_BINARY COSIGN_BINARY"""

from program import Program, run_checks

KEY = "hashivault://release"
# These options keep cosign from contacting Sigstore's transparency log and TUF repository.
SIGN = ["sign-blob", "--use-signing-config=false", "--tlog-upload=false", "--new-bundle-format=false"]
VERIFY = ["verify-blob", "--insecure-ignore-tlog", "--offline", "--new-bundle-format=false"]


def only_the_signed_content_verifies(cosign: Program) -> None:
    cosign.server.call("POST", "sys/mounts/transit", {"type": "transit"})
    cosign.log_in(
        {
            "transit/keys/release": ["create", "read", "update"],
            "transit/sign/release/*": ["update"],
            "transit/verify/release/*": ["update"],
        }
    )
    (cosign.home / "signed").write_text("a release")
    (cosign.home / "changed").write_text("another release")

    cosign.output("generate-key-pair", "--kms", KEY)
    cosign.output(*SIGN, "--key", KEY, "--output-signature=signature", "signed")

    # The server verifies with the first key, and cosign itself with the second.
    for key, error in ((KEY, "failed vault verification"), ("cosign.pub", "invalid signature")):
        verify = [*VERIFY, "--key", key, "--signature=signature"]
        cosign.output(*verify, "signed")
        cosign.expect_error(error, *verify, "changed")


if __name__ == "__main__":
    run_checks(only_the_signed_content_verifies)
