"""The reader's variables and proxies cannot send a copy or a token to the wrong destination."""

from guide import SECRET, Guide, block, same
from launcher import ROOT_TOKEN, free_ports
from proxy import proxy

COPY = block(".py policies")


def several_nodes(guide: Guide) -> None:
    stopped = f"http://127.0.0.1:{free_ports(1)[0]}"
    guide.run(COPY, TENURE_ADDR=f"{guide.tenure.address},{stopped}")
    guide.fails(COPY, f"FAILED: GET {stopped}/", TENURE_ADDR=f"{stopped},{guide.tenure.address}")


def pasted_token(guide: Guide) -> None:
    guide.fails(COPY, ": 403", f"{SECRET}\r")
    guide.run(COPY, token=f"{ROOT_TOKEN}\r")


def plaintext_proxy(guide: Guide) -> None:
    for variable in ["http_proxy", "HTTP_PROXY"]:
        guide.run(COPY, **{variable: f"http://127.0.0.1:{free_ports(1)[0]}"})


def create_namespace(guide: Guide, name: str) -> None:
    """Creates the namespace on both servers, with a policy of the same name in Tenure."""
    for server in [guide.tenure, guide.bao]:
        server.call("POST", f"sys/namespaces/{name}", {})
    guide.tenure.call("POST", f"{name}/sys/policies/acl/{name}", {"policy": 'path "*" { capabilities = ["read"] }'})


def namespace_variables(guide: Guide) -> None:
    create_namespace(guide, "sales")
    for variable in ["TENURE_NAMESPACE", "BAO_NAMESPACE"]:
        guide.fails(COPY, "same namespace", **{variable: "sales"})

    guide.run(COPY, VAULT_NAMESPACE="sales/")
    same(guide.bao.request("GET", "sales/sys/policies/acl/sales")[0], 200)
    same(guide.bao.request("GET", "sys/policies/acl/sales")[0], 404)


def dropped_namespace_header(guide: Guide) -> None:
    create_namespace(guide, "proxied")
    with proxy(guide.bao) as address:
        guide.run(COPY, BAO_ADDR=address, TENURE_NAMESPACE="proxied", BAO_NAMESPACE="proxied")

    same(guide.bao.request("GET", "sys/policies/acl/proxied")[0], 404)
    same(guide.bao.request("GET", "proxied/sys/policies/acl/proxied")[0], 200)


def tenure_as_destination(guide: Guide) -> None:
    """A reader who used `bao` with Tenure still has that address in BAO_ADDR."""
    create_namespace(guide, "mistaken")
    for namespace in ["", "mistaken"]:
        for command in [COPY, block("mount apps")]:
            guide.fails(command, "BAO_ADDR is a Tenure", BAO_ADDR=guide.tenure.address, VAULT_NAMESPACE=namespace)

    guide.bao.call("POST", "sys/mounts/swapped", {"type": "kv"})
    swapped = {"TENURE_ADDR": guide.bao.address, "BAO_ADDR": guide.tenure.address}
    guide.fails(block("mount apps").replace("apps", "swapped"), "BAO_ADDR is a Tenure", **swapped)
    same("swapped/" in guide.tenure.call("GET", "sys/mounts")["data"], False)


def empty_namespace_variable(guide: Guide) -> None:
    """`bao secrets disable` must not delete a mount in another namespace than the copy's."""
    create_namespace(guide, "stale")
    guide.tenure.call("POST", "stale/sys/mounts/apps", {"type": "kv"})
    variables = {"TENURE_NAMESPACE": "", "BAO_NAMESPACE": "", "VAULT_NAMESPACE": "stale"}

    # The two programs disagree on whether an empty variable is set.
    same("stale" in guide.run("tenure policy list", **variables).split(), True)
    same("stale/" in guide.run("bao namespace list", **variables).split(), True)
    guide.fails(block("mount apps"), "same namespace", **variables)
