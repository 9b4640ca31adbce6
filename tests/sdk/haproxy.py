"""Runs a real HAProxy in front of all nodes. Clients reach it without TLS."""

import csv
import os
import socket
from pathlib import Path

from cluster import Cluster
from launcher import free_ports, spawn, wait_until_up

# HAProxy's default limit for one HTTP/2 connection.
MAX_STREAMS = 100


class HAProxy:
    def __init__(self, cluster: Cluster, home: Path) -> None:
        [port] = free_ports(1)
        self.url = f"http://127.0.0.1:{port}"
        self._home = home

        servers = "\n".join(
            f"server node{number} {address.removeprefix('https://')}"
            for number, address in enumerate(cluster.addresses, 1)
        )
        home.mkdir()
        (home / "config").write_text(f"""
            global
                maxconn 400
                stats socket {home}/stats
            listen tenure
                mode http
                balance roundrobin
                timeout connect 10s
                timeout client 1h
                timeout server 1h
                bind 127.0.0.1:{port} proto h2
                default-server ssl ca-file {cluster.ca_file} alpn h2
                {servers}\n""")

    def start(self) -> None:
        log = self._home / "log"
        environment = {"PATH": os.environ["PATH"] + ":/usr/sbin"}
        self._process = spawn(["haproxy", "-db", "-f", self._home / "config"], log, environment)

        wait_until_up(self._process, log, self._is_up)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def open_calls(self) -> int:
        """Returns the number of calls and streams in progress."""
        with socket.socket(socket.AF_UNIX) as stats:
            stats.connect(str(self._home / "stats"))
            stats.sendall(b"show stat\n")
            with stats.makefile() as lines:
                [row] = [row for row in csv.DictReader(lines) if row["svname"] == "BACKEND"]

        return int(row["scur"])

    def _is_up(self) -> bool:
        try:
            self.open_calls()
        except OSError:
            return False
        return True
