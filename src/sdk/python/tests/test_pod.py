"""A client in a pod: the CA from the API server, the token, TLS and grants."""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any

import pytest
from cluster import CONTROLLER_HOST, GROUP, Controller, Identity, Node, api_server
from expect import PATIENCE, connect_briefly, eventually, fails, take

import synod
from synod._core import settings
from synod._core.runtime import _Loop
from synod.testing import Group


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with contextlib.ExitStack() as scope:
        yield Node(tmp_path_factory.mktemp("node"), scope)


@pytest.fixture
def controller(node: Node, monkeypatch: pytest.MonkeyPatch) -> Iterator[Controller]:
    """Turns the process into a pod."""
    connect = _Loop.create_connection

    async def resolve(loop: _Loop, protocol: Any, host: str, port: int, **options: Any) -> Any:
        """Stands in for the DNS of the cluster. The certificate must still have the name of the Service."""
        if (host, port) == (CONTROLLER_HOST, 5679):
            host, port = "127.0.0.1", int(controller.address.rpartition(":")[2])
        assert host == "127.0.0.1"
        return await connect(loop, protocol, host, port, **options)

    with contextlib.closing(Controller(node)) as controller, api_server(settings.SERVICE_ACCOUNT, controller) as port:
        settings.POD_TOKEN.write_text("first\n")
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(port))
        monkeypatch.setattr(_Loop, "create_connection", resolve)
        yield controller


def test_pod_needs_no_arguments_and_follows_a_new_token_and_ca(controller: Controller) -> None:
    controller.claimed_lifetime = 0.4
    with synod.connect() as client:
        assert (client.group, client.counter("starts").increment()) == (GROUP, 1)
        assert set(controller.tokens) == {"Bearer first"}
        controller.token = "second"
        settings.POD_TOKEN.write_text("second")
        controller.replace_ca()
        grants = controller.grants
        eventually(lambda: controller.grants > grants + 1)
        assert (client.counter("starts").increment(), controller.tokens[-1]) == (2, "Bearer second")


def test_calls_and_streams_outlive_their_grant(controller: Controller) -> None:
    controller.lifetime = 2
    with synod.connect(timeout=PATIENCE) as client, client.counter("hits").watch() as changes:
        controller.lifetime, grants, hits = 600, controller.grants, []

        def renewed() -> bool:
            hits.append(client.counter("hits").increment())
            return controller.grants > grants

        eventually(renewed)
        assert [take(changes).value for _ in hits] == hits == list(range(1, len(hits) + 1))


def test_rejected_token_is_reported_and_the_default_token_is_never_sent(controller: Controller) -> None:
    settings.POD_TOKEN.unlink()
    with fails("UNAUTHENTICATED", "invalid token"):
        synod.connect(timeout=PATIENCE)
    assert controller.tokens == [""]


def test_untrusted_controller_gets_no_token(controller: Controller) -> None:
    with fails("UNAVAILABLE", "CERTIFICATE_VERIFY_FAILED"):
        connect_briefly(controller_ca=Identity().pem.decode())
    assert controller.tokens == []


def test_denied_config_map_is_named(controller: Controller) -> None:
    (settings.SERVICE_ACCOUNT / "token").write_text("other")
    with fails("UNAVAILABLE", "bind the Role synod-controller-ca"):
        connect_briefly()


def test_address_of_a_node_needs_a_controller_for_the_grant(node: Node, controller: Controller) -> None:
    with fails("UNAUTHENTICATED", "pass `controller`"):
        synod.connect(node.address, ca=node.ca.pem.decode(), timeout=PATIENCE)
    address, ca = f"https://{controller.address}", controller.ca.pem.decode()
    with synod.connect(f"https://{node.address}", controller=address, controller_ca=ca, token="first") as client:
        assert client.value("outside").set("a").version > 0


def test_address_in_a_pod_gets_the_ca_and_the_grant(node: Node, controller: Controller) -> None:
    with synod.connect(node.address, timeout=PATIENCE) as client:
        assert (client.group, client.value("address").set("a").version > 0) == (GROUP, True)
    assert controller.grants == 1


@pytest.mark.parametrize("service", ["a-p1x", "a-p1x-p0", "a-p1x-p12-peers", "a-p1x-p0-2.a-p1x-p0-peers"])
def test_service_or_pod_names_its_group(controller: Controller, service: str) -> None:
    found = settings.resolve(f"{service}.bank.svc:5678", None, None, None, None, None, None, None, None, None, 1)
    assert (found.namespace, found.group) == ("bank", "a-p1x")


def test_denial_never_falls_back_to_plain_text(controller: Controller, synod_group: Group) -> None:
    (settings.SERVICE_ACCOUNT / "namespace").write_text("default")
    with fails("FORBIDDEN", "start its address with http://"):
        synod.connect(synod_group.addresses, timeout=PATIENCE)


def test_failed_handshake_never_falls_back_to_plain_text(controller: Controller, synod_group: Group) -> None:
    with fails("UNAVAILABLE", "SSL"):
        connect_briefly(addresses=synod_group.addresses)


def test_unusable_controller_never_falls_back_to_plain_text(
    controller: Controller, synod_group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST")
    with fails("INVALID", "no CA certificate for the controller"):
        synod.connect(synod_group.addresses, timeout=PATIENCE)


def test_plain_text_address_needs_no_controller_in_a_pod(controller: Controller, synod_group: Group) -> None:
    with synod.connect([f"http://{address}" for address in synod_group.addresses], timeout=PATIENCE) as client:
        assert (client.group, client.counter("plain").increment()) == ("default/test", 1)
    assert controller.tokens == []


def test_named_group_never_falls_back_to_plain_text(controller: Controller, synod_group: Group) -> None:
    with fails("UNAVAILABLE", "SSL"):
        connect_briefly(addresses=synod_group.addresses, group="main")


def test_debug_log_has_no_token(controller: Controller, caplog: pytest.LogCaptureFixture) -> None:
    controller.token = "a-secret"
    with caplog.at_level("DEBUG"), synod.connect(token="a-secret", timeout=PATIENCE) as client:
        client.value("logged").set("a-secret")
    assert controller.tokens
    assert "a-secret" not in caplog.text


def outside(monkeypatch: pytest.MonkeyPatch, controller: str, behind: str, *, opens: bool = False) -> None:
    """Lists a load balancer for a node. No other node responds, or with `opens` only after the balancer was tried."""
    connect, tried = _Loop.create_connection, asyncio.Event()

    async def route(loop: _Loop, protocol: Any, host: str, port: int, **options: Any) -> Any:
        if port == 1:
            port = int(behind.rpartition(":")[2])
            if opens:
                tried.set()
        elif not controller.endswith(f":{port}"):
            await tried.wait()
        return await connect(loop, protocol, host, port, **options)

    monkeypatch.setattr(_Loop, "create_connection", route)
    monkeypatch.setenv("SYNOD_CONTROLLER", controller)
    monkeypatch.setenv("SYNOD_ADDRESSES", "127.0.0.1:1")


def test_variables_connect_through_a_load_balancer(
    node: Node, controller: Controller, monkeypatch: pytest.MonkeyPatch
) -> None:
    outside(monkeypatch, f"https://{controller.address}", node.address)
    monkeypatch.setenv("SYNOD_CONTROLLER_CA", controller.ca.pem.decode())
    with synod.connect(timeout=PATIENCE) as client:
        assert (client.group, client.counter("balanced").increment()) == (GROUP, 1)


def test_variable_for_another_group_does_not_fail_a_client_with_slow_nodes(
    controller: Controller, synod_group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    outside(monkeypatch, f"https://{controller.address}", synod_group.addresses[0], opens=True)
    monkeypatch.setenv("SYNOD_TLS_DIR", "missing")
    with synod.connect(controller_ca=controller.ca.pem.decode(), timeout=PATIENCE) as client:
        assert (client.group, client.counter("slow").increment()) == (GROUP, 1)


def test_variable_never_replaces_the_nodes_of_a_group_without_tls(
    synod_group: Group, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    outside(monkeypatch, synod_group.controller, synod_group.addresses[0])

    def explains() -> bool:
        with pytest.raises(synod.SynodError) as failure:
            synod.connect(timeout=1)
        assert failure.value.retryable
        return "does not use TLS" in caplog.text

    eventually(explains)
