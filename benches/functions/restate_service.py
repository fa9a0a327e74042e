"""The service of Restate in benches/bench_functions.py. Its argument is a port on 127.0.0.1."""

# Only the benchmark installs Restate's library.
# mypy: disable-error-code="import-not-found, untyped-decorator"

import asyncio
import sys
from typing import Any

import restate

service = restate.Service("Workflow")
# Without a type, the library would inspect the signature of `work` for each step.
OPTIONS = restate.RunOptions(type_hint=dict[str, Any])


async def work(number: int) -> dict[str, Any]:
    """The same step as in orc_worker.py."""
    return {"step": number, "ok": True, "id": "step-result", "payload": "x" * 40}


@service.handler()
async def run(context: restate.Context, inputs: dict[str, int]) -> dict[str, int]:
    total = 0
    for number in range(inputs.get("count", 0)):
        total += (await context.run_typed("work", work, OPTIONS, number))["step"]
    return {"total": total}


if __name__ == "__main__":
    asyncio.run(restate.serve(restate.app([service]), host="127.0.0.1", port=int(sys.argv[1])))
