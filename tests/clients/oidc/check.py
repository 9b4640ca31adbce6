"""Logs in through the provider in provider.mjs. browser.mjs stands in for `xdg-open`.

Usage: check.py BINARY DIRECTORY, where DIRECTORY has those two files and their npm packages.
"""

import base64
import contextlib
import json
import os
import re
import ssl
import subprocess
import sys
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from launcher import ROOT_TOKEN, DevServer, dev_server
from second_factor import code, on_terminal

GUIDE = Path(__file__).resolve().parents[3] / "docs/auth/oidc.md"
CLIENT_SECRET = "a secret: with+symbols&%"
TIMEOUT_SECONDS = 180
CERTIFICATES = """
new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1"
$new -subj /CN=ca -addext keyUsage=critical,keyCertSign,cRLSign -keyout ca.key -out ca.pem
$new -subj /CN=provider -keyout tls.key -out tls.pem -CA ca.pem -CAkey ca.key \
  -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
"""
LAUNCHER = '#!/bin/sh\nnode browser.mjs "$1" >page.new 2>&1\nmv page.new page.html\n'


def shell(script: str, user: str = "ann") -> subprocess.CompletedProcess[str]:
    """Runs commands. `user` is who logs in at the provider."""
    command, environment = ["bash", "-euo", "pipefail", "-c", script], os.environ | {"LOGIN_USER": user}
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)


def succeed(script: str) -> str:
    result = shell(script)
    assert result.returncode == 0, f"{script}\n{result.stdout}{result.stderr}"
    return result.stdout


def final_page() -> str:
    """Waits for the browser that the CLI opened, and returns the last page that it showed."""
    page, deadline = Path("page.html"), time.monotonic() + TIMEOUT_SECONDS
    while not page.exists():
        assert time.monotonic() < deadline, "the browser did not finish"
        time.sleep(0.05)
    text = page.read_text()
    page.unlink()
    return text


@contextlib.contextmanager
def provider(port: int) -> Iterator[str]:
    """Runs the provider, and yields its issuer URL."""
    command = ["node", "--no-warnings", "provider.mjs", str(port)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            assert process.stdout is not None
            yield next(line.split()[1] for line in process.stdout if line.startswith("issuer "))
        finally:
            process.terminate()


def run_guide(issuer: str) -> None:
    """Runs the guide's commands for a generic provider. They end with a login and a read that its group allows."""
    generic, _ = GUIDE.read_text().split("\n## Groups from Entra ID and Google Workspace\n")
    script = "\n".join(re.findall(r"^```(?:sh|bash)\n(.*?)^```", generic, re.MULTILINE | re.DOTALL))
    for documented, local in {
        "https://sso.example.com": f"{issuer} oidc_discovery_ca_pem=@ca.pem",
        "tenure login -method=oidc": "unset TENURE_TOKEN; tenure login -method=oidc port=0",
    }.items():
        assert script.count(documented) == 1, f"the guide must contain {documented} once"
        script = script.replace(documented, local)
    Path("client-secret").write_text(CLIENT_SECRET + "\n")
    output = succeed(script)
    assert "You are logged in" in final_page()
    assert output.endswith("s3cr3t"), output


def configure(server: DevServer, issuer: str, **settings: str) -> None:
    config = {
        "oidc_discovery_url": issuer,
        "oidc_discovery_ca_pem": Path("ca.pem").read_text(),
        "oidc_client_id": "tenure",
        "oidc_client_secret": CLIENT_SECRET,
        "default_role": "people",
    }
    server.call("POST", "auth/sso/config", config | settings)


def log_in(flags: str = "") -> Any:
    """Logs in as ann with the CLI, and returns the response."""
    response = json.loads(succeed(f"tenure login -no-store -format=json {flags} -method=oidc -path=sso port=0"))
    assert "You are logged in" in final_page()
    return response


def check_login() -> None:
    assert log_in()["auth"]["metadata"] == {"role": "people", "email": "ann@example.com"}


def check_refusal(user: str, expected: str) -> None:
    result = shell("tenure login -no-store -method=oidc -path=sso port=0", user)
    assert result.returncode != 0 and expected in result.stderr, result
    page = final_page()
    assert expected in page and "<user>" not in page, page


def check_form_post_to_server(server: DevServer) -> None:
    """The browser posts to the server, and the client then collects its token, once."""
    request = {"redirect_uri": f"{server.address}/v1/auth/sso/oidc/callback", "client_nonce": "mine"}
    url = server.call("POST", "auth/sso/oidc/auth_url", request)["data"]["auth_url"]
    assert "confirmed your identity" in succeed(f"node browser.mjs '{url}'")
    state = urllib.parse.parse_qs(url)["state"][0]
    collect = f"tenure read -format=json auth/sso/oidc/callback state={state} code=no_code client_nonce=mine"
    assert json.loads(succeed(collect))["auth"]["metadata"]["email"] == "ann@example.com"
    assert "Expired or missing OAuth state" in shell(collect).stderr


def check_device_login(server: DevServer) -> None:
    role = {"callback_mode": "device", "poll_interval": 1, "oidc_scopes": "email", "user_claim": "email", "max_age": "1h"}
    server.call("POST", "auth/sso/role/remote", role)
    command = "tenure login -no-store -format=json -method=oidc -path=sso role=remote callbackmode=device".split()
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert process.stderr is not None
            url = next(line.strip() for line in process.stderr if "https://" in line)
            # The script plays the user even if Chromium is selected, which knows only the login page.
            assert "Success" in succeed(f"TENURE_TEST_BROWSER= node browser.mjs '{url}'")
            output, errors = process.communicate(timeout=TIMEOUT_SECONDS)
        finally:
            process.kill()
    assert output and json.loads(output)["auth"]["metadata"] == {"role": "remote"}, errors


def check_second_factor(server: DevServer) -> None:
    """The code is typed after the browser's part of the login, or passed with -mfa."""
    entity = log_in()["auth"]["entity_id"]
    method = server.call("POST", "identity/mfa/method/totp", {"issuer": "Example"})["data"]["method_id"]
    url = succeed(f"tenure mfa enroll -entity={entity} -field=url {method}")
    enforcement = "identity/mfa/login-enforcement/sso"
    server.call("POST", enforcement, {"mfa_method_ids": [method], "auth_method_types": ["oidc"]})

    command = "env LOGIN_USER=ann tenure login -no-store -method=oidc -path=sso port=0"
    status, screen = on_terminal(command, ("MFA code for", code(url)))
    assert status == 0 and "ann@example.com" in screen, screen
    assert "Return to your terminal" in final_page()

    assert log_in(f"-mfa={method}:{code(url, 1)}")["auth"]["entity_id"] == entity
    server.call("DELETE", enforcement)


def check_machine_login(issuer: str) -> None:
    """Logs in with a JWT access token from the client credentials grant."""
    credentials = base64.b64encode(f"tenure:{urllib.parse.quote(CLIENT_SECRET)}".encode()).decode()
    form = b"grant_type=client_credentials&resource=urn:tenure"
    request = urllib.request.Request(f"{issuer}/token", form, {"Authorization": f"Basic {credentials}"})
    with urllib.request.urlopen(request, context=ssl.create_default_context(cafile="ca.pem")) as response:
        Path("token.jwt").write_text(json.load(response)["access_token"])
    output = succeed("tenure login -no-store -format=json -method=jwt -path=sso role=machines jwt=@token.jwt")
    assert json.loads(output)["auth"]["metadata"] == {"role": "machines"}


def create_roles(server: DevServer) -> None:
    server.call("POST", "sys/auth/sso", {"type": "oidc"})
    people = {
        "allowed_redirect_uris": ["http://localhost/oidc/callback", "http://127.0.0.1/v1/auth/sso/oidc/callback"],
        "oidc_scopes": ["email", "groups"],
        "user_claim": "sub",
        "bound_claims": {"groups": "engineering"},
        "claim_mappings": {"email": "email"},
        "max_age": "1h",
    }
    server.call("POST", "auth/sso/role/people", people)
    machines = {"role_type": "jwt", "user_claim": "client_id", "bound_audiences": "urn:tenure"}
    server.call("POST", "auth/sso/role/machines", machines)


def main() -> None:
    binary, directory = sys.argv[1], Path(sys.argv[2])
    os.chdir(directory)
    succeed(CERTIFICATES)
    Path("tenure").symlink_to(binary)
    Path("xdg-open").write_text(LAUNCHER)
    Path("xdg-open").chmod(0o755)
    with dev_server(binary, directory) as server:
        os.environ.update(
            HOME=str(directory),
            PATH=f"{directory}:{os.environ['PATH']}",
            NODE_EXTRA_CA_CERTS=str(directory / "ca.pem"),
            TENURE_ADDR=server.address,
            TENURE_TOKEN=ROOT_TOKEN,
        )
        create_roles(server)
        with provider(0) as issuer:
            run_guide(issuer)
            print("ok: the guide", flush=True)
            configure(server, issuer, oidc_client_secret="wrong")
            check_refusal("ann", "invalid_client")
            configure(server, issuer, oidc_response_mode="form_post")
            check_login()
            check_form_post_to_server(server)
            implicit = {"oidc_client_id": "implicit", "oidc_response_types": "id_token"}
            configure(server, issuer, oidc_response_mode="form_post", **implicit)
            check_login()
            print("ok: form_post, with a code and with an ID token", flush=True)
            configure(server, issuer, oidc_client_id="signed")
            check_login()
            print("ok: a signed UserInfo response", flush=True)
            configure(server, issuer)
            check_refusal("bob", "does not match")
            check_refusal("nobody", "access_denied")
            assert log_in("-wrap-ttl=1m")["wrap_info"]["creation_path"] == "auth/sso/oidc/callback"
            check_machine_login(issuer)
            print("ok: refusals, wrapping and a JWT login", flush=True)
            check_second_factor(server)
            print("ok: a second factor", flush=True)
            check_device_login(server)
            print("ok: the device flow", flush=True)
        with provider(int(issuer.rpartition(":")[2])):
            check_login()
            check_machine_login(issuer)
            print("ok: key rotation")
    log = (directory / "server.log").read_text()
    assert "eyJ" not in log and "with+symbols" not in log, log


if __name__ == "__main__":
    main()
