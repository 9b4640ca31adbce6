"""hvac, the Python client for Vault, against a development server: each engine and each login, called as its users do. Then
Ansible's collection, which stands on hvac, by a playbook.

Called by tests/clients/python/run, with the `tenure` binary and that of moto's server.
"""

import base64
import contextlib
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import hvac
from cryptography.hazmat.primitives.asymmetric import ec
from hvac.exceptions import Forbidden, InternalServerError, InvalidPath, InvalidRequest, VaultError
from launcher import ROOT_TOKEN, DevServer, check, dev_server
from others import PASSWORD, GitHub, certificate, github, moto, service_account
from postgres import Postgres

POLICY = 'path "secret/data/team/*" { capabilities = ["create", "read", "update"] }'


def refused(kind: type[VaultError], words: str, call, **arguments: object) -> None:
    """A call that must fail like this."""
    try:
        answer = call(**arguments)
    except kind as error:
        check(words in str(error), error)
        return
    raise AssertionError(f"it was carried out: {answer}")


def text(data: bytes) -> str:
    return base64.b64encode(data).decode()


def kv(client: hvac.Client) -> None:
    kv = client.secrets.kv.v2
    kv.create_or_update_secret(path="team/app", secret={"user": "a", "port": 1}, cas=0)
    for cas in (0, -1):
        late = {"path": "team/app", "secret": {}, "cas": cas}
        refused(InvalidRequest, "did not match the current version", kv.create_or_update_secret, **late)
    kv.patch(path="team/app", secret={"user": "b"})
    read = lambda **which: kv.read_secret_version(path="team/app", raise_on_deleted_version=True, **which)["data"]
    check(read()["data"] == {"user": "b", "port": 1}, read())
    check(read(version=1)["data"]["user"] == "a", "another first version")
    kv.delete_latest_version_of_secret(path="team/app")
    refused(InvalidPath, "", read)
    kept = kv.read_secret_version(path="team/app", raise_on_deleted_version=False)["data"]
    check(kept["data"] is None and kept["metadata"]["deletion_time"] != "", kept)
    kv.undelete_secret_versions(path="team/app", versions=[2])
    kv.destroy_secret_versions(path="team/app", versions=[1])
    kv.update_metadata(path="team/app", max_versions=3, custom_metadata={"owner": "ann"})
    known = kv.read_secret_metadata(path="team/app")["data"]
    check(known["versions"]["1"]["destroyed"] and known["custom_metadata"] == {"owner": "ann"}, known)
    check(kv.list_secrets(path="team")["data"]["keys"] == ["app"], "another list")
    kv.delete_metadata_and_all_versions(path="team/app")
    refused(InvalidPath, "", kv.read_secret_metadata, path="team/app")

    # The older name of kv.
    client.sys.enable_secrets_engine("generic", path="old")
    kv = client.secrets.kv.v1
    kv.create_or_update_secret(path="a", secret={"x": "1"}, mount_point="old")
    check(kv.read_secret(path="a", mount_point="old")["data"] == {"x": "1"}, "another secret")
    kv.delete_secret(path="a", mount_point="old")
    refused(InvalidPath, "", kv.read_secret, path="a", mount_point="old")
    client.sys.move_backend("old", "older")
    client.sys.disable_secrets_engine("older")


def transit(client: hvac.Client) -> None:
    client.sys.enable_secrets_engine("transit")
    transit = client.secrets.transit
    transit.create_key(name="k", exportable=True, allow_plaintext_backup=True)
    first = transit.encrypt_data(name="k", plaintext=text(b"hello"))["data"]["ciphertext"]
    transit.rotate_key(name="k")
    second = transit.rewrap_data(name="k", ciphertext=first)["data"]["ciphertext"]
    check(second.startswith("vault:v2:"), second)
    for ciphertext in (first, second):
        check(transit.decrypt_data(name="k", ciphertext=ciphertext)["data"]["plaintext"] == text(b"hello"), ciphertext)
    backup = transit.backup_key(name="k")["data"]["backup"]
    transit.restore_key(name="copy", backup=backup)
    check(transit.decrypt_data(name="copy", ciphertext=second)["data"]["plaintext"] == text(b"hello"), "another copy")
    check(set(transit.export_key(name="k", key_type="encryption-key")["data"]["keys"]) == {"1", "2"}, "other versions")
    refused(InternalServerError, "already exists", transit.restore_key, backup=backup)
    transit.create_key(name="rsa", key_type="rsa-2048", exportable=True)
    refused(InternalServerError, "plaintext backup is disallowed on the policy", transit.backup_key, name="rsa")
    for salt_length in (None, "auto", "hash", "0", "-1", "1", "20"):
        how = {"name": "rsa", "hash_input": text(b"hello"), "salt_length": salt_length}
        signature = transit.sign_data(**how)["data"]["signature"]
        check(transit.verify_signed_data(signature=signature, **how)["data"]["valid"], salt_length)
    hmac = transit.generate_hmac(name="k", hash_input=text(b"hello"))["data"]["hmac"]
    check(transit.verify_signed_data(name="k", hash_input=text(b"hello"), hmac=hmac)["data"]["valid"], hmac)
    check(len(transit.generate_random_bytes(n_bytes=8, output_format="hex")["data"]["random_bytes"]) == 16, "a length")
    check("plaintext" in transit.generate_data_key(name="k", key_type="plaintext")["data"], "no key in clear")


def totp(client: hvac.Client) -> None:
    client.sys.enable_secrets_engine("totp")
    made = client.write_data("totp/keys/ann", data={"generate": True, "issuer": "Acme", "account_name": "ann"})
    check(made["data"]["url"].startswith("otpauth://totp/Acme:ann?"), made)
    code = client.read("totp/code/ann")["data"]["code"]
    check(client.write_data("totp/code/ann", data={"code": code})["data"]["valid"], "a code of its own")


def pki(client: hvac.Client) -> None:
    client.sys.enable_secrets_engine("pki")
    pki = client.secrets.pki
    ec_key = {"key_type": "ec"}
    root = pki.generate_root("internal", "Root", ec_key)["data"]
    csr = pki.generate_intermediate("internal", "Services", ec_key)["data"]["csr"]
    signed = pki.sign_intermediate(csr, "Services")["data"]["certificate"]
    (issuer,) = pki.set_signed_intermediate(signed)["data"]["imported_issuers"]
    pki.update_issuer(issuer, {"issuer_name": "services"})
    check(pki.list_issuers()["data"]["key_info"][issuer]["issuer_name"] == "services", "the list lacks the name")
    role = {"allowed_domains": ["shop.test"], "allow_subdomains": True, "ttl": "1h", "issuer_ref": "services"}
    pki.create_or_update_role("web", role | ec_key)
    issued = pki.generate_certificate("web", "www.shop.test")["data"]
    check(issued["ca_chain"] == [signed, root["certificate"]], issued["ca_chain"])
    check(issued["serial_number"] in pki.list_certificates()["data"]["keys"], "the certificate is not listed")
    refused(InvalidRequest, "not allowed by this role", pki.generate_certificate, name="web", common_name="bank.test")
    pki.delete_issuer(issuer)
    refused(InternalServerError, "unable to find PKI issuer", pki.read_issuer, issuer_ref=issuer)


def database(client: hvac.Client, postgres: Postgres) -> None:
    client.sys.enable_secrets_engine("database")
    database = client.secrets.database
    login = {"connection_url": postgres.address, "username": "postgres", "password": "super"}
    database.configure(name="main", plugin_name="postgresql-database-plugin", allowed_roles=["reader", "app"], **login)
    check("password" not in database.read_connection(name="main")["data"]["connection_details"], "a password is shown")
    statements = ["CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"]
    database.create_role(name="reader", db_name="main", creation_statements=statements, default_ttl="1h", max_ttl="2h")
    lent = database.generate_credentials(name="reader")
    user = (lent["data"]["username"], lent["data"]["password"])
    check(postgres.accepts(*user), "the user isn't let in")
    check(client.sys.renew_lease(lease_id=lent["lease_id"], increment=5400)["lease_duration"] > 3600, "no renewal")
    check(client.sys.read_lease(lease_id=lent["lease_id"])["data"]["renewable"], "no lease")
    client.sys.revoke_lease(lease_id=lent["lease_id"])
    check(not postgres.accepts(*user), "the user is let in after the revocation")

    postgres.run("postgres", "super", "CREATE ROLE app LOGIN")
    change = ["ALTER ROLE \"{{name}}\" PASSWORD '{{password}}'"]
    database.create_static_role(name="app", db_name="main", username="app", rotation_statements=change)
    before = database.get_static_credentials(name="app")["data"]["password"]
    database.rotate_static_role_credentials(name="app")
    after = database.get_static_credentials(name="app")["data"]["password"]
    check(before != after and postgres.accepts("app", after), "the password isn't another one")
    check(not postgres.accepts("app", before), "the old password is good")


def aws(client: hvac.Client, address: str) -> None:
    """The engine lends a user's key, and the owner of that logs in by it."""
    client.sys.enable_secrets_engine("aws")
    engine = client.secrets.aws
    where = {"iam_endpoint": address, "sts_endpoint": address}
    engine.configure_root_iam_credentials(access_key="root", secret_key="root", region="us-east-1", **where)
    engine.configure_lease(lease="1h", lease_max="2h")
    allowed = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}
    engine.create_or_update_role(name="s3", credential_type="iam_user", policy_document=allowed)
    lent = engine.generate_credentials(name="s3")
    key = {"access_key": lent["data"]["access_key"], "secret_key": lent["data"]["secret_key"]}

    client.sys.enable_auth_method("aws")
    method = client.auth.aws
    method.configure(access_key="root", secret_key="root", iam_server_id_header_value="tenure", **where)
    everybody = "arn:aws:iam::123456789012:user/*"
    method.create_role(role="app", auth_type="iam", bound_iam_principal_arn=everybody, policies=["team"], ttl="10m")
    log_in = lambda **how: method.iam_login(**key, role="app", use_token=False, **how)["auth"]
    check(log_in(header_value="tenure")["policies"] == ["default", "team"], "other policies")
    refused(InvalidRequest, "X-Vault-AWS-IAM-Server-ID", log_in, header_value="other")
    client.sys.revoke_lease(lease_id=lent["lease_id"])


def logins(client: hvac.Client, github_address: str) -> None:
    for method in ("userpass", "approle", "kubernetes", "github"):
        client.sys.enable_auth_method(method)

    def team(made: dict) -> None:
        own = hvac.Client(url=client.url, token=made["auth"]["client_token"])
        own.secrets.kv.v2.create_or_update_secret(path="team/a", secret={"x": 1})
        refused(Forbidden, "permission denied", own.secrets.kv.v2.create_or_update_secret, path="other", secret={})
        own.auth.token.renew_self(increment="20m")
        own.auth.token.revoke_self()
        check(not own.is_authenticated(), "a revoked token is good")

    userpass = client.auth.userpass
    userpass.create_or_update_user("ann", password="right", policies="team")
    team(userpass.login("ann", "right", use_token=False))
    userpass.update_password_on_user("ann", "new")
    refused(InvalidRequest, "", userpass.login, username="ann", password="right")
    check(userpass.list_user()["data"]["keys"] == ["ann"], "other users")

    approle = client.auth.approle
    approle.create_or_update_approle("app", token_policies=["team"], token_ttl="10m", secret_id_num_uses=1)
    role = approle.read_role_id("app")["data"]["role_id"]
    secret = approle.generate_secret_id("app", metadata={"host": "a"})["data"]
    team(approle.login(role, secret["secret_id"], use_token=False))
    refused(InvalidRequest, "invalid", approle.login, role_id=role, secret_id=secret["secret_id"])
    wrapped = approle.generate_secret_id("app", wrap_ttl="60s")["wrap_info"]["token"]
    secret = client.sys.unwrap(token=wrapped)["data"]
    approle.destroy_secret_id_accessor("app", secret["secret_id_accessor"])
    refused(InvalidRequest, "invalid", approle.login, role_id=role, secret_id=secret["secret_id"])

    kubernetes = client.auth.kubernetes
    keys = [ec.generate_private_key(ec.SECP256R1()) for _ in range(2)]
    # Without an address the keys alone tell whose a token is.
    kubernetes.configure(kubernetes_host="", pem_keys=[certificate("cluster", keys[0]).decode()])
    kubernetes.create_role("app", ["web"], ["shop"], policies=["team"], ttl="10m")
    team(kubernetes.login("app", service_account(keys[0], "shop", "web"), use_token=False))
    for jwt in (service_account(keys[0], "shop", "other"), service_account(keys[1], "shop", "web")):
        refused(Forbidden, "", kubernetes.login, role="app", jwt=jwt)

    github = client.auth.github
    github.configure(organization="acme", base_url=github_address)
    github.map_team("ops", policies=["team"])
    check(github.read_team_mapping("ops")["data"] == {"key": "ops", "value": "team"}, "another mapping")
    team(github.login(GitHub.TOKEN, use_token=False))
    refused(Forbidden, "", github.login, token="ghp_nobody")


def tokens(client: hvac.Client) -> None:
    token = client.auth.token
    token.create_or_update_role("ci", allowed_policies=["team"], orphan=True, token_period="1h")
    made = token.create(role_name="ci", policies=["team"])["auth"]
    check(made["lease_duration"] == 3600 and made["orphan"], made)
    check(token.lookup_accessor(made["accessor"])["data"]["role"] == "ci", "another role")
    parent = hvac.Client(url=client.url, token=token.create(policies=["default"], ttl="1h")["auth"]["client_token"])
    check(parent.lookup_token()["data"]["policies"] == ["default"], "other policies")
    token.renew(made["client_token"])
    token.revoke_accessor(made["accessor"])
    refused(Forbidden, "", token.lookup, token=made["client_token"])
    check(token.create(type="batch", ttl="1h", policies=["team"])["auth"]["client_token"].startswith("hvb."), "no batch")


def system(client: hvac.Client, folder: Path) -> None:
    sys = client.sys
    check(sys.is_initialized() and not sys.is_sealed(), "sealed")
    check(sys.read_health_status(method="GET")["initialized"] and sys.read_leader_status()["is_self"], "no leader")
    capabilities = sys.get_capabilities(paths=["secret/data/team/a"], token=client.token)["data"]["capabilities"]
    check(capabilities == ["root"], capabilities)
    sys.tune_mount_configuration("secret", max_lease_ttl="24h", description="changed")
    check(sys.read_mount_configuration("secret")["data"]["max_lease_ttl"] == 86400, "another time")
    wrapped = sys.wrap(payload={"a": "b"}, ttl=60)["wrap_info"]["token"]
    check(sys.unwrap(token=wrapped)["data"] == {"a": "b"}, "something else was wrapped")
    refused(InvalidRequest, "wrapping token", sys.unwrap, token=wrapped)
    sys.create_or_update_quota("all", rate=1000)
    check("all" in sys.list_quotas()["data"]["keys"], "no quota")
    sys.delete_quota("all")
    # The older name of file_path, which hvac's manual uses.
    sys.enable_audit_device("file", options={"path": str(folder / "audit.log")})
    value = sys.calculate_hash("file", "canary")["data"]["hash"]
    client.write_data("secret/data/team/b", data={"data": {"x": "canary"}})
    check(value in (folder / "audit.log").read_text(), "the record has another hash")
    sys.disable_audit_device("file")
    refused(InvalidRequest, "no backed-up keys found", sys.read_backup_keys)
    before = sys.get_encryption_key_status()["data"]["term"]
    sys.rotate_encryption_key()
    check(sys.get_encryption_key_status()["data"]["term"] == before + 1, "the same key")
    check(len(sys.read_raft_config()["data"]["config"]["servers"]) == 1, "other members")
    check(sys.take_raft_snapshot().content[:2] == b"\x1f\x8b", "no archive")


def playbook(server: DevServer, postgres: Postgres, home: Path) -> None:
    programs = Path(sys.executable).parent
    env = {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "HOME": str(home),
        "LC_ALL": "C.UTF-8",
        "ANSIBLE_COLLECTIONS_PATH": str(programs.parent / "collections"),
    }
    book = Path(__file__).with_name("playbook.yml")
    known = {
        "ansible_python_interpreter": sys.executable,
        "ansible_hashi_vault_url": server.address,
        "ansible_hashi_vault_token": ROOT_TOKEN,
        "database_port": postgres.port,
    }
    command = [programs / "ansible-playbook", "-i", "localhost,", "-e", json.dumps(known), book]
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=300)
    check(done.returncode == 0, done.stdout[-3000:] + done.stderr[-1000:])


def main() -> None:
    binary, moto_server = sys.argv[1:]
    with contextlib.ExitStack() as done:
        folder = Path(done.enter_context(tempfile.TemporaryDirectory()))
        github_address = github(folder, done)
        postgres, aws_address = Postgres(done, "postgres", PASSWORD), moto(moto_server, done)
        trusted = {"SSL_CERT_FILE": str(folder / "ca.pem")}
        (folder / "dev.hcl").write_text("unsafe_allow_api_audit_creation = true\n")
        server = done.enter_context(dev_server(binary, folder, f"-config={folder}/dev.hcl", **trusted))
        client = hvac.Client(url=server.address, token=ROOT_TOKEN)
        client.sys.create_or_update_policy("team", POLICY)
        kv(client)
        transit(client)
        totp(client)
        pki(client)
        database(client, postgres)
        aws(client, aws_address)
        logins(client, github_address)
        tokens(client)
        system(client, folder)
        playbook(server, postgres, folder)
    print("hvac and Ansible's collection: each engine, each login, tokens, the system")


if __name__ == "__main__":
    main()
