"""Scenarios for the seal methods, which act on the client's first address only."""

import os
import socket
from collections.abc import Callable

from cluster import TIMEOUT_S, wait_until
from launcher import free_ports, spawn_node
from scenario import SHORT_TIMEOUT_S, Scenario, expect


def start_node(s: Scenario) -> str:
    """Starts an uninitialized node outside the cluster, and returns its address."""
    home = s.cluster.home / s.name
    home.mkdir()
    api, peer = free_ports(2)
    process = spawn_node(s.cluster.binary, home, (api, peer), os.environ, 'node_id = "single"')
    s.cleanup.enter_context(process)
    s.cleanup.callback(process.kill)

    address = f"http://127.0.0.1:{api}"
    wait_until("the node listens", lambda: s.cluster.status(address, "sys/seal-status"))
    return address


def seal_methods(s: Scenario) -> None:
    """The first node is initialized, unsealed and sealed, while other calls use the second."""
    first = start_node(s)
    second = s.start_proxy()
    addresses = [first, second.url]
    s.put("a")
    s.driver.call("connect", addresses=addresses, token=s.new_token(), timeout=TIMEOUT_S)
    expect(s.get(), "a")

    expect(s.driver.call("seal_status"), {"initialized": False, "sealed": True})
    keys = s.driver.call("init", shares=3, threshold=2)
    expect(len(set(keys["shares"])), 3)

    expect(s.driver.call("unseal", share=keys["shares"][0])["sealed"], True)
    expect(s.driver.call("unseal", share=keys["shares"][2])["sealed"], False)
    wait_until("the node is active", lambda: s.cluster.status(first, "sys/health") == 200)
    expect(s.driver.call("seal_status"), {"initialized": True, "sealed": False})

    # The first node would reject this client's token.
    expect(s.get(), "a")

    s.driver.call("connect", addresses=addresses, token=keys["root_token"], timeout=TIMEOUT_S)
    s.driver.call("seal")
    expect(s.driver.call("seal_status"), {"initialized": True, "sealed": True})

    s.driver.call("connect", addresses=addresses, token=keys["root_token"], timeout=SHORT_TIMEOUT_S)
    s.driver.error("seal")
    expect(second.count("SealService"), 0)


def first_node_is_down(s: Scenario) -> None:
    """The calls fail, and no other node receives them."""
    second = s.start_proxy()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        addresses = [f"http://127.0.0.1:{closed.getsockname()[1]}", second.url]
        # This token cannot seal the cluster that the other scenarios use.
        s.driver.call("connect", addresses=addresses, token="unused", timeout=SHORT_TIMEOUT_S)

        s.driver.error("seal_status")
        s.driver.error("init", shares=1, threshold=1)
        s.driver.error("unseal", share="01" * 33)
        s.driver.error("seal")

    expect(second.count("SealService"), 0)


CONCURRENT: list[Callable[[Scenario], None]] = [seal_methods, first_node_is_down]
