"""Secrets arrive unchanged, or the run fails."""

import json
from urllib.parse import quote

from guide import SECRET, Guide, block, same, send
from proxy import proxy

NAMES = ["a", "a ", " a", "a/b/c", "a b/?#%41&+", "é日本", "-x", "\\\"'$(x)*", "config", "data/data"]
VALUE = {"data": {"list": [1, 0.1, None, True, {}]}, "null": None, "text": f"@{SECRET}\n<é\0\n", "number": 2**53}


def common_task(guide: Guide) -> None:
    command = guide.mount("apps", "kv-v2")
    for name in ["db", "shop/api"]:
        guide.tenure.call("POST", f"apps/data/{name}", {"data": VALUE})
    guide.prints_shown_output(command)

    guide.bao.call("POST", "apps/data/db", {"data": {"newer": SECRET}})
    guide.fails(command, "already in use")
    same(guide.bao.call("GET", "apps/data/db")["data"]["data"], {"newer": SECRET})

    guide.fails(command.replace("apps", "apps/shop"), "not a kv or transit mount")
    same(guide.run(guide.mount("empty", "kv-v2")), "Verified: 0. Skipped: 0.\n")


def names_and_values(guide: Guide) -> None:
    commands = [guide.mount("one", "kv"), guide.mount("team/two", "kv-v2")]
    for name in NAMES:
        guide.tenure.call("POST", f"one/{quote(name)}", {**VALUE, "name": name, "large": 10**30 + 1})
        guide.tenure.call("POST", f"team/two/data/{quote(name)}", {"data": {**VALUE, "name": name}})

    for command in commands:
        same(guide.run(command), f"Verified: {len(NAMES)}. Skipped: 0.\n")

    for name in NAMES:
        same(guide.bao.call("GET", f"one/{quote(name)}")["data"], {**VALUE, "name": name, "large": 10**30 + 1})
        same(guide.bao.call("GET", f"team/two/data/{quote(name)}")["data"]["data"], {**VALUE, "name": name})


def versions_and_settings(guide: Guide) -> None:
    command = guide.mount("history", "kv-v2")
    for name in ["deleted", "destroyed", "live"]:
        for version in [1, 2]:
            guide.tenure.call("POST", f"history/data/{name}", {"data": {"version": version}})

    config = {"max_versions": 5, "cas_required": True, "metadata_cas_required": True, "delete_version_after": "1h0m0s"}
    settings = {**config, "custom_metadata": {"owner": "é b"}}
    guide.tenure.call("POST", "history/data/empty", {"data": {}})
    guide.tenure.call("DELETE", "history/data/deleted")
    guide.tenure.call("POST", "history/destroy/destroyed", {"versions": [2]})
    guide.tenure.call("POST", "history/metadata/unwritten", {"max_versions": 1})
    guide.tenure.call("POST", "history/metadata/live", settings)
    guide.tenure.call("POST", "history/config", config)

    skipped = [f"SKIPPED {name}: no current version" for name in ["deleted", "destroyed", "unwritten"]]
    same(guide.run(command, 1).splitlines(), [*skipped, "Verified: 2. Skipped: 3."])
    same(guide.bao.call("LIST", "history/metadata")["data"]["keys"], ["empty", "live"])
    same(guide.bao.call("GET", "history/data/live?version=1")["data"]["data"], {"version": 2})
    same(guide.bao.call("GET", "history/config")["data"], config)

    metadata = guide.bao.call("GET", "history/metadata/live")["data"]
    same({field: metadata[field] for field in settings}, settings)
    same(metadata["versions"]["1"]["deletion_time"], "")


def unsupported_data(guide: Guide) -> None:
    for mount, kind, name, value, reason in [
        ("integer", "kv-v2", "a", "9007199254740993", "differs"),
        ("decimal", "kv", "a", "0.10000000000000000001", "differs"),
        ("space", "kv", "a%C2%A0b", "1", ": 400"),
        ("many", "kv", "a", json.dumps(["a"] * 1001), "strings"),
    ]:
        command = guide.mount(mount, kind)
        send(guide.tenure, "POST", f"{mount}/data/{name}", f'{{"data": {{"{SECRET}": {value}}}}}')
        guide.fails(command, reason)

    guide.tenure.call("POST", "integer/data/a", {"data": {"number": "9007199254740993"}})
    guide.bao.call("DELETE", "sys/mounts/integer")
    guide.run(block("mount apps").replace("apps", "integer"))


def incomplete_lists(guide: Guide) -> None:
    token = guide.tenure.call("POST", "auth/token/create", {"policies": ["default"]})["auth"]["client_token"]
    guide.fails(guide.mount("limited", "kv"), "not a root token", token)

    with proxy(guide.tenure) as address:
        for status in [403, 404, 503]:
            command = guide.mount(f"fails-{status}", "kv")
            guide.tenure.call("POST", f"fails-{status}/{status}/a", VALUE)
            guide.fails(command, f"/{status}/: {status}", TENURE_ADDR=address)


def large_directory(guide: Guide) -> None:
    names = [*NAMES, "a-", "a0", "a/d", "B", "b&+%41"]
    with proxy(guide.tenure) as address:
        for kind in ["kv", "kv-v2"]:
            command = guide.mount(f"paged-{kind}", kind)
            for name in names:
                guide.tenure.call("POST", f"paged-{kind}/data/large/{quote(name)}", {"data": VALUE})
            same(guide.run(command, TENURE_ADDR=address), f"Verified: {len(names)}. Skipped: 0.\n")


def namespaces(guide: Guide) -> None:
    selected = {"TENURE_NAMESPACE": "shop", "BAO_NAMESPACE": "shop"}
    guide.tenure.call("POST", "sys/namespaces/shop", {})
    guide.tenure.call("POST", "shop/sys/mounts/apps", {"type": "kv-v2"})
    guide.tenure.call("POST", "shop/apps/data/own", {"data": VALUE})
    guide.tenure.call("POST", "shop/sys/policies/acl/own", {"policy": "# No rules"})
    guide.fails(block("mount apps"), "shop/sys/auth: 404", **selected)

    # A kv mount with the namespace's name would accept every write.
    guide.bao.call("POST", "sys/mounts/shop", {"type": "kv"})
    guide.fails(block("mount apps"), "shop/sys/auth: 404", **selected)
    guide.bao.call("DELETE", "sys/mounts/shop")

    guide.bao.call("POST", "sys/namespaces/shop", {})
    guide.run(block("mount apps"), **selected)
    guide.run(block(".py policies"), **selected)

    for path in ["apps/data/own", "sys/policies/acl/own"]:
        same(guide.bao.request("GET", f"shop/{path}")[0], 200)
        same(guide.bao.request("GET", path)[0], 404)
