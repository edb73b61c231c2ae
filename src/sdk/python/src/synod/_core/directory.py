"""What a client knows about its group: the nodes, their CA, and its grant or certificate."""

import asyncio
import contextlib
import dataclasses
import http.client
import json
import math
import os
import random
import ssl
from collections import deque

from google.protobuf.message import Message

from synod._core import settings, transport
from synod._core.credentials import RELOAD_SECONDS, CredentialSet
from synod._core.failure import Failure
from synod._core.runtime import Shared, Tasks, log, now, within
from synod._core.schema import Request
from synod._core.settings import ControllerSettings, Settings
from synod._core.transport import Metadata
from synod._errors import Code, SynodError
from synod._wire import rpc

_CALL_SECONDS = 5
# Minimum time between two requests to the API server, and between two searches for nodes.
_REFRESH_SECONDS = 2
_CONFIG_MAP = "synod-controller-ca"


def _published_ca(namespace: str) -> str:
    """Reads the CA certificate of the controller from the API server. Blocks."""
    host, port = os.environ.get("KUBERNETES_SERVICE_HOST", ""), os.environ.get("KUBERNETES_SERVICE_PORT", "443")
    what = f'ConfigMap "{_CONFIG_MAP}" in namespace "{namespace}"'
    token = settings.read_file(settings.SERVICE_ACCOUNT / "token", "token file", Code.UNAUTHENTICATED)
    headers = {"Authorization": settings.bearer(token, "the token of the pod"), "Accept": "application/json"}
    try:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(settings.SERVICE_ACCOUNT / "ca.crt")
        connection = http.client.HTTPSConnection(host, int(port), timeout=_CALL_SECONDS, context=context)
        with contextlib.closing(connection):
            connection.request("GET", f"/api/v1/namespaces/{namespace}/configmaps/{_CONFIG_MAP}", headers=headers)
            with connection.getresponse() as response:
                status, body = response.status, response.read(4 << 20)
        pem = json.loads(body)["data"]["ca.crt"] if status == 200 else ""
    except (OSError, http.client.HTTPException, ValueError, LookupError, TypeError) as error:
        message = f'cannot read "ca.crt" of {what} from the API server at {host}:{port}: {error!r}'
        raise SynodError(Code.UNAVAILABLE, message) from None
    if status != 200:
        hints = {
            401: "the API server rejected the token of the pod",
            403: f"permission denied: bind the Role {_CONFIG_MAP} to the ServiceAccount",
            404: "it does not exist: if the operator runs in another namespace, set SYNOD_CONTROLLER",
        }
        raise SynodError(Code.UNAVAILABLE, f"cannot read {what}: {hints.get(status, f'HTTP status {status}')}")
    if not isinstance(pem, str) or "-----BEGIN" not in pem:
        raise SynodError(Code.UNAVAILABLE, f'invalid {what}: "ca.crt" has no certificate')
    return settings.certificates(pem, what, Code.UNAVAILABLE)


class _Controller:
    def __init__(self, options: ControllerSettings) -> None:
        self._options = options
        self._ca: str | SynodError | None = options.ca
        self._published = options.address.scheme == "https" and options.ca is None
        self._ca_read, self._ca_doubted = -math.inf, True
        self.name = f"the controller at {options.address.target}"

    async def call[R: Message](self, request: Request[R]) -> R:
        if self._published and self._ca_doubted and now() >= self._ca_read + _REFRESH_SECONDS:
            try:
                self._ca = await asyncio.to_thread(_published_ca, self._options.address.operator_namespace() or "")
                self._ca_doubted = False
            except SynodError as error:
                self._ca = self._ca if isinstance(self._ca, str) else error
            self._ca_read = now()
        if isinstance(self._ca, SynodError):
            raise SynodError(self._ca.code, self._ca.message)
        metadata, ca = self._options.metadata(), self._ca

        async def ask() -> R:
            channel = await transport.open_channel(self._options.address.target, self.name, ca)
            with contextlib.closing(channel):
                return await channel.unary(request, metadata, _CALL_SECONDS)

        try:
            return await within(_CALL_SECONDS, ask(), lambda: Failure.silence(self.name))
        except Failure as failure:
            self._ca_doubted |= failure.code is Code.UNAVAILABLE
            raise Failure(failure.code, failure.message) from None


class Directory:
    """Finds the nodes, and keeps the grant valid."""

    def __init__(self, options: Settings, tasks: Tasks) -> None:
        self._tasks = tasks
        self._load = Shared(tasks, self._ask)
        self._asked = -math.inf
        self._renewal: asyncio.Task[None] | None = None
        self._reloads: asyncio.Task[None] | None = None
        self._use(options)

    def _use(self, options: Settings) -> None:
        if self._renewal is not None:
            self._renewal.cancel()
        self.options = options
        self._controller = _Controller(options.controller) if options.controller else None
        self._addresses = list(options.addresses)
        self._untried = deque(self._addresses)
        self._last = ""
        self.known = self._controller is None
        self.ca = options.ca
        self.credentials: CredentialSet | None = None
        self.grant: Metadata = ()
        self.group = f"{options.namespace}/{options.group}" if options.namespace and options.group else options.group

    def confirm(self, group: str) -> None:
        """Keeps the group that a node has described."""
        namespace, _, name = group.rpartition("/")
        self.group = group
        self.options = dataclasses.replace(self.options, namespace=namespace, group=name)

    async def refresh(self, seconds: float) -> bool:
        """Asks the controller for the nodes and a new grant. Returns false if there is no controller."""
        if (controller := self._controller) is None:
            return False
        await self._load.result(seconds, lambda: Failure.silence(controller.name, sent=False))
        return True

    def reload(self) -> CredentialSet | None:
        """Applies renewed files, now and from now on. Returns those in effect, if the client has a directory."""
        if (files := self.options.files) is None:
            return None
        if self._reloads is None:
            self._reloads = self._tasks.spawn(self._keep_reloading())
        if (renewed := files.reload()) is not self.credentials:
            self.credentials = renewed
            if renewed.addresses:
                self._addresses = list(renewed.addresses)
            self._untried = deque(self._addresses)
            if self._last in self._addresses:
                # The next node might be down.
                self._untried.rotate(-self._addresses.index(self._last))
        return renewed

    async def _keep_reloading(self) -> None:
        while True:
            await asyncio.sleep(RELOAD_SECONDS)
            self.reload()

    def next_address(self) -> str:
        """Returns the nodes in turn. After all of them, it asks the controller again without waiting for it."""
        if not self._untried:
            self._untried.extend(self._addresses)
            if self._controller is not None and now() >= self._asked + _REFRESH_SECONDS:
                self._load.start()
        self._last = self._untried.popleft()
        return self._last

    def candidates(self, address: str, count: int) -> list[str]:
        """Returns the addresses after this one. The only address can be a Service, which has other nodes."""
        if len(self._addresses) == 1:
            return self._addresses * count
        index = self._addresses.index(address) if address in self._addresses else -1
        return (self._addresses[index + 1 :] + self._addresses[: max(index, 0)])[:count]

    def moved_to(self, address: str) -> None:
        """Continues the turns after this address."""
        self._last, self._untried = address, deque(self.candidates(address, len(self._addresses)))

    async def _ask(self) -> None:
        assert self._controller is not None
        self._asked, options = now(), self.options
        namespace, name = self.group.split("/") if self.known else (options.namespace, options.group)
        try:
            group = await self._controller.call(rpc.Controller.GetGroup(namespace=namespace, name=name))
        except Failure as failure:
            if failure.code not in (Code.NOT_FOUND, Code.FORBIDDEN) or not options.addresses:
                raise
            advice = "for a node without TLS that the controller does not know, start its address with http://"
            raise Failure(failure.code, f"{failure.message}; {advice}") from None
        members = [(member.id != part.leader, member.endpoint) for part in group.partitions for member in part.members]
        members.sort(key=lambda member: (member[0], random.random()))
        addresses = list(options.addresses or dict.fromkeys(endpoint for _, endpoint in members if endpoint))
        if not addresses:
            raise SynodError(Code.UNAVAILABLE, f'group "{group.name}" has no nodes yet: {group.message}')
        if options.ca == "" and not group.ca_pem:
            advice = "remove https:// from the addresses, and pass them to connect"
            raise SynodError(Code.INVALID, f'group "{group.name}" does not use TLS: {advice}')
        if set(addresses) != set(self._addresses):
            self._addresses, self._untried = addresses, deque(addresses)
        self.ca = options.ca or group.ca_pem or None
        if group.requires_grant:
            ask = rpc.Controller.GetGrant(
                namespace=group.namespace, name=group.name, applications=[options.application]
            )
            granted = await self._controller.call(ask)
            self.grant = (("synod-grant-bin", granted.grant),) if granted.grant else ()
            if self._renewal is not None:
                self._renewal.cancel()
            if granted.grant:
                self._renewal = self._tasks.spawn(self._renew(granted.lifetime_ms / 1000))
        self.group, self.known = f"{group.namespace}/{group.name}", True

    async def _renew(self, lifetime: float) -> None:
        """Asks after half of the lifetime, and again until a new grant cancels this task."""
        await asyncio.sleep(max(lifetime / 2, 0.1))
        while True:
            await asyncio.wait([load := self._load.start()])
            if not load.cancelled() and (error := load.exception()) is not None:
                log.warning("cannot renew the grant, will retry: %s", error)
            await asyncio.sleep(min(max(lifetime / 20, 0.1), 10))
