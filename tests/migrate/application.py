"""An application that uses Vault through hvac. It knows nothing about Tenure."""

import base64
from typing import Any

import hvac  # type: ignore[import-not-found, import-untyped, unused-ignore]

ROLE_ID = "shop-role-id-7f3a"
CARD = base64.b64encode(b"4111 1111 1111 1111").decode()


def run(address: str, secret_id: str, stored: dict[str, str]) -> dict[str, Any]:
    """Logs in and reads its secrets. `stored` is its database, which the first run fills."""
    client = hvac.Client(url=address, token="")
    login = client.auth.approle.login(ROLE_ID, secret_id)["auth"]
    kv, transit = client.secrets.kv.v2, client.secrets.transit
    if not stored:
        stored["card"] = transit.encrypt_data("aes256-gcm96", plaintext=CARD)["data"]["ciphertext"]
        stored["receipt"] = transit.sign_data("ecdsa-p256", CARD)["data"]["signature"]

    def read(path: str, version: int | None = None) -> Any:
        secret = kv.read_secret_version(path, version, raise_on_deleted_version=True)["data"]
        return secret["data"], secret["metadata"]["version"], secret["metadata"]["custom_metadata"]

    def is_denied(path: str) -> bool:
        try:
            read(path)
        except hvac.exceptions.Forbidden:
            return True
        return False

    verified = transit.verify_signed_data("ecdsa-p256", CARD, signature=stored["receipt"])
    return {
        "policies": sorted(login["policies"]),
        "ttl": login["lease_duration"],
        "current": read("shop/config"),
        "previous": read("shop/config", 1),
        "by alias": read("teams/blue/key"),
        "by group": read("groups/engineering/key"),
        "by default policy": read("public"),
        "other team is denied": is_denied("teams/red/key"),
        "unversioned": client.secrets.kv.v1.read_secret("app", mount_point="legacy/kv")["data"],
        "card": transit.decrypt_data("aes256-gcm96", stored["card"])["data"]["plaintext"],
        "receipt": verified["data"]["valid"],
    }
