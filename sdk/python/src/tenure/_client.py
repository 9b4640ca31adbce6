"""The configuration that both clients share, and the blocking client."""

from __future__ import annotations

import copy
import dataclasses
import math
import os
from collections.abc import Sequence
from typing import Any, TypeVar

from ._auth import AuthMethod, TokenInfo
from ._caller import Caller
from ._calls import Calls
from ._credentials import Lease
from ._errors import ConfigError
from ._files import StrPath, read_text
from ._kv import Kv
from ._lease_renewer import LeaseRenewer
from ._lease_watch import LeaseWatch
from ._maintained_lease import MaintainedLease
from ._namespace import namespace_from_env, parse_namespace
from ._pki import Pki
from ._runtime import BLOCKING, Runtime, blocking
from ._secret import Secret
from ._session import Session
from ._tls_files import TlsSettings
from ._transit import Transit
from ._transport import Transport
from ._worker import check_not_forked
from .v1 import lease_pb2

C = TypeVar("C", bound="BaseClient")

DEFAULT_TIMEOUT_S = 10.0


class BaseClient:
    """The settings and connections of a client."""

    _runtime: Runtime

    def __init__(
        self,
        addresses: str | Sequence[str],
        *,
        token: str | Secret | None = None,
        namespace: str | None = None,
        ca_cert: StrPath | None = None,
        client_cert: StrPath | None = None,
        client_key: StrPath | None = None,
        tls_server_name: str | None = None,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> None:
        check_not_forked()
        listed = addresses.split(",") if isinstance(addresses, str) else addresses
        urls = [url.strip().rstrip("/") for url in listed if url.strip()]
        if not urls:
            raise ConfigError("no server address is configured")
        secret, timeout = _check_token(token), _check_timeout(timeout)
        namespace = parse_namespace(namespace)
        tls = TlsSettings(ca_cert, client_cert, client_key, tls_server_name)
        transport = Transport(urls, tls)
        self._caller = Caller(transport, self._runtime, timeout, secret, namespace=namespace)

    @classmethod
    def from_env(
        cls: type[C],
        *,
        use_agent: bool = False,
        use_token_file: bool = False,
        namespace: str | None = None,
    ) -> C:
        """Creates a client from the environment variables that the CLI also reads.

        These are `TENURE_ADDR`, `TENURE_TOKEN`, `TENURE_CACERT`, `TENURE_CLIENT_CERT`,
        `TENURE_CLIENT_KEY` and `TENURE_TLS_SERVER_NAME`, or the same names with `VAULT_`. The first
        non-empty one of `TENURE_NAMESPACE`, `BAO_NAMESPACE` and `VAULT_NAMESPACE` is the namespace.

        Args:
            use_agent: Prefer `TENURE_AGENT_ADDR` to `TENURE_ADDR`.
            use_token_file: Without `TENURE_TOKEN`, read `~/.tenure-token` or `~/.vault-token`.
            namespace: Use this namespace, whatever the variables contain.

        Raises:
            ConfigError: A setting is invalid.
        """

        def variable(name: str) -> str | None:
            return os.environ.get(f"TENURE_{name}") or os.environ.get(f"VAULT_{name}") or None

        addresses = (variable("AGENT_ADDR") if use_agent else None) or variable("ADDR")
        if addresses is None:
            hint = "; to use the agent's address, pass use_agent=True"
            raise ConfigError(f"TENURE_ADDR is not set{hint if variable('AGENT_ADDR') else ''}")
        return cls(
            addresses,
            token=variable("TOKEN") or (_read_token_file() if use_token_file else None),
            namespace=namespace_from_env() if namespace is None else namespace,
            ca_cert=variable("CACERT"),
            client_cert=variable("CLIENT_CERT"),
            client_key=variable("CLIENT_KEY"),
            tls_server_name=variable("TLS_SERVER_NAME"),
        )

    def with_token(self: C, token: str | Secret | None) -> C:
        """Returns a copy that shares the connections, and sends another token or none.

        Closing the copy also closes the original, with its sessions and maintained leases.
        """
        return self._with(token=_check_token(token), session=None)

    def with_namespace(self: C, namespace: str) -> C:
        """Returns a copy in another namespace, with the same connections and token or session.

        The path starts at the root, which `""` and `"root"` select.
        """
        return self._with(namespace=parse_namespace(namespace))

    @property
    def namespace(self) -> str:
        """The path of the client's namespace, such as `shop/eu/`, or empty for the root."""
        return self._caller.namespace

    def with_timeout(self: C, timeout: float) -> C:
        """Returns a copy that shares the connections, and has another time limit."""
        return self._with(timeout=_check_timeout(timeout))

    def _with(self: C, **changes: Any) -> C:
        client = copy.copy(self)
        client._caller = dataclasses.replace(self._caller, **changes)
        return client

    @classmethod
    def _sharing(cls: type[C], other: BaseClient) -> C:
        """Returns a client of this class with the connections and token of any other."""
        client = cls.__new__(cls)
        client._caller = dataclasses.replace(other._caller, runtime=cls._runtime)
        return client

    def __repr__(self) -> str:
        namespace = f", namespace={self.namespace!r}" if self.namespace else ""
        return f"Client({[node.address for node in self._caller.transport.nodes]}{namespace})"


class Client(BaseClient):
    """A thread-safe client for one cluster. It connects on its first call.

    Calls go to the node that last responded, and move to the next address if that node fails.
    Server certificates are always verified.

    Args:
        addresses: URLs such as `https://host:8200`, as a sequence or separated by commas.
        token: The token to send with every call.
        namespace: The namespace of calls, logins and watches, such as `shop/eu`.
        ca_cert: A PEM file with the CA certificates to trust instead of the system's.
        client_cert: A PEM file with the client certificate, for mutual TLS.
        client_key: A PEM file with the client certificate's key.
        tls_server_name: The name to verify in server certificates, instead of the address's host.
        timeout: The time limit of a call in seconds, including retries.
    """

    _runtime = BLOCKING

    def close(self) -> None:
        """Closes the connections, and with them all copies, sessions, handles and watches."""
        self._caller.transport.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def kv(self) -> Kv:
        """The kv engine."""
        return Kv(self._caller)

    @property
    def transit(self) -> Transit:
        """The transit engine at its default mount."""
        return Transit(self._caller)

    @property
    def pki(self) -> Pki:
        """The pki engine at its default mount."""
        return Pki(self._caller)

    def login(self, method: AuthMethod) -> TokenInfo:
        """Logs in once. Pass the token to `with_token`, or use `session` to stay logged in."""
        return method.login(self.with_token(None))

    def session(self, method: AuthMethod) -> Session:
        """Logs in, and returns a session that stays logged in. Raises if the first login fails."""
        return Session(self, method)

    def maintain_lease(self, lease: str | Lease, increment: float | None = None) -> MaintainedLease:
        """Renews a lease now, and then in the background until it is lost. It is never replaced.

        Each renewal requests `increment` seconds, by default the lease's last TTL. Raises if the
        first renewal fails, but a lease that cannot be extended is held until it expires.
        A session's client keeps using the token that it has now.

        The leases of a client and its copies share one thread for renewals. The first eight tokens
        have a watch each, and further tokens share one for each namespace and 1,000 tokens. No
        watch covers a lease in another namespace, and a shared watch covers no lease that is
        renewed through `sudo`. The next renewal finds such a lease's revocation. A use-limited
        token also spends uses on the watch.
        """
        lease_id = lease if isinstance(lease, str) else lease.id
        return MaintainedLease(LeaseRenewer(self._caller, lease_id, increment))

    def watch_leases(
        self,
        prefix: str = "",
        *,
        accessor: str = "",
        start_revision: int | None = None,
        payloads: bool = False,
        ends_only: bool = False,
    ) -> LeaseWatch:
        """Watches the caller's leases under a prefix, or with `sudo`, the leases of all tokens.

        Returns once the watch has started, so that it reports every later event.

        Args:
            accessor: Watch only this token and its leases.
            start_revision: The first revision to report. By default, the watch starts now.
            payloads: Watch all leases whose payloads the caller may read, and include those.
            ends_only: Report only expiries and revocations.
        """
        request = lease_pb2.WatchRequest(
            prefix=prefix,
            accessor=accessor,
            start_revision=start_revision,
            payloads=payloads,
            ends_only=ends_only,
        )
        return LeaseWatch(self._caller, request)

    @property
    def _calls(self) -> Calls:
        return Calls(self._caller)

    call = blocking(Calls.call)
    create_token = blocking(Calls.create_token)
    lookup_token = blocking(Calls.lookup_token)
    lookup_self = blocking(Calls.lookup_self)
    lookup_accessor = blocking(Calls.lookup_accessor)
    renew_token = blocking(Calls.renew_token)
    renew_self = blocking(Calls.renew_self)
    renew_accessor = blocking(Calls.renew_accessor)
    revoke_token = blocking(Calls.revoke_token)
    revoke_self = blocking(Calls.revoke_self)
    revoke_accessor = blocking(Calls.revoke_accessor)
    grant_lease = blocking(Calls.grant_lease)
    lookup_lease = blocking(Calls.lookup_lease)
    renew_lease = blocking(Calls.renew_lease)
    revoke_lease = blocking(Calls.revoke_lease)
    list_leases = blocking(Calls.list_leases)
    seal_status = blocking(Calls.seal_status)
    init = blocking(Calls.init)
    unseal = blocking(Calls.unseal)
    reset_unseal = blocking(Calls.reset_unseal)
    seal = blocking(Calls.seal)
    issue_database_credential = blocking(Calls.issue_database_credential)
    get_static_credential = blocking(Calls.get_static_credential)
    issue_aws_credential = blocking(Calls.issue_aws_credential)
    read = blocking(Calls.read)
    write = blocking(Calls.write)
    patch = blocking(Calls.patch)
    delete = blocking(Calls.delete)
    list = blocking(Calls.list)


def _read_token_file() -> str | None:
    """Returns the token that `tenure login`, the dev server or the Vault CLI stored."""
    for path in map(os.path.expanduser, ("~/.tenure-token", "~/.vault-token")):
        if os.path.isabs(path) and os.path.exists(path) and (token := read_text("the token", path)):
            return token
    return None


def _check_token(token: str | Secret | None) -> Secret | None:
    if token is None:
        return None
    secret = Secret(token)
    if not secret.expose() or not all("!" <= character <= "~" for character in secret.expose()):
        raise ConfigError("the token is empty or contains invalid characters")
    return secret


def _check_timeout(timeout: float) -> float:
    if not 0 < timeout < math.inf:
        raise ConfigError("timeout must be a positive number of seconds")
    return timeout
