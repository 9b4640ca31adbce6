"""Prints this process's CPU time for one kv read, in ms. Arguments: asyncio|blocking READS."""

import asyncio
import os
import sys
import time

import tenure
import tenure.aio

ADDRESS = os.environ["TENURE_ADDR"]
TOKEN = os.environ["TENURE_TOKEN"]


def time_blocking_reads(reads: int) -> float:
    with tenure.Client(ADDRESS, token=TOKEN) as client:
        # The first read also connects.
        client.kv.get("app", mount="kv")

        started = time.process_time()
        for _ in range(reads):
            client.kv.get("app", mount="kv")
        return time.process_time() - started


async def time_asyncio_reads(reads: int) -> float:
    async with tenure.aio.Client(ADDRESS, token=TOKEN) as client:
        await client.kv.get("app", mount="kv")

        started = time.process_time()
        for _ in range(reads):
            await client.kv.get("app", mount="kv")
        return time.process_time() - started


def main() -> None:
    client, reads = sys.argv[1], int(sys.argv[2])

    if client == "asyncio":
        seconds = asyncio.run(time_asyncio_reads(reads))
    else:
        seconds = time_blocking_reads(reads)

    print(seconds * 1000 / reads)


if __name__ == "__main__":
    main()
