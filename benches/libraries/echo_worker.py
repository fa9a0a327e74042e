"""The Python workers of benches/bench_libraries.py, which describes the arguments and the output.

A further argument comes first: `async` for an async handler, or `threads` for a plain function.
"""

import time

STARTED = time.perf_counter()  # The imports are part of the measured time.

import asyncio
import json
import sys
from typing import Any

import orc

STYLE, MODE, ACTION, SLOTS = sys.argv[1:]


@orc.task(ACTION)
async def echo_async(payload: Any) -> Any:
    return payload


@orc.task(ACTION)
def echo_in_thread(payload: Any) -> Any:
    return payload


def main() -> None:
    worker = orc.Worker([echo_async if STYLE == "async" else echo_in_thread], slots=int(SLOTS))
    if MODE == "serve":
        worker.run()
    elif STYLE == "async":
        asyncio.run(once_async(worker))
    else:
        with orc.OrchestratorSync() as client, worker:
            report(client.tasks.schedule(ACTION, {"n": 1}).result())


async def once_async(worker: orc.Worker) -> None:
    async with orc.Orchestrator() as client, worker:
        task = await client.tasks.schedule(ACTION, {"n": 1})
        report(await task.result())


def report(output: object) -> None:
    print(json.dumps({"output": output, "ms": (time.perf_counter() - STARTED) * 1000}), flush=True)


if __name__ == "__main__":
    main()
