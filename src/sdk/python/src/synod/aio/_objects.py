"""Large byte strings, which travel in chunks. A transfer continues on another node after a failure."""

import functools
import hashlib
import uuid
from collections.abc import AsyncIterator
from typing import Any

from synod._core.convert import Duration, encode, load, millis, positive
from synod._errors import Code, SynodError
from synod._options import CollectionOptions
from synod._records import ObjectEvent, ObjectInfo
from synod._wire import rpc
from synod.aio._base import Configurable, Watch, after_last, event_of, nested
from synod.aio._bridge import Content, opening, parts, run


async def _chunks(content: Content, size: int) -> AsyncIterator[bytes]:
    rest = b""
    async for part in parts(content, size):
        data = rest + encode(part)
        whole = len(data) - len(data) % size
        for start in range(0, whole, size):
            yield data[start : start + size]
        rest = data[whole:]
    if rest:
        yield rest


class Objects(Configurable[CollectionOptions]):
    """Files and other large data under names. Both directions are verified with SHA-256."""

    _KIND, _OPTIONS = "objects", CollectionOptions

    async def put(
        self,
        name: str,
        content: Content,
        *,
        metadata: str = "",
        ttl: Duration | None = None,
        if_version: int | None = None,
        chunk_size: int = 256 << 10,
        upload_id: str | None = None,
    ) -> ObjectInfo:
        """Stores an object. It replaces the previous one when it is complete.

        Args:
            name: The name of the object.
            content: Bytes, text, a binary file, or an iterable of bytes.
            metadata: Any text, up to 4,096 bytes.
            ttl: Time until the object is deleted.
            if_version: Raise CONFLICT if the object has another version, where 0 means no object.
            chunk_size: Bytes per request, at most 1 MiB and the group's limit for values.
            upload_id: With an ID, a failed upload stays for 1 hour, and a call with the same ID and content continues
                it, also in another process. Use each ID for one content.
        """
        upload, digest, link = upload_id or uuid.uuid4().hex, hashlib.sha256(), self._link
        commit = rpc.Objects.Commit(
            name=name, upload_id=upload, metadata=metadata, expected_version=if_version, ttl_ms=millis("ttl", ttl)
        )
        size, skip = positive("chunk_size", chunk_size), 0
        if upload_id:
            stored = await self._read(rpc.Objects.Uploaded(upload_id=upload))
            commit.message.chunks, skip = stored.chunks, stored.size
        removal = self._to(rpc.Objects.Abort(upload_id=upload))

        def abort(_: object = None) -> None:
            if not upload_id and not link.closed:
                link.clean_up(f'remove an upload of "{self.name}"', link.insist(removal))

        try:
            async for whole in _chunks(content, size):
                digest.update(whole)
                commit.message.size += len(whole)
                chunk, skip = whole[skip:], max(skip - len(whole), 0)
                if not chunk:
                    continue
                append = self._guarded(rpc.Objects.Append(upload_id=upload, number=commit.message.chunks, data=chunk))
                try:
                    # A chunk that arrives after the abort would start the upload again.
                    await run(link, link.undoable(functools.partial(link.writer.write, append), abort), append)
                except SynodError as error:
                    # Without a commit, no object has changed.
                    raise SynodError(error.code, error.message) from None
                commit.message.chunks += 1
            commit.message.sha256 = digest.digest()
            return load(ObjectInfo, (await self._write(commit)).object)
        except BaseException:
            link.runtime.post(abort)
            raise

    async def uploaded(self, upload_id: str) -> int:
        """Returns how many bytes of an unfinished upload are stored."""
        return (await self._read(rpc.Objects.Uploaded(upload_id=upload_id))).size

    async def abort_upload(self, upload_id: str) -> bool:
        """Removes an unfinished upload, and returns whether it existed."""
        return (await self._write(rpc.Objects.Abort(upload_id=upload_id))).aborted

    async def read(self, name: str) -> AsyncIterator[bytes]:
        """Yields the content in chunks. Raises NOT_FOUND without an object, and at the end CORRUPT after damage."""
        stored, digest = (await self._read(rpc.Objects.Info(name=name))).object, hashlib.sha256()
        for number in range(stored.chunks):
            chunk = (await self._read(rpc.Objects.Read(content=stored.content, number=number))).data
            digest.update(chunk)
            yield chunk
        if digest.digest() != stored.sha256:
            raise SynodError(Code.CORRUPT, f'the content of object "{name}" does not match its SHA-256: store it again')

    async def get(self, name: str) -> bytes:
        """Returns the whole content. Raises NOT_FOUND if the object does not exist."""
        return b"".join([chunk async for chunk in self.read(name)])

    async def info(self, name: str) -> ObjectInfo | None:
        """Returns the description of an object, if it exists."""
        found = await self._unless_missing(self._read, rpc.Objects.Info(name=name))
        return None if found is None else load(ObjectInfo, found.object)

    async def entries(self, *, prefix: str = "", start: str = "", end: str | None = None) -> AsyncIterator[ObjectInfo]:
        """Lists the objects whose names have a prefix, from `start` to before `end`."""
        advance = after_last("after", "objects", lambda stored: stored.name)
        async for page in self._pages(rpc.Objects.List(prefix=prefix, start=start, end=end), advance):
            for stored in page.objects:
                yield load(ObjectInfo, stored)

    async def remove(self, name: str, *, if_version: int | None = None) -> bool:
        """Removes an object, and returns whether it existed."""
        return (await self._write(rpc.Objects.Delete(name=name), if_version)).deleted

    @opening
    async def watch(
        self, name: str | None = None, *, prefix: str | None = None, after: str | None = None
    ) -> Watch[ObjectEvent]:
        """Starts a watch of a name, a prefix or all objects, now or after a cursor."""

        def details(change: Any) -> dict[str, Any]:
            stored = nested(ObjectInfo, change, "object")
            return {} if stored is None else {"object": stored, "name": stored.name}

        return await self._watch(event_of(ObjectEvent, details), after, name, prefix)
