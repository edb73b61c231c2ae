"""A leader that watches a map and works on a queue, with asyncio. Start `synod dev` before."""

import asyncio

import synod


async def main() -> None:
    async with synod.aio.connect() as client:
        print(await client.counter("starts").increment())

        async def deploy(lock: synod.aio.Held) -> None:
            await client.value("release").fenced(lock).set("v3")

        async with client.lock("deploy").acquire() as lock:
            await lock.run(deploy)

        async def schedule(leadership: synod.aio.Held) -> None:
            print("leading", leadership.held)

        await client.election("scheduler").lead("worker-1", schedule)

        states = client.map("states")
        async with states.watch(prefix="job/") as changes:
            await states.put("job/1", "queued")
            async for event in changes:
                print(event.kind, event.key, event.value)
                break

        jobs = client.queue("jobs")
        await jobs.configure(synod.QueueOptions(max_deliveries=5))
        await jobs.push("resize", "stop")
        async with jobs.consume(visibility=60) as messages:
            async for message in messages:
                async with message:
                    if message.value == b"stop":
                        break
                    print("working on", message.value.decode())


asyncio.run(main())
