"""Checks that the OpenAPI document is valid, and that the server has the routes that it describes."""

import re
import sys
import tempfile
from pathlib import Path
from typing import Any

from launcher import DevServer, dev_server
from openapi_spec_validator import OpenAPIV30SpecValidator

DOCUMENT = "sys/internal/specs/openapi"


def mount_every_type(server: DevServer) -> None:
    """Mounts each type that the error for an unknown type lists."""
    for route in ("sys/mounts", "sys/auth"):
        _, response = server.request("POST", f"{route}/unknown", {"type": "unknown"})
        for name in response["errors"][0].split("available types: ")[1].split(", "):
            server.call("POST", f"{route}/{name}", {"type": name})
    server.call("POST", "sys/mounts/team/%7Bodd%7D%20name", {"type": "kv"})


def operations(document: Any) -> list[tuple[str, str, Any]]:
    return [
        (method.upper(), path, operation)
        for path, item in document["paths"].items()
        for method, operation in item.items()
        if method != "parameters" and not method.startswith("x-")
    ]


def missing_routes(server: DevServer, document: Any) -> list[str]:
    """Sends every operation that cannot disturb the server, and returns those without a route."""
    missing = []
    for method, path, operation in operations(document):
        if method != "GET" and path.startswith(("/sys/", "/auth/token/")):
            continue
        is_list = any(parameter["name"] == "list" for parameter in operation.get("parameters", []))
        query = "?list=true" if is_list else "?type=irrevocable" if path == "/sys/leases" else ""
        target = re.sub(r"\{\w+\}", "x", path[1:]) + query
        status, response = server.request(method, target, None if method == "GET" else {})
        message = " ".join((response or {}).get("errors", []))

        # An unknown issuer or key is a 500, as hvac and Terraform expect.
        if re.match("unable to find PKI (issuer|key) for reference", message):
            continue

        if status in (405, 500) or (status == 404 and re.search("no handler|unsupported", message)):
            missing.append(f"{method} {target}: {status} {message}")
    return missing


def main() -> None:
    with tempfile.TemporaryDirectory() as home, dev_server(sys.argv[1], Path(home)) as server:
        mount_every_type(server)
        document = server.call("GET", DOCUMENT)
        for variant in (document, server.call("GET", f"{DOCUMENT}?generic_mount_paths=true")):
            OpenAPIV30SpecValidator(variant).validate()
        for path in ("/transit/encrypt/{name}", "/auth/approle/login", "/sys/tools/hash"):
            if path not in document["paths"]:
                sys.exit(f"{path} is not described")
        if missing := missing_routes(server, document):
            sys.exit("described, but not served:\n" + "\n".join(missing))
    print(f"OpenAPI: {len(operations(document))} operations on {len(document['paths'])} paths are valid")


if __name__ == "__main__":
    main()
