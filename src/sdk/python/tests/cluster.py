"""The servers that a pod meets, on loopback: a node with TLS and grants, a controller and an API server."""

import contextlib
import datetime
import http.server
import ipaddress
import json
import os
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import access_pb2
import admin_pb2
import grpc
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from expect import PATIENCE, eventually

from synod._wire import controller_pb2

GROUP = "shop/main"
CONTROLLER_HOST = "synod-controller.synod-system"
# Nodes accept a grant for this long after its end.
CLOCK_SKEW = 300
ECDSA_P256_SHA256 = 0x0403
WRITE = 2


class Identity:
    """A certificate and its key. Without an issuer, it is a CA."""

    def __init__(self, issuer: Identity | None = None, *names: x509.GeneralName) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name.from_rfc4514_string(f"CN={x509.random_serial_number()}")
        now, day, signer = datetime.datetime.now(datetime.UTC), datetime.timedelta(1), issuer or self
        builder = x509.CertificateBuilder(
            signer.name, self.name, self.key.public_key(), x509.random_serial_number(), now - day, now + day
        ).add_extension(x509.BasicConstraints(issuer is None, None), critical=True)
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        self.certificate = builder.sign(signer.key, hashes.SHA256())
        self.pem = self.certificate.public_bytes(serialization.Encoding.PEM)
        formats = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        self.key_pem = self.key.private_bytes(*formats)


LOOPBACK = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))


def uri(suffix: str) -> x509.GeneralName:
    return x509.UniformResourceIdentifier(f"synod://{GROUP}{suffix}")


class Node:
    """The program `synod node`, with a group of one partition."""

    def __init__(self, directory: Path, scope: contextlib.ExitStack) -> None:
        self.ca = Identity()
        self.operator, own = Identity(self.ca, uri(""), uri("/grants")), Identity(self.ca, LOOPBACK, uri("/0"))
        for name, content in {"ca.crt": self.ca.pem, "tls.crt": own.pem, "tls.key": own.key_pem}.items():
            (directory / name).write_bytes(content)
        command = [os.environ.get("SYNOD", "synod"), "node", "--name=node-0", "--exit-with-parent", "--log=error"]
        command += [f"--tls-dir={directory}", f"--data-dir={directory}/data", f"--wal-segment-bytes={4 << 20}"]
        listen = {}
        for port in ("client", "peer", "admin", "metrics"):
            # The socket reserves the port, and lets the node bind it.
            reserved = scope.enter_context(socket.socket())
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind(("127.0.0.1", 0))
            listen[port] = f"127.0.0.1:{reserved.getsockname()[1]}"
            command.append(f"--{port}-listen={listen[port]}")
        process = scope.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE))
        scope.callback(process.kill)
        self.address = listen["client"]
        self._bootstrap(listen["admin"], listen["peer"])

    def _bootstrap(self, admin: str, peer: str) -> None:
        credentials = grpc.ssl_channel_credentials(self.ca.pem, self.operator.key_pem, self.operator.pem)
        options = [("grpc.enable_http_proxy", 0), ("grpc.initial_reconnect_backoff_ms", 100)]
        with grpc.secure_channel(admin, credentials, options) as channel:

            def call(method: str, **fields: object) -> bytes:
                request = getattr(admin_pb2, f"{method}Request")(group=GROUP, **fields).SerializeToString()
                return channel.unary_unary(f"/synod.admin.v1.Admin/{method}")(request, PATIENCE, wait_for_ready=True)

            def has_level_5() -> bool:
                with contextlib.suppress(grpc.RpcError):
                    return call("RaiseFeatureLevel", level=5) is not None
                return False

            member = admin_pb2.PrepareResponse.FromString(call("Prepare")).member_id
            members = [{"id": member, "node": "node-0", "peer_address": peer, "client_address": self.address}]
            call("Bootstrap", members=members, partitions=1, slots=32_768, bootstrapped_ms=1)
            eventually(has_level_5)


class Controller:
    """Serves the node, and signs grants for callers with the expected token."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.token, self.lifetime, self.claimed_lifetime = "first", 600, 600
        self.tokens: list[str] = []
        self.grants = 0
        self.replace_ca()
        self._server = grpc.server(ThreadPoolExecutor(2))
        methods = {"GetGroup": self._group, "GetGrant": self._grant}
        handlers = {name: grpc.unary_unary_rpc_method_handler(method) for name, method in methods.items()}
        service = grpc.method_handlers_generic_handler("synod.controller.v1.Controller", handlers)
        self._server.add_generic_rpc_handlers([service])
        credentials = grpc.dynamic_ssl_server_credentials(self._certificate(), self._certificate)
        self.address = f"127.0.0.1:{self._server.add_secure_port('127.0.0.1:0', credentials)}"
        self._server.start()

    def replace_ca(self) -> None:
        self.ca = Identity()
        self._identity = Identity(self.ca, x509.DNSName(CONTROLLER_HOST), LOOPBACK)

    def _certificate(self) -> grpc.ServerCertificateConfiguration:
        identity = self._identity
        return grpc.ssl_server_certificate_configuration([(identity.key_pem, identity.pem)])

    def _authenticate(self, context: grpc.ServicerContext) -> None:
        self.tokens.append(header := dict(context.invocation_metadata()).get("authorization", ""))
        if header != f"Bearer {self.token}":
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "invalid token")

    def _group(self, request: bytes, context: grpc.ServicerContext) -> bytes:
        self._authenticate(context)
        if controller_pb2.GetGroupRequest.FromString(request).namespace != "shop":
            context.abort(grpc.StatusCode.PERMISSION_DENIED, "other namespace")
        partitions, ca = [{"members": [{"endpoint": self._node.address}]}], self._node.ca.pem
        group = controller_pb2.Group(
            namespace="shop", name="main", partitions=partitions, ca_pem=ca, requires_grant=True
        )
        return group.SerializeToString()

    def _grant(self, request: bytes, context: grpc.ServicerContext) -> bytes:
        self._authenticate(context)
        wanted = controller_pb2.GetGrantRequest.FromString(request).applications
        applications = [{"application": name, "level": WRITE} for name in wanted]
        expiry, operator = int(time.time() + self.lifetime - CLOCK_SKEW), self._node.operator
        grant = access_pb2.Grant(
            group=GROUP, user="web", expires_s=expiry, applications=applications
        ).SerializeToString()
        signed = access_pb2.SignedGrant(
            grant=grant,
            certificates=[operator.certificate.public_bytes(serialization.Encoding.DER)],
            scheme=ECDSA_P256_SHA256,
            signature=operator.key.sign(b"synod grant v1\0" + grant, ec.ECDSA(hashes.SHA256())),
        )
        self.grants += 1
        lifetime_ms = int(self.claimed_lifetime * 1000)
        return controller_pb2.GetGrantResponse(
            grant=signed.SerializeToString(), lifetime_ms=lifetime_ms
        ).SerializeToString()

    def close(self) -> None:
        self._server.stop(None).wait()


@contextlib.contextmanager
def api_server(service_account: Path, controller: Controller) -> Iterator[int]:
    """Publishes the CA of the controller, and writes the files of a pod. Yields its port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            found = self.path == "/api/v1/namespaces/synod-system/configmaps/synod-controller-ca"
            allowed = self.headers["Authorization"] == "Bearer for-the-api-server"
            body = json.dumps({"data": {"ca.crt": controller.ca.pem.decode()}}).encode()
            self.send_response(404 if not found else 200 if allowed else 403)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    ca = Identity()
    identity, context = Identity(ca, LOOPBACK), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    service_account.mkdir()
    for name, content in {"ca.crt": ca.pem, "namespace": b"shop", "token": b"for-the-api-server"}.items():
        (service_account / name).write_bytes(content)
    (chain := service_account.with_name("api-server.pem")).write_bytes(identity.key_pem + identity.pem)
    context.load_cert_chain(chain)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server.server_port
        server.shutdown()
