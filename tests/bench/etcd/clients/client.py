#!/usr/bin/env python3
"""The Python client aetcd as a program for tests/system/etcd/histories.rs. Checks its other features first."""

import asyncio
import sys

import aetcd


async def check(client, key):
    assert (await client.status()).leader.id in [member.id async for member in client.members()]
    events = aiter(await client.watch(key))
    lock = client.lock(key, ttl=600)
    assert await lock.acquire()
    assert not await client.lock(key).acquire(timeout=0)
    assert (await lock.refresh()).TTL == 600
    await lock.lease.revoke()
    assert [(await anext(events)).kind for _ in range(2)] == ["PUT", "DELETE"]


async def call(client, operation, key, *values):
    if operation == b"get":
        return (await client.get(key)).value.decode()
    if operation == b"put":
        await client.put(key, *values)
        return "ok"
    return "true" if await client.replace(key, *values) else "false"


async def main(address):
    async with aetcd.Client(*address.split(":"), timeout=5) as client:
        await check(client, f"python-{address}".encode())
        while line := await asyncio.to_thread(sys.stdin.buffer.readline):
            try:
                print(await call(client, *line.split()), flush=True)
            except aetcd.ClientError:
                print("error", flush=True)


asyncio.run(main(sys.argv[1]))
