"""The directory with the certificate of a client, whose files are renewed while it runs."""

import hashlib
import os
import re
import ssl
from dataclasses import dataclass
from pathlib import Path

from synod._core.runtime import log
from synod._errors import Code, SynodError

RELOAD_SECONDS = 2
"""The time between two checks for renewed files. Mounted volumes have no reliable notifications."""

_FILE_BYTES_MAX = 1 << 20
_READS_MAX = 4


def tls_context(ca: str) -> ssl.SSLContext:
    """Returns a context for gRPC that trusts these CA certificates."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.set_alpn_protocols(["h2"])
    context.load_verify_locations(cadata=ca.encode("ascii", "ignore").decode())
    return context


@dataclass(frozen=True, eq=False)
class CredentialSet:
    """A valid content of a directory. `addresses` is empty if a setting replaces that file."""

    tls: ssl.SSLContext
    ca: str
    addresses: tuple[str, ...]


class _InvalidFileError(Exception):
    """Never quotes a file, because any of them might have the key by mistake."""


def _certificates(name: str, pem: str) -> ssl.SSLContext:
    try:
        # This also detects a bundle that ends within its second certificate.
        if pem.count("-----BEGIN") == pem.count("-----END"):
            return tls_context(pem)
    except ssl.SSLError, ValueError:
        pass
    raise _InvalidFileError(f"{name} is incomplete or invalid: provide PEM-encoded certificates")


def _addresses(content: str) -> tuple[str, ...]:
    lines = [line.strip() for line in content.split("\n")]
    for number, line in enumerate(lines, 1):
        match = re.fullmatch(r"(?:[\w.-]+|\[[0-9a-fA-F:.]+\]):(\d{1,5})", line, re.ASCII)
        if line and not (match and 0 < int(match[1]) < 65536):
            raise _InvalidFileError(f"line {number} of addresses is invalid: use one HOST:PORT in each line")
    if not any(lines):
        raise _InvalidFileError("addresses is empty: use one HOST:PORT in each line")
    return tuple(filter(None, lines))


class CredentialDirectory:
    """Keeps the last valid content of the directory of `credentials` or `tls_dir`, also for a forked child."""

    current: CredentialSet

    def __init__(self, path: os.PathLike[str] | str, ca: str | None, *, with_addresses: bool) -> None:
        """`ca` replaces `ca.crt`."""
        self._path, self._ca = Path(path).absolute(), ca
        self._names = ["tls.key", "tls.crt", *["ca.crt"] * (ca is None), *["addresses"] * with_addresses]
        self._digest, self._problem = b"", ""
        try:
            self._load()
        except _InvalidFileError as error:
            raise SynodError(Code.INVALID, f'invalid credentials in "{path}": {error}') from None

    def reload(self) -> CredentialSet:
        """Returns the same object until the files are renewed. Logs each problem once."""
        before, reported = self.current, self._problem
        try:
            self._load()
            self._problem = ""
        except _InvalidFileError as error:
            self._problem = str(error)
        if self._problem and self._problem != reported:
            log.warning('invalid credentials in "%s", keeping the previous ones: %s', self._path, self._problem)
        elif reported and not self._problem:
            log.info('the credentials in "%s" are valid again', self._path)
        elif self.current is not before:
            log.debug('reloaded the credentials in "%s"', self._path)
        return self.current

    def _load(self) -> None:
        digest = self._digest
        # Kubernetes can swap the directory between two files, so a change counts when a second read has confirmed it.
        for _ in range(_READS_MAX):
            files = {name: self._read(name) for name in self._names}
            previous, digest = digest, hashlib.sha256("\0".join(files.values()).encode()).digest()
            if digest == previous:
                break
        if digest != self._digest:
            # An error reporter can print the local variables of a traceback.
            if re.search("(BEGIN |4,)ENCRYPTED", files.pop("tls.key")):
                raise _InvalidFileError("tls.key has a passphrase: remove it with `openssl pkey`")
            self.current, self._digest = self._parse(files), digest

    def _read(self, name: str) -> str:
        path = self._path / name
        try:
            # Opening a pipe would block.
            if path.stat().st_size > _FILE_BYTES_MAX or not path.is_file():
                raise _InvalidFileError(f"{name} is not a regular file of at most 1 MiB")
            return path.read_text("utf-8-sig", "replace")
        except (OSError, ValueError) as error:
            raise _InvalidFileError(f"cannot read {name}: {error}") from None

    def _parse(self, files: dict[str, str]) -> CredentialSet:
        ca = self._ca or files["ca.crt"]
        context = _certificates("ca.crt", ca)
        _certificates("tls.crt", files["tls.crt"])
        try:
            # This takes only paths. Without a password, OpenSSL would ask for one on the terminal.
            context.load_cert_chain(self._path / "tls.crt", self._path / "tls.key", password="")
        except OSError:
            problem = "tls.key is not the key of tls.crt: provide both from the same renewal, in PEM"
            raise _InvalidFileError(problem) from None
        return CredentialSet(context, ca, _addresses(files["addresses"]) if "addresses" in files else ())
