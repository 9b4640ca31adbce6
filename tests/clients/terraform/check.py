"""Takes the configuration in config/ through its life: apply, export, update, import and destroy.

The plan must be empty after each apply. A change there means that a setting did not read back as
it was written.
"""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import export
import services
from launcher import ROOT_TOKEN, DevServer, dev_server

# The pki resources that perform an action once.
PKI_ACTIONS = {
    "vault_pki_secret_backend_cert",
    "vault_pki_secret_backend_config_ca",
    "vault_pki_secret_backend_intermediate_cert_request",
    "vault_pki_secret_backend_intermediate_set_signed",
    "vault_pki_secret_backend_root_cert",
    "vault_pki_secret_backend_root_sign_intermediate",
    "vault_pki_secret_backend_sign",
}
# The resource types that the provider cannot import, and a mount that it would import as type `kv`.
NOT_IMPORTABLE = PKI_ACTIONS | {
    "vault_approle_auth_backend_login",
    "vault_approle_auth_backend_role_secret_id",
    "vault_audit_request_header",
    "vault_aws_auth_backend_login",
    "vault_cert_auth_backend_role",
    "vault_identity_entity_policies",
    "vault_identity_group_member_entity_ids",
    "vault_identity_group_member_group_ids",
    "vault_identity_group_policies",
    "vault_identity_oidc",
    "vault_identity_oidc_key_allowed_client_id",
    "vault_mount.kv_v2_alias",
    "vault_pki_secret_backend_key",
    "vault_transit_secret_cache_config",
}
# The arguments that an import cannot recover from Vault either: secrets that are never returned,
# and options of the provider.
NOT_IMPORTED = {
    "vault_auth_backend": {"disable_remount"},
    "vault_aws_auth_backend_client": {"secret_key"},
    "vault_aws_secret_backend": {"secret_key", "disable_remount"},
    "vault_database_secret_backend_connection": {"password", "verify_connection"},
    "vault_database_secrets_mount": {"password", "verify_connection", "engine_count"},
    "vault_generic_endpoint": {"data_json", "disable_delete", "ignore_absent_fields"},
    "vault_identity_entity": {"external_policies"},
    "vault_identity_group": {"external_policies", "external_member_entity_ids", "external_member_group_ids"},
    "vault_jwt_auth_backend": {"oidc_client_secret", "description", "disable_remount"},
    "vault_kubernetes_auth_backend_config": {"token_reviewer_jwt"},
    "vault_kubernetes_secret_backend": {"service_account_jwt"},
    "vault_kv_secret_v2": {"data_json", "delete_all_versions", "disable_read"},
    "vault_ldap_auth_backend": {"bindpass", "disable_remount"},
    "vault_ssh_secret_backend_ca": {"generate_signing_key", "key_type"},
    "vault_token": {"ttl", "explicit_max_ttl"},
}
# The resource types that the provider replaces on any change, which the update leaves alone.
NOT_UPDATABLE = PKI_ACTIONS | {
    "vault_approle_auth_backend_login",
    "vault_approle_auth_backend_role_secret_id",
    "vault_audit",
    "vault_aws_auth_backend_login",
    "vault_identity_oidc_key_allowed_client_id",
    "vault_ssh_secret_backend_ca",
    "vault_token",
}
# The lists that destroying must return to their initial content.
LISTS = [
    "sys/mounts",
    "sys/auth",
    "sys/audit",
    "sys/policies/acl?list=true",
    "sys/policies/password?list=true",
    "sys/quotas/rate-limit?list=true",
    "sys/quotas/lease-count?list=true",
    "auth/token/roles?list=true",
    "identity/entity/name/team/app",
    "identity/group/name?list=true",
    "identity/mfa/login-enforcement?list=true",
    "identity/mfa/method/totp?list=true",
    "identity/oidc/key?list=true",
    "identity/oidc/role?list=true",
]


class Tofu:
    """OpenTofu in a copy of the configuration that has the name of `directory`."""

    def __init__(self, tools: Path, directory: Path, server: DevServer, variables: dict[str, object]) -> None:
        self.program, self.directory = tools / "bin" / "tofu", directory
        shutil.copytree(Path(__file__).with_name(directory.name), directory)
        (directory / "terraform.tfvars.json").write_text(json.dumps(variables))
        settings = directory / "tofurc"
        settings.write_text(f'provider_installation {{\n filesystem_mirror {{ path = "{tools}/plugins" }}\n}}\n')
        self.environment = os.environ | {
            "HOME": str(directory),
            "TF_CLI_CONFIG_FILE": str(settings),
            "TF_CLI_ARGS": "-no-color",
            "TF_INPUT": "0",
            "VAULT_ADDR": server.address,
            "VAULT_TOKEN": ROOT_TOKEN,
        }
        self.run("init")

    def run(self, *arguments: str) -> str:
        command = [str(self.program), *arguments]
        result = subprocess.run(command, cwd=self.directory, env=self.environment, capture_output=True, text=True)
        if result.returncode != 0:
            sys.exit(f"tofu {' '.join(arguments)} failed:\n{result.stderr}")
        return result.stdout

    def plan(self) -> list[Any]:
        """Saves a plan, and returns its entries for managed resources."""
        self.run("plan", "-out=plan")
        changes = json.loads(self.run("show", "-json", "plan"))["resource_changes"]
        return [change for change in changes if change["mode"] == "managed"]


def differences(before: Any, after: Any, name: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Yields each argument that differs, with both values. It looks inside nested blocks."""
    if isinstance(before, dict) and isinstance(after, dict):
        for key, value in after.items():
            yield from differences(before.get(key), value, key)
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after) == 1:
        yield from differences(before[0], after[0], name)
    elif before != after:
        yield name, before, after


def changed_arguments(resource: Any) -> dict[str, str]:
    """Describes the change of each argument in a plan's entry."""
    changed = differences(resource["change"]["before"] or {}, resource["change"]["after"] or {})
    return {name: f"{before!r} -> {after!r}" for name, before, after in changed}


def describe(resource: Any) -> str:
    return f"{resource['address']}: {'/'.join(resource['change']['actions'])} {changed_arguments(resource)}"


def pending_changes(tofu: Tofu) -> list[str]:
    return [describe(resource) for resource in tofu.plan() if resource["change"]["actions"] != ["no-op"]]


def apply(tofu: Tofu) -> list[str]:
    tofu.run("apply", "-auto-approve")
    return pending_changes(tofu)


def update(tofu: Tofu) -> list[str]:
    """Changes every resource that can be changed in place. None may be replaced."""
    tofu.environment["TF_VAR_updated"] = "true"
    problems = [
        describe(resource)
        for resource in tofu.plan()
        if resource["change"]["actions"] != ["no-op" if resource["type"] in NOT_UPDATABLE else "update"]
    ]
    tofu.run("apply", "plan")
    return problems + pending_changes(tofu)


def import_all(tofu: Tofu) -> list[str]:
    """Removes the resources from the state, and imports them again."""
    state_file, imports = tofu.directory / "terraform.tfstate", tofu.directory / "imports.tf.json"
    state, blocks = json.loads(state_file.read_text()), []
    for resource in list(state["resources"]):
        address = f"{resource['type']}.{resource['name']}"
        if resource["mode"] != "managed" or NOT_IMPORTABLE & {resource["type"], address}:
            continue
        state["resources"].remove(resource)
        for instance in resource["instances"]:
            index = f"[{json.dumps(instance['index_key'])}]" if "index_key" in instance else ""
            attributes = instance["attributes"]
            # The quota configuration has neither an ID nor a name.
            identifier = attributes.get("id") or attributes.get("name", "sys/quotas/config")
            blocks.append({"to": address + index, "id": identifier})
    state_file.write_text(json.dumps(state))
    imports.write_text(json.dumps({"import": blocks}))
    imported = [resource for resource in tofu.plan() if "importing" in resource["change"]]
    tofu.run("apply", "plan")
    imports.unlink()
    problems = [
        describe(resource)
        for resource in imported
        if changed_arguments(resource).keys() - NOT_IMPORTED.get(resource["type"], set())
    ]
    if len(imported) != len(blocks):
        problems.append(f"only {len(imported)} of {len(blocks)} resources were imported")
    return problems + pending_changes(tofu)


def list_contents(server: DevServer) -> dict[str, Any]:
    return {path: server.request("GET", path)[1].get("data") for path in LISTS}


def destroy(tofu: Tofu, server: DevServer, initial: dict[str, Any]) -> list[str]:
    # The provider leaves the users of its ephemeral resources behind.
    server.call("POST", "sys/leases/revoke-prefix/database/creds", {"sync": True})
    tofu.run("destroy", "-auto-approve")
    return [f"{path}: {data}" for path, data in list_contents(server).items() if data != initial[path]]


def report(step: str, problems: list[str]) -> bool:
    print(f"{step}: {'FAILED' if problems else 'ok'}", *problems, sep="\n  ", flush=True)
    return not problems


def main() -> None:
    binary, tools = sys.argv[1], Path(sys.argv[2])
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        variables = services.start(directory, stack)
        is_tenure = "tenure" in subprocess.check_output([binary, "version"], text=True).lower()
        config = directory / "server.hcl"
        config.write_text("unsafe_allow_api_audit_creation = true\n")
        arguments = [f"-config={config}"] if is_tenure else []
        trusted = str(directory / "ca.pem")
        server = stack.enter_context(dev_server(binary, directory, *arguments, SSL_CERT_FILE=trusted))
        initial = list_contents(server)
        tofu = Tofu(tools, directory / "config", server, variables | {"is_tenure": is_tenure})
        results = [report("apply, then an empty plan", apply(tofu))]
        resources = tofu.run("state", "list").splitlines()
        if is_tenure:
            results.append(report("export to an empty cluster", export.reproduce(binary, server, directory, variables)))
        results.append(report("update in place, then an empty plan", update(tofu)))
        results.append(report("import, then an empty plan", import_all(tofu)))
        results.append(report("destroy", destroy(tofu, server, initial)))
    types = {address.partition("[")[0].rpartition(".")[0] for address in resources}
    print(f"OpenTofu: {len(resources)} resources and data sources of {len(types)} types")
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
