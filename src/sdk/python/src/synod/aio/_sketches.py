"""Estimates in little memory. A call takes at most 1,000 items."""

from collections.abc import Sequence

from synod._core.convert import Data, encode, load
from synod._options import BloomOptions, CountMinOptions, HyperLogLogOptions, TDigestOptions, TopKOptions
from synod._records import BloomInfo, SketchEvent, TDigestInfo
from synod._wire import rpc
from synod.aio._base import Expiring, Watch, event_of
from synod.aio._bridge import opening

_ITEMS_MAX = 1000


class Sketch[Options](Expiring[Options]):
    """What all sketches share. With `if_version`, a write raises CONFLICT if the sketch has changed."""

    async def version(self) -> int:
        """Returns the version for `if_version`: 0 if there is no data."""
        return int((await self._read(self._SERVICE.Version())).version)

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[SketchEvent]:
        """Starts a watch, now or after a cursor."""
        return await self._watch(event_of(SketchEvent), after)


class Bloom(Sketch[BloomOptions]):
    """Remembers which items were added. It can report a new item as present, but never the reverse."""

    _KIND, _OPTIONS, _SERVICE = "bloom", BloomOptions, rpc.Bloom

    async def add(self, *items: Data, if_version: int | None = None) -> list[bool]:
        """Adds items, and returns for each whether it is new."""
        return list((await self._write(rpc.Bloom.Add(items=[*map(encode, items)]), if_version)).added)

    async def contains(self, item: Data) -> bool:
        """Returns whether an item is present."""
        return (await self.contains_each(item))[0]

    async def contains_each(self, *items: Data) -> list[bool]:
        """Returns for each item whether it is present."""
        return list((await self._read(rpc.Bloom.Contains(items=[*map(encode, items)]))).present)

    async def info(self) -> BloomInfo:
        """Returns the size."""
        return load(BloomInfo, await self._read(rpc.Bloom.Info()))

    async def merge(self, other: Bloom) -> None:
        """Adds the items of a filter with the same options, in several steps. Repeat it after a failure."""
        export = await other._read(rpc.Bloom.Export())
        while export.HasField("page"):
            await self._write(rpc.Bloom.Merge(page=export.page))
            export = await other._read(rpc.Bloom.Export(first_block=export.next_block))


class HyperLogLog(Sketch[HyperLogLogOptions]):
    """Estimates the number of different items, by default with a standard error of 0.8%."""

    _KIND, _OPTIONS, _SERVICE = "hyperloglog", HyperLogLogOptions, rpc.HyperLogLog

    async def add(self, *items: Data, if_version: int | None = None) -> bool:
        """Adds items, and returns whether the estimate can have changed."""
        return (await self._write(rpc.HyperLogLog.Add(items=[*map(encode, items)]), if_version)).changed

    async def count(self) -> int:
        """Returns the estimate."""
        return (await self._read(rpc.HyperLogLog.Count())).count

    async def merge(self, other: HyperLogLog) -> None:
        """Adds the items of a HyperLogLog with the same precision."""
        if any(registers := (await other._read(rpc.HyperLogLog.Export())).registers):
            await self._write(rpc.HyperLogLog.Merge(registers=registers))


class CountMin(Sketch[CountMinOptions]):
    """Estimates how often each item was added. An estimate is never too low."""

    _KIND, _OPTIONS, _SERVICE = "count_min", CountMinOptions, rpc.CountMin

    async def add(self, *items: Data, count: int = 1, if_version: int | None = None) -> list[int]:
        """Adds `count` to each item, and returns their new estimates."""
        request = rpc.CountMin.Increment(increments=[{"item": encode(item), "count": count} for item in items])
        return list((await self._write(request, if_version)).counts)

    async def count(self, item: Data) -> int:
        """Returns the estimate for an item."""
        return (await self.counts(item))[0]

    async def counts(self, *items: Data) -> list[int]:
        """Returns the estimate for each item."""
        return list((await self._read(rpc.CountMin.Query(items=[*map(encode, items)]))).counts)

    async def total(self) -> int:
        """Returns the sum of the counts of all items."""
        return (await self._read(rpc.CountMin.Query(items=[b"-"]))).total

    async def merge(self, other: CountMin) -> None:
        """Adds the counts of a sketch with the same width and depth."""
        if (export := await other._read(rpc.CountMin.Export())).HasField("sketch"):
            await self._write(rpc.CountMin.Merge(sketch=export.sketch))


class TopK(Sketch[TopKOptions]):
    """Lists the items that were added most often."""

    _KIND, _OPTIONS, _SERVICE = "top_k", TopKOptions, rpc.TopK

    async def add(self, *items: Data, count: int = 1, if_version: int | None = None) -> list[bytes]:
        """Adds `count` to each item, and returns the items that have left the list."""
        request = rpc.TopK.Add(items=[*map(encode, items)], counts=[count] * len(items))
        return list((await self._write(request, if_version)).expelled)

    async def items(self) -> dict[bytes, int]:
        """Returns the most frequent items with their counts, the highest first."""
        return {counted.item: counted.count for counted in (await self._read(rpc.TopK.List())).items}

    async def counts(self, *items: Data, unlisted: bool = False) -> list[int]:
        """Returns the count of each item. That of an item outside the list is 0, or with `unlisted` an estimate."""
        return list((await self._read(rpc.TopK.Query(items=[*map(encode, items)], unlisted=unlisted))).counts)

    async def merge(self, other: TopK) -> None:
        """Adds the counts of another list."""
        listed = await other.items()
        own = [item for item in await self.items() if item not in listed][: _ITEMS_MAX - len(listed)]
        counts = await other.counts(*own, unlisted=True) if own else []
        pairs = [*zip(own, counts, strict=True), *listed.items()]
        if listed:
            await self._write(rpc.TopK.Merge(items=[{"item": item, "count": count} for item, count in pairs if count]))


class TDigest(Sketch[TDigestOptions]):
    """Estimates the distribution of numbers, most precisely for the lowest and highest ones."""

    _KIND, _OPTIONS, _SERVICE = "t_digest", TDigestOptions, rpc.TDigest

    async def add(self, *values: float, counts: Sequence[int] = (), if_version: int | None = None) -> None:
        """Adds values: each once, or as often as `counts` says."""
        await self._write(rpc.TDigest.Add(values=values, counts=counts), if_version)

    async def quantile(self, quantile: float) -> float | None:
        """Returns the value at a quantile from 0 to 1, or None if the digest is empty."""
        return next(iter(await self.quantiles(quantile)), None)

    async def quantiles(self, *quantiles: float) -> list[float]:
        """Returns the value at each quantile, or nothing if the digest is empty."""
        return list((await self._read(rpc.TDigest.Quantile(quantiles=quantiles))).values)

    async def ranks(self, *values: float) -> list[int]:
        """Returns for each value how many values are at most as large, or nothing if the digest is empty."""
        return [rank.rank for rank in (await self._read(rpc.TDigest.Rank(values=values))).ranks]

    async def shares(self, *values: float) -> list[float]:
        """Returns the ranks as shares of all values, from 0 to 1."""
        return [rank.share for rank in (await self._read(rpc.TDigest.Rank(values=values))).ranks]

    async def values_at(self, *ranks: int) -> list[float]:
        """Returns the value at each rank that exists. 0 is the smallest value."""
        return list((await self._read(rpc.TDigest.Values(ranks=ranks))).values)

    async def trimmed_mean(self, low: float, high: float) -> float | None:
        """Returns the mean of the values between two quantiles, or None if the digest is empty."""
        response = await self._read(rpc.TDigest.TrimmedMean(from_quantile=low, to_quantile=high))
        return response.mean if response.HasField("mean") else None

    async def info(self) -> TDigestInfo:
        """Returns the number of values, the smallest and the largest one."""
        return load(TDigestInfo, await self._read(rpc.TDigest.Info()))

    async def merge(self, other: TDigest) -> None:
        """Adds the values of another digest."""
        if (digest := (await other._read(rpc.TDigest.Export())).digest).means:
            await self._write(rpc.TDigest.Merge(digest=digest))
