"""The worker of `orc` in benches/bench_functions.py. It applies its workflows, and works until SIGTERM."""

from typing import Any

import orc

SLOTS = 64


async def work(number: int) -> dict[str, Any]:
    """The same step as in restate_service.py."""
    return {"step": number, "ok": True, "id": "step-result", "payload": "x" * 40}


@orc.function("steps")
async def steps(inputs: dict[str, int], flow: orc.Flow) -> dict[str, int]:
    total = 0
    for number in range(inputs["count"]):
        total += (await flow.step("work", work, number))["step"]
    return {"total": total}


async def echo(payload: Any) -> Any:
    return payload


@orc.function("order-function", workflow={"timeout": "14d", "inputs": {"order": "string"}})
async def order(inputs: dict[str, str], flow: orc.Flow) -> None:
    """The same work as `ORDER_FILE` in sleeping.py."""
    await flow.step("reserve", echo, inputs)
    await flow.sleep("held", "7d")
    await flow.step("ship", echo, inputs)
    await flow.step("notify", echo, inputs)


if __name__ == "__main__":
    with orc.OrchestratorSync() as client:
        for definition in (steps.definition, order.definition):
            client.workflows.apply(definition)
    orc.Worker([steps, order, orc.task("echo")(echo)], slots=SLOTS).run()
