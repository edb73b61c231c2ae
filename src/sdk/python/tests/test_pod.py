"""A client in a pod: the CA from the API server, the token, TLS and grants."""

import contextlib
from collections.abc import Iterator

import grpc
import pytest
from cluster import CONTROLLER_HOST, GROUP, Controller, Identity, Node, api_server
from expect import PATIENCE, connect_briefly, eventually, fails, take

import synod
from synod._core import settings, transport


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with contextlib.ExitStack() as scope:
        yield Node(tmp_path_factory.mktemp("node"), scope)


@pytest.fixture
def controller(node: Node, monkeypatch: pytest.MonkeyPatch) -> Iterator[Controller]:
    """Turns the process into a pod."""
    open_channel = transport.open_channel

    def resolve(target: str, ca: str | None, identity: tuple[bytes, ...] = ()) -> grpc.aio.Channel:
        """Stands in for the DNS of the cluster. The certificate must still have the name of the Service."""
        if target != f"{CONTROLLER_HOST}:5679":
            assert target.startswith("127.0.0.1:")
            return open_channel(target, ca, identity)
        options = [("grpc.ssl_target_name_override", CONTROLLER_HOST), *transport._OPTIONS]
        return grpc.aio.secure_channel(controller.address, grpc.ssl_channel_credentials(ca.encode()), options)

    with contextlib.closing(Controller(node)) as controller, api_server(settings.SERVICE_ACCOUNT, controller) as port:
        settings.POD_TOKEN.write_text("first\n")
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
        monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(port))
        monkeypatch.setattr(transport, "open_channel", resolve)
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
