"""Usage: main.py TENURE_BINARY BAO_BINARY"""

import sys
import tempfile
from pathlib import Path

import environment
import kv
import policies
import transit
from guide import Guide
from launcher import dev_server

# Later checks use the mounts of earlier ones.
CHECKS = [
    kv.common_task,
    kv.names_and_values,
    kv.versions_and_settings,
    kv.unsupported_data,
    kv.incomplete_lists,
    kv.large_directory,
    kv.namespaces,
    environment.several_nodes,
    environment.pasted_token,
    environment.plaintext_proxy,
    environment.namespace_variables,
    environment.dropped_namespace_header,
    environment.tenure_as_destination,
    environment.empty_namespace_variable,
    transit.keys,
    transit.rejected_names,
    policies.common_task,
    policies.other_tokens_leases,
    policies.second_run,
    policies.rejected,
]


def main(binary: str, bao_binary: str) -> None:
    with tempfile.TemporaryDirectory(prefix="tenure-openbao-") as directory:
        homes = [Path(tempfile.mkdtemp(dir=directory)) for _ in range(3)]

        with dev_server(binary, homes[0]) as tenure, dev_server(bao_binary, homes[1]) as bao:
            guide = Guide(binary, bao_binary, homes[2], tenure, bao)
            for run_check in CHECKS:
                run_check(guide)
                print(f"ok   {run_check.__module__}.{run_check.__name__}", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
