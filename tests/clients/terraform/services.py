"""The external services that the configuration refers to, all on loopback."""

import base64
import contextlib
import json
import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import boto3
import others
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from launcher import free_ports
from postgres import Postgres
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

SERVER_ID = "tenure.test"


def start(directory: Path, stack: contextlib.ExitStack) -> dict[str, object]:
    """Starts the services, and returns the variables that describe them."""
    aws = others.moto(str(Path(sys.executable).with_name("moto_server")), stack)
    https_stub = others.github(directory, stack)
    public_key = ec.generate_private_key(ec.SECP256R1()).public_key()
    pem = public_key.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    return {
        "directory": str(directory),
        **start_databases(directory, stack),
        "database_password": others.PASSWORD,
        "aws_url": aws,
        "aws_login": aws_login(aws),
        "https_url": https_stub,
        "oidc_url": start_oidc_provider(stack),
        "ca_certificate": (directory / "ca.pem").read_text(),
        "public_key": pem.decode().strip(),
    }


def start_databases(directory: Path, stack: contextlib.ExitStack) -> dict[str, str]:
    """Starts PostgreSQL and MariaDB, each with the user `app`, and returns their variables."""
    postgres = Postgres(stack, "postgres", others.PASSWORD)
    postgres.query("CREATE ROLE app LOGIN")
    return {"postgres_url": postgres.address, "mysql_url": start_mariadb(directory, stack)}


class OidcDocuments(BaseHTTPRequestHandler):
    """Serves one document, which is both a discovery document and an empty key set."""

    def do_GET(self) -> None:
        issuer = f"http://{self.headers['Host']}"
        document = {"issuer": issuer, "jwks_uri": f"{issuer}/keys", "authorization_endpoint": issuer, "keys": []}
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())


def start_oidc_provider(stack: contextlib.ExitStack) -> str:
    """Serves enough of a provider to configure the jwt auth method, and returns its URL."""
    server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), OidcDocuments))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"


def start_mariadb(directory: Path, stack: contextlib.ExitStack) -> str:
    """Starts MariaDB with the users `admin` and `app`, and returns its connection URL."""
    options = ["--no-defaults", f"--datadir={directory}/mariadb", "--innodb-log-file-size=4M"]
    if os.geteuid() == 0:
        options.append("--user=root")
    subprocess.run(["mariadb-install-db", *options, "--skip-test-db"], check=True, capture_output=True)
    users = directory / "users.sql"
    users.write_text(
        f"CREATE USER admin IDENTIFIED BY '{others.PASSWORD}';\n"
        "GRANT ALL ON *.* TO admin WITH GRANT OPTION;\n"
        "CREATE USER app;\n"
    )
    port = free_ports(1)[0]
    options += [f"--port={port}", "--bind-address=127.0.0.1", f"--socket={directory}/mariadb.sock"]
    command = ["/usr/sbin/mariadbd", *options, "--skip-name-resolve", f"--init-file={users}"]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    stack.callback(others.ended, process)
    others.wait_for(port, process)
    return f"{{{{username}}}}:{{{{password}}}}@tcp(127.0.0.1:{port})/?tls=false"


def aws_login(endpoint: str) -> dict[str, str]:
    """Creates an IAM user, and returns its ARN and the parts of its signed login request."""
    session = boto3.Session("root", "root", region_name="us-east-1")
    iam = session.client("iam", endpoint_url=endpoint)
    arn = iam.create_user(UserName="ci")["User"]["Arn"]
    key = iam.create_access_key(UserName="ci")["AccessKey"]
    url, body = f"{endpoint}/", "Action=GetCallerIdentity&Version=2011-06-15"
    headers = {"Content-Type": "application/x-www-form-urlencoded", "X-Vault-AWS-IAM-Server-ID": SERVER_ID}
    request = AWSRequest("POST", url, headers, body)
    SigV4Auth(Credentials(key["AccessKeyId"], key["SecretAccessKey"]), "sts", "us-east-1").add_auth(request)
    signed = json.dumps({name: [value] for name, value in request.headers.items()})
    parts = {"url": url, "body": body, "headers": signed}
    encoded = {name: base64.b64encode(text.encode()).decode() for name, text in parts.items()}
    return encoded | {"arn": arn, "server_id": SERVER_ID}
