"""Prints the puts per second of 64 concurrent writers on etcd, as `conformance.py bench` does on Synod."""

import asyncio
import random
import sys
import time

import aetcd


async def main(address: str, duration: float) -> None:
    """Measures for `duration` seconds."""
    host, _, port = address.rpartition(":")
    async with aetcd.Client(host, int(port)) as client:
        value, start = bytes(256), time.monotonic()

        async def write() -> int:
            puts = 0
            while time.monotonic() < start + duration:
                await client.put(b"key-%d" % random.randrange(100_000), value)
                puts += 1
            return puts

        puts = sum(await asyncio.gather(*(write() for _ in range(64))))
        print(round(puts / (time.monotonic() - start)))


asyncio.run(main(sys.argv[1], float(sys.argv[2])))
