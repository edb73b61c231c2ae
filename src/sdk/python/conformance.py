"""The driver for the conformance suite of docs/protocol.md. With `bench SECONDS`, it measures puts instead."""

import asyncio
import json
import random
import sys
import time
from collections.abc import Coroutine
from typing import Any

import synod
from synod import aio

Json = dict[str, Any]


def say(**line: Any) -> None:
    """Prints one line."""
    print(json.dumps(line), flush=True)


def report(number: int, error: synod.SynodError) -> None:
    """Prints an error."""
    fields = {"code": error.code.value, "mayHaveHappened": error.may_have_happened, "retryable": error.retryable}
    say(id=number, error={**fields, "message": error.message})


class Driver:
    """Executes requests concurrently."""

    def __init__(self, client: aio.Client) -> None:
        self._client = client
        self._held: dict[int, aio.Held] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def run(self) -> None:
        """Serves the requests until the input ends."""
        say(ready=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            request = json.loads(line)
            self._spawn(request["id"], self._serve(request))
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _spawn(self, number: int, work: Coroutine[Any, Any, None]) -> None:
        async def guarded() -> None:
            try:
                await work
            except synod.SynodError as error:
                report(number, error)

        task = asyncio.create_task(guarded())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, request: Json) -> None:
        say(id=request["id"], ok=await self._execute(request, request.get("name", "")))

    def _keep(self, number: int, held: aio.Held) -> int:
        self._held[number] = held
        held.on_lost(lambda: say(id=number, lost=True))
        return held.fence

    async def _forward(self, number: int, watch: aio.Watch[synod.MapEvent]) -> None:
        async for event in watch:
            say(id=number, event={"key": event.key, "version": event.version, "cursor": event.cursor})

    async def _execute(self, request: Json, name: str) -> Json:
        client, number = self._client, request["id"]
        match request["op"]:
            case "counter.increment":
                return {"value": await client.counter(name).increment(request["delta"])}
            case "counter.get":
                return {"value": await client.counter(name).get()}
            case "map.put":
                put = await client.map(name).put(request["key"], request["value"], if_version=request.get("ifVersion"))
                return {"version": put.version}
            case "map.get":
                entry = await client.map(name).get(request["key"])
                return {} if entry is None else {"value": entry.value.decode(), "version": entry.version}
            case "map.keys":
                return {"keys": [key async for key in client.map(name).keys()]}  # noqa: SIM118
            case "map.transact":
                await client.map(name).transact(*(synod.MapOp.insert(*entry) for entry in request["inserts"].items()))
            case "map.watch":
                self._spawn(number, self._forward(number, await client.map(name).watch(after=request.get("cursor"))))
            case "queue.push":
                await client.queue(name).push(request["value"])
            case "queue.move":
                moved = await client.queue(name).move_to(request["destination"])
                return {} if moved is None else {"value": moved.decode()}
            case "queue.take":
                for message in await client.queue(name).receive(wait=request["waitMs"] / 1000):
                    if await message.ack():
                        return {"value": message.value.decode()}
            case "lock.acquire":
                held = await client.lock(name).acquire(lease=request["leaseMs"] / 1000, wait=request["waitMs"] / 1000)
                return {"fence": self._keep(number, held)}
            case "lock.held":
                return {"held": self._held[request["of"]].held}
            case "lock.release" | "election.resign":
                await self._held[request["of"]].release()
            case "election.campaign":
                held = await client.election(name).campaign(request["candidate"], timeout=request["timeoutMs"] / 1000)
                return {"term": self._keep(number, held)}
            case "block":
                time.sleep(request["ms"] / 1000)  # noqa: ASYNC251
            case unknown:
                raise synod.SynodError(synod.Code.INVALID, f"unknown op {unknown!r}")
        return {}


async def bench(client: aio.Client, duration: float) -> None:
    """Prints the puts per second of 64 concurrent writers."""
    entries, value, start = client.map("bench"), bytes(256), time.monotonic()

    async def write() -> int:
        puts = 0
        while time.monotonic() < start + duration:
            await entries.put(f"key-{random.randrange(100_000)}", value)
            puts += 1
        return puts

    puts = sum(await asyncio.gather(*(write() for _ in range(64))))
    print(round(puts / (time.monotonic() - start)))


async def main() -> int:
    """Returns the exit code."""
    try:
        client = await aio.connect()
    except synod.SynodError as error:
        report(0, error)
        return 1
    async with client:
        await (bench(client, float(sys.argv[2])) if sys.argv[1:2] == ["bench"] else Driver(client).run())
    return 0


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
