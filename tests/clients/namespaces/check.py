"""Uses namespaces with OpenBao's CLI and with hvac. Usage: check.py SERVER_BINARY BAO_BINARY"""

import json

import hvac
from launcher import check, wait_for
from program import Program, run_checks

EVERYTHING = ["create", "read", "update", "patch", "delete", "list", "sudo"]
ADMIN_POLICY = json.dumps({"path": {"*": {"capabilities": EVERYTHING}}})


def bao_manages_namespaces(bao: Program) -> None:
    bao.log_in({"*": EVERYTHING})
    bao.output("namespace", "create", "-custom-metadata=owner=ann", "-custom-metadata=old=1", "shop")
    bao.output("namespace", "create", "-namespace=shop", "eu")

    bao.output("namespace", "patch", "-custom-metadata=tier=1", "-remove-custom-metadata=old", "shop")
    shop = json.loads(bao.output("namespace", "lookup", "-format=json", "shop"))
    check(shop["custom_metadata"] == {"owner": "ann", "tier": "1"}, shop)

    names = json.loads(bao.output("namespace", "list", "-format=json"))
    check(names == ["shop/"], names)

    details = bao.output("namespace", "list", "-detailed", "-namespace=shop")
    check("shop/eu/" in details, details)

    bao.expect_error("child", "namespace", "delete", "shop")
    bao.output("namespace", "delete", "-namespace=shop", "eu")
    wait_for("it is deleted", lambda: "not found" in bao.run("namespace", "lookup", "-namespace=shop", "eu").stderr)


def bao_works_in_a_namespace(bao: Program) -> None:
    bao.log_in({"*": EVERYTHING})
    (bao.home / "admin.json").write_text(ADMIN_POLICY)
    for name in ("bank", "shop"):
        bao.output("namespace", "create", name)
        bao.output("policy", "write", f"-namespace={name}", "admin", "admin.json")
        bao.output("secrets", "enable", f"-namespace={name}", "-path=secret", "kv-v2")
        bao.output("kv", "put", f"-namespace={name}", "secret/app", f"owner={name}")

    by_path = bao.output("read", "-field=data", "bank/secret/data/app")
    check("owner:bank" in by_path, by_path)

    bao.environment["BAO_NAMESPACE"] = "shop"
    bao.output("auth", "enable", "userpass")
    bao.output("write", "auth/userpass/users/ann", "password=right", "token_policies=admin")
    del bao.environment["VAULT_TOKEN"]
    bao.output("login", "-method=userpass", "username=ann", "password=right")

    token = json.loads(bao.output("token", "lookup", "-format=json"))["data"]
    check(token["namespace_path"] == "shop/", token)

    bao.output("kv", "patch", "secret/app", "tier=1")
    check(bao.output("kv", "get", "-field=owner", "secret/app") == "shop", "the secret is not the namespace's")
    bao.expect_error("403", "kv", "get", "-namespace=bank", "secret/app")

    wrapping = bao.output("read", "-wrap-ttl=1m", "-field=wrapping_token", "secret/data/app")
    check("owner:shop" in bao.output("unwrap", wrapping), "the wrapped secret is not the namespace's")

    bao.output("token", "renew")
    bao.output("token", "revoke", "-self")
    bao.expect_error("403", "kv", "get", "secret/app")


def is_denied(client: hvac.Client) -> bool:
    try:
        client.sys.list_mounted_secrets_engines()
    except hvac.exceptions.Forbidden:
        return True
    return False


def hvac_works_in_a_namespace(program: Program) -> None:
    program.log_in({"*": EVERYTHING})
    url, token = program.server.address, program.environment["VAULT_TOKEN"]
    platform = hvac.Client(url, token)
    for name in ("bank", "shop"):
        platform.sys.create_namespace(name)

    shop = hvac.Client(url, token, namespace="shop")
    shop.sys.create_or_update_policy("admin", ADMIN_POLICY)
    shop.sys.enable_auth_method("approle")
    approle = shop.auth.approle
    approle.create_or_update_approle("app", token_policies=["admin"])
    approle.login(approle.read_role_id("app")["data"]["role_id"], approle.generate_secret_id("app")["data"]["secret_id"])

    shop.sys.enable_secrets_engine("kv-v2", "secret")
    shop.secrets.kv.v2.create_or_update_secret("app", {"owner": "shop"})
    secret = shop.secrets.kv.v2.read_secret_version("app", raise_on_deleted_version=True)
    check(secret["data"]["data"] == {"owner": "shop"}, secret)
    check(platform.read("secret/data/app") is None, "the root has the namespace's secret")

    for other in ("bank", None):
        check(is_denied(hvac.Client(url, shop.token, namespace=other)), f"the token works in {other}")

    platform.sys.delete_namespace("shop")
    wait_for("it is deleted", lambda: platform.sys.list_namespaces()["data"]["keys"] == ["bank/"])

    platform.sys.create_namespace("shop")
    check(is_denied(shop), "the token works in a namesake")


if __name__ == "__main__":
    run_checks(bao_manages_namespaces, bao_works_in_a_namespace, hvac_works_in_a_namespace)
