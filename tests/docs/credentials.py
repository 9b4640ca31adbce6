"""Finds documented commands that create a readable secret file, or a certificate that strict clients reject.

This reads the text, so it also covers the commands that no test can run.
"""

import re
from collections.abc import Iterator

CODE_BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
CONTINUATION = re.compile(r"\\\n|(?<=\|)\n")
REDIRECT = re.compile(r"\s>>? ?(?!/dev/null)[\w$\"~./]")
# OpenSSL and ssh-keygen restrict the private keys that they write themselves.
SECRET_OUTPUT = re.compile(
    r"""operator\ (init|rekey|generate-root|raft\ join-token)
    | tenure\ (token\ (create|lookup)|login|kv\ get)
    | /secret-id | /creds/ | /exported | \.barcode | >\ ?secrets/
    | /issue/.*pem_bundle | -format=json\ \S+/issue/""",
    re.VERBOSE,
)


def find_problems(page: str) -> Iterator[str]:
    """Yields the fix and the text of each faulty command in a Markdown page."""
    for block in CODE_BLOCK.findall(page):
        for command in CONTINUATION.sub(" ", block).splitlines():
            writes_secret = SECRET_OUTPUT.search(command) and REDIRECT.search(command)
            if (writes_secret or "openssl rand -out" in command) and "umask 077" not in command:
                yield f"set `umask 077` for: {command}"

            if " -dev" in command and REDIRECT.search(command) and "install -m 600" not in block:
                yield f"create the log, which gets the root token, with `install -m 600` before: {command}"

            if "openssl req -x509" in command and " -CA " not in command and "keyCertSign" not in command:
                yield f"add a keyUsage with keyCertSign to: {command}"

            # Only OpenSSL 3 and later add it by default.
            if "openssl x509 -req" in command and "authorityKeyIdentifier" not in block:
                yield f"add an authorityKeyIdentifier to: {command}"
