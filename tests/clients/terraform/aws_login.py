"""Logs in with the provider's `auth_login_aws` in two regions, and with a URL that boto3 presigns.

The server's `sts_endpoint` is a mock that verifies signatures, and stands in for every regional STS host.
"""

import base64
import contextlib
import json
import re
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urlsplit

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from check import Tofu, report
from launcher import DevServer, dev_server

KEY_ID, SECRET_KEY, SESSION_TOKEN = "ASIAEXAMPLE", "secret-key", "session+token/="
ARN = "arn:aws:sts::123456789012:assumed-role/deploy/ci"
SERVER_ID = "tenure.test"
HOME_REGION, OTHER_REGION = "us-east-1", "eu-west-1"
CONFIG = "auth/aws/config/client"


class Sts(BaseHTTPRequestHandler):
    """Serves GetCallerIdentity for the region in the Host header."""

    verified_regions: list[str] = []

    def do_POST(self) -> None:
        host = self.headers["Host"]
        region = HOME_REGION if host == "sts.amazonaws.com" else host.split(".")[1]

        if self.is_signed_for(region):
            self.verified_regions.append(region)
            self.respond(200, f"<Result><Arn>{ARN}</Arn><UserId>AROADEPLOY:ci</UserId></Result>")
        else:
            self.respond(403, "<Error><Code>SignatureDoesNotMatch</Code></Error>")

    def do_GET(self) -> None:
        self.do_POST()

    def is_signed_for(self, region: str) -> bool:
        query = dict(parse_qsl(urlsplit(self.path).query))
        if query:
            signature, names, date = query.pop("X-Amz-Signature"), query["X-Amz-SignedHeaders"], query["X-Amz-Date"]
        else:
            parts = dict(re.findall(r"(\w+)=([^,]+)", self.headers["Authorization"]))
            signature, names, date = parts["Signature"], parts["SignedHeaders"], self.headers["X-Amz-Date"]

        url = f"https://{self.headers['Host']}/?{urlencode(query)}"
        headers = {name: self.headers[name] for name in names.split(";")}
        request = AWSRequest(self.command, url, headers, self.rfile.read(int(self.headers.get("Content-Length", 0))))
        request.context["timestamp"] = date

        signer = SigV4Auth(Credentials(KEY_ID, SECRET_KEY), "sts", region)
        expected = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        return bool(signature == expected)

    def respond(self, status: int, body: str) -> None:
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(body.encode())


def provider_login(tofu: Tofu, region: str, *expected: str, secret_key: str = SECRET_KEY) -> list[str]:
    """Returns a problem unless the plan, or else its error, contains each of `expected`."""
    tofu.environment |= {"AWS_REGION": region, "AWS_SECRET_ACCESS_KEY": secret_key}
    try:
        output = tofu.run("plan")
    except SystemExit as failure:
        output = str(failure)

    return [] if all(text in output for text in expected) else [f"{region}: expected {expected} in:\n{output}"]


def logins_in_both_regions(tofu: Tofu) -> list[str]:
    Sts.verified_regions.clear()
    problems = provider_login(tofu, HOME_REGION, ARN) + provider_login(tofu, OTHER_REGION, ARN)

    if set(Sts.verified_regions) != {HOME_REGION, OTHER_REGION}:
        problems.append(f"STS verified logins for {Sts.verified_regions}")
    return problems


def presigned_login(server: DevServer, directory: Path) -> list[str]:
    """Logs in as provider 5.7 and 5.8 do, and searches the logs for the URL."""
    header = "X-Vault-AWS-IAM-Server-ID"
    sts = boto3.Session(KEY_ID, SECRET_KEY, SESSION_TOKEN, OTHER_REGION).client("sts")
    sts.meta.events.register("before-sign", lambda request, **_: request.headers.add_header(header, SERVER_ID))
    url = sts.generate_presigned_url("get_caller_identity", HttpMethod="GET")

    audit_log = directory / "audit.log"
    server.call("POST", "sys/audit/file", {"type": "file", "options": {"file_path": str(audit_log)}})

    encoded_url = base64.b64encode(url.encode()).decode()
    login = {
        "role": "deploy",
        "iam_http_request_method": "GET",
        "iam_request_url": encoded_url,
        "iam_request_body": "",
        "iam_request_headers": base64.b64encode(json.dumps({header: SERVER_ID}).encode()).decode(),
    }
    status, response = server.request("POST", "auth/aws/login", login)
    problems = [] if status == 200 else [f"{status}: {response}"]

    logs = audit_log.read_text() + (directory / "server.log").read_text()
    if "iam_request_url" not in logs:
        problems.append("the login was not audited")
    secrets = [encoded_url, dict(parse_qsl(urlsplit(url).query))["X-Amz-Signature"]]
    return problems + [f"a log contains {secret}" for secret in secrets if secret in logs]


def configure(server: DevServer, sts_url: str) -> None:
    server.call("POST", "sys/auth/aws", {"type": "aws"})
    endpoints = {"sts_endpoint": sts_url, "iam_endpoint": sts_url, "sts_region": HOME_REGION}
    server.call("POST", CONFIG, endpoints | {"iam_server_id_header_value": SERVER_ID})
    role = {"bound_iam_principal_arn": "arn:aws:iam::123456789012:role/deploy", "resolve_aws_unique_ids": False}
    server.call("POST", "auth/aws/role/deploy", role)


def main() -> None:
    binary, tools = sys.argv[1], Path(sys.argv[2])
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        sts = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Sts))
        threading.Thread(target=sts.serve_forever, daemon=True).start()
        stack.callback(sts.shutdown)

        config = directory / "server.hcl"
        config.write_text("unsafe_allow_api_audit_creation = true\n")
        server = stack.enter_context(dev_server(binary, directory, f"-config={config}"))
        configure(server, f"http://127.0.0.1:{sts.server_port}")

        tofu = Tofu(tools, directory / "aws-login-config", server, {"server_id": SERVER_ID})
        del tofu.environment["VAULT_TOKEN"]
        tofu.environment |= {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SESSION_TOKEN": SESSION_TOKEN}

        steps = {
            "in sts_region": provider_login(tofu, HOME_REGION, ARN),
            "in another region is rejected": provider_login(tofu, OTHER_REGION, OTHER_REGION, HOME_REGION),
        }
        server.call("POST", CONFIG, {"use_sts_region_from_client": True})
        steps |= {
            "in the client's two regions": logins_in_both_regions(tofu),
            "with a wrong key is denied": provider_login(tofu, OTHER_REGION, "Code: 403", secret_key="wrong"),
            "with a presigned URL": presigned_login(server, directory),
        }

    results = [report(f"AWS login {step}", problems) for step, problems in steps.items()]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
