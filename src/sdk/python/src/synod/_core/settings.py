"""Settings of a client, from arguments, environment variables and the files of a pod."""

import dataclasses
import os
import re
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from synod._core.convert import Default, Duration, seconds
from synod._core.credentials import CredentialDirectory
from synod._core.runtime import log
from synod._errors import Code, SynodError

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
# Has the audience synod.dev. The token in SERVICE_ACCOUNT is valid for the API server, and is sent only there.
POD_TOKEN = Path("/var/run/secrets/synod.dev/token")
POD_CONTROLLER = "https://synod-controller.synod-system:5679"
LOCAL_CONTROLLER = "http://127.0.0.1:5679"

Certificates = str | os.PathLike[str]
"""CA certificates: PEM text, or the path of a PEM file."""

_NODE_PORT = 5678
_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800}
_LABEL = "[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?"


@dataclass(frozen=True)
class Address:
    """A server. `scheme` is empty if the address has none."""

    scheme: str
    target: str

    @classmethod
    def parse(cls, text: str, default_port: int = 0) -> Address:
        """Parses `host:port`, optionally after `http://` or `https://`."""
        pattern = r"(?:(https?)://)?([\w.-]+|\[[0-9a-fA-F:.]+\])(?::(\d{1,5}))?/?"
        match = re.fullmatch(pattern, text, re.ASCII) if isinstance(text, str) else None
        if match is None or not 0 < (port := int(match[3] or default_port)) < 65536:
            raise SynodError(Code.INVALID, f"invalid address {text!r}: use host:port or https://host:port")
        return cls(match[1] or "", f"{match[2]}:{port}")

    def operator_namespace(self) -> str | None:
        """Returns the namespace of the operator, if this is the address of its Service."""
        match = re.fullmatch(rf"synod-controller\.({_LABEL})(?:\.svc(?:\..*)?)?:\d+", self.target)
        return match[1] if match else None


def read_file(path: os.PathLike[str] | str, what: str, code: Code) -> str:
    """Returns the text of a file without the white space around it."""
    try:
        return Path(path).read_text("utf-8-sig").strip()
    except (OSError, ValueError) as error:
        raise SynodError(code, f'cannot read {what} "{path}": {error}') from None


def certificates(source: Certificates, what: str, code: Code = Code.INVALID) -> str:
    """Returns valid CA certificates in PEM."""
    pem = source if isinstance(source, str) and "-----BEGIN" in source else read_file(source, what, code)
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem.encode("ascii", "ignore").decode())
    except ssl.SSLError, ValueError:
        raise SynodError(code, f"invalid {what}: provide PEM-encoded certificates") from None
    return pem


def bearer(token: str, what: str, code: Code = Code.UNAUTHENTICATED) -> str:
    """Returns the value of the header `authorization`."""
    if not isinstance(token, str) or not re.fullmatch("[!-~]+", token.strip()):
        raise SynodError(code, f"{what} is invalid: use one line of ASCII, as printed by `kubectl create token`")
    return f"Bearer {token.strip()}"


def _variable(name: str) -> str | None:
    return os.environ.get(name) or None


def timeout_seconds(timeout: Duration) -> float:
    """Checks the timeout of a client or a handle."""
    if not 0.001 <= (limit := seconds("timeout", timeout)) <= 86_400:
        raise SynodError(Code.INVALID, f"invalid timeout {timeout!r}: use 1 millisecond to 24 hours")
    return limit


def _timeout(argument: Duration) -> Duration:
    if not isinstance(argument, Default) or (text := _variable("SYNOD_TIMEOUT")) is None:
        return argument
    part = r"(\d{1,9}(?:\.\d+)?) ?(ms|[smhdw]) ?"
    total = sum(float(number) * _UNITS[unit] for number, unit in re.findall(part, text))
    if not re.fullmatch(f"(?:{part})+", text) or not 0.001 <= total <= 86_400:
        raise SynodError(Code.INVALID, f'invalid SYNOD_TIMEOUT "{text}": use 1ms to 24h, such as "1m30s"')
    return total


@dataclass(frozen=True)
class ControllerSettings:
    """How to reach the controller. Over TLS without `ca`, the API server provides the CA certificate."""

    address: Address
    ca: str | None
    token: str | None = field(repr=False)
    token_file: Path | None

    @classmethod
    def read(
        cls, address: str | None, ca: Certificates | None, token: str | None, token_file: os.PathLike[str] | str | None
    ) -> ControllerSettings:
        """Checks the arguments, and adds the defaults."""
        address = address if address is not None else _variable("SYNOD_CONTROLLER")
        in_pod = (SERVICE_ACCOUNT / "namespace").exists()
        if address is None and not in_pod and POD_TOKEN.exists():
            raise SynodError(
                Code.INVALID,
                f'the pod has a token for Synod, but not the files in "{SERVICE_ACCOUNT}": set '
                "automountServiceAccountToken, or SYNOD_CONTROLLER, SYNOD_CONTROLLER_CA and SYNOD_NAMESPACE",
            )
        parsed = Address.parse(address if address is not None else POD_CONTROLLER if in_pod else LOCAL_CONTROLLER)
        ca = ca if ca is not None else _variable("SYNOD_CONTROLLER_CA")
        if ca is not None and parsed.scheme != "https":
            message = (
                f'a CA is configured for the controller, but "{parsed.target}" is plain text: use https://host:port'
            )
            raise SynodError(Code.INVALID, message)
        published = parsed.operator_namespace() and _variable("KUBERNETES_SERVICE_HOST")
        if ca is None and parsed.scheme == "https" and not published:
            message = f'no CA certificate for the controller "{parsed.target}": set SYNOD_CONTROLLER_CA to a PEM file'
            raise SynodError(Code.INVALID, message)
        if token is None and token_file is None:
            token, token_file = _variable("SYNOD_TOKEN"), _variable("SYNOD_TOKEN_FILE")
        if token is not None:
            bearer(token, "the token", Code.INVALID)
        pem = None if ca is None else certificates(ca, "CA of the controller")
        return cls(parsed, pem, token, None if token_file is None else Path(token_file))

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Returns the credentials for a call. Reads the file each time, because Kubernetes replaces it."""
        if self.token is not None:
            return (("authorization", bearer(self.token, "the token")),)
        if self.token_file is None and not POD_TOKEN.exists():
            return ()
        path = self.token_file or POD_TOKEN
        token = read_file(path, "token file", Code.UNAUTHENTICATED)
        return (("authorization", bearer(token, f'the token in "{path}"')),)


@dataclass(frozen=True)
class Settings:
    """Everything that a client needs to find its group. Empty names are not set."""

    addresses: tuple[str, ...]
    controller: ControllerSettings | None
    ca: str | None
    namespace: str
    group: str
    application: str
    timeout: float
    files: CredentialDirectory | None = None

    @classmethod
    def read(
        cls,
        addresses: str | Sequence[str] | None,
        controller: ControllerSettings | None,
        ca: Certificates | None,
        namespace: str | None,
        group: str | None,
        application: str | None,
        timeout: Duration,
        tls_dir: os.PathLike[str] | str | None = None,
    ) -> Settings:
        """Checks the arguments, and adds the defaults. Without addresses and controller, `tls_dir` names the nodes."""
        directory = None
        if tls_dir is not None:
            given = None if ca is None else certificates(ca, "CA of the nodes")
            directory = CredentialDirectory(tls_dir, given, with_addresses=addresses is None and controller is None)
            ca, addresses = directory.current.ca, directory.current.addresses or addresses
        nodes = _nodes(addresses)
        if addresses is not None and not nodes:
            raise SynodError(Code.INVALID, "the list of addresses is empty: name a node, or pass None")
        for node in nodes:
            if node.scheme == "https" and ca is None and controller is None:
                raise SynodError(Code.INVALID, f'no CA certificate for "{node.target}": set ca or controller')
            if node.scheme == "http" and ca is not None:
                raise SynodError(Code.INVALID, f'a CA is configured, but "{node.target}" is plain text: use https://')
        group = group if group is not None else _variable("SYNOD_GROUP") or ""
        if "/" in group:
            namespace, _, group = group.partition("/")
        namespace = namespace if namespace is not None else _variable("SYNOD_NAMESPACE")
        if namespace is None and controller is not None and (SERVICE_ACCOUNT / "namespace").exists():
            namespace = read_file(SERVICE_ACCOUNT / "namespace", "namespace file", Code.INVALID)
        for name, label in (("namespace", namespace), ("group", group)):
            if label and not re.fullmatch(_LABEL, label):
                raise SynodError(Code.INVALID, f"invalid {name} {label!r}: use up to 63 of a-z, 0-9 and -")
        application = application if application is not None else _variable("SYNOD_APPLICATION") or "default"
        if not isinstance(application, str) or not 0 < len(application.encode(errors="replace")) < 256:
            raise SynodError(Code.INVALID, "invalid application: use a text of 1 to 255 bytes")
        limit = timeout_seconds(timeout)
        pem = None if ca is None else certificates(ca, "CA of the nodes")
        targets = tuple(node.target for node in nodes)
        if pem is None and any(node.scheme == "https" for node in nodes):
            pem = ""  # TLS is required, and the controller provides the CA.
        return cls(targets, controller, pem, namespace or "", group, application, limit, directory)

    def through(self, addresses: Sequence[str]) -> Settings:
        """Replaces the nodes that the controller names. Requires TLS, which shows that they are those of its group."""
        return dataclasses.replace(self, addresses=tuple(node.target for node in _nodes(addresses)), ca=self.ca or "")


def listed_addresses() -> list[str] | None:
    """Returns the addresses in `SYNOD_ADDRESSES`."""
    listed = _variable("SYNOD_ADDRESSES")
    return None if listed is None else listed.replace(",", " ").split()


def _nodes(addresses: str | Sequence[str] | None) -> list[Address]:
    return [
        Address.parse(text, _NODE_PORT) for text in ([addresses] if isinstance(addresses, str) else addresses or ())
    ]


def _is_pod_with_token() -> bool:
    has_token = _variable("SYNOD_TOKEN") or _variable("SYNOD_TOKEN_FILE")
    return POD_TOKEN.exists() or bool(has_token and (SERVICE_ACCOUNT / "namespace").exists())


def resolve(
    addresses: str | Sequence[str] | None,
    controller: str | None,
    controller_ca: Certificates | None,
    token: str | None,
    token_file: os.PathLike[str] | str | None,
    ca: Certificates | None,
    tls_dir: os.PathLike[str] | str | None,
    namespace: str | None,
    group: str | None,
    application: str | None,
    timeout: Duration,
    credentials: os.PathLike[str] | str | None = None,
) -> Settings:
    """Returns the settings for the arguments of `connect`."""
    has_credentials = (controller_ca, token, token_file) != (None, None, None)
    needs_others = has_credentials or controller is not None or tls_dir is not None
    if credentials is None and addresses is None and not needs_others and _variable("SYNOD_CREDENTIALS"):
        credentials, addresses = _variable("SYNOD_CREDENTIALS"), listed_addresses()
    if credentials is not None:
        if needs_others:
            raise SynodError(Code.INVALID, "credentials replaces the controller, the token and tls_dir: pass only one")
        if not isinstance(credentials, str | os.PathLike):
            raise SynodError(Code.INVALID, "invalid credentials: use the path of a directory")
        return Settings.read(addresses, None, ca, namespace, group, application, _timeout(timeout), credentials)
    if addresses is None and controller is None and not has_credentials and not _variable("SYNOD_CONTROLLER"):
        addresses = listed_addresses()
        if addresses is None and _variable("SYNOD_CONFIG"):
            log.warning("only the command line reads SYNOD_CONFIG: set SYNOD_ADDRESSES and SYNOD_TLS_DIR instead")
    nodes = _nodes(addresses)
    plain = any(node.scheme == "http" for node in nodes)
    if not plain:
        ca = _variable("SYNOD_CA") if ca is None and tls_dir is None else ca
        tls_dir = _variable("SYNOD_TLS_DIR") if tls_dir is None and nodes else tls_dir

    def read(access: ControllerSettings | None, name: str | None = group) -> Settings:
        return Settings.read(addresses, access, ca, namespace, name, application, _timeout(timeout), tls_dir)

    if addresses is None or controller is not None:
        return read(ControllerSettings.read(controller, controller_ca, token, token_file))
    if has_credentials:
        raise SynodError(Code.INVALID, "a token and controller_ca are only for a controller: also pass `controller`")
    if plain or not nodes or ca is not None or tls_dir is not None or not _is_pod_with_token():
        return read(None)
    # The name of a group never ends like that of a partition.
    target = re.sub(r"^(?:[^.]+\.)?([^.]+)-p\d+(?:-peers)?(?=\.[^.]+\.svc[.:])", r"\1", nodes[0].target)
    service = re.fullmatch(rf"({_LABEL})\.({_LABEL})\.svc(?:\..*)?:\d+", target)
    named = group is not None or _variable("SYNOD_GROUP")
    access = ControllerSettings.read(None, None, None, None)
    return read(access, f"{service[2]}/{service[1]}" if service and not named else group)
