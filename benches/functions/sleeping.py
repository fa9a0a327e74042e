"""Measures the memory of runs that wait for a timer."""

# The shared cluster code has no type annotations. Check this file with --follow-imports=silent.
# mypy: allow-untyped-calls

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import NamedTuple

from bench_growth import ask, say
from machine import resident_mib

from functions.sides import WITHIN_S, Orc

ECHO = {"action": "echo", "with": "${{ inputs }}"}
WAIT = {"id": "held", "wait": "7d"}
ORDER_FILE = [{"id": "reserve", **ECHO}, WAIT, {"id": "ship", **ECHO}, {"id": "notify", **ECHO}]
FUNCTION, FILE, BARE_FILE = "order-function", "order-file", "only-a-wait"
# At most two batches of runs are on their way to their wait, as in `orc bench waiting`.
BATCH = 1_000
STARTS_AT_ONCE = 16
PROGRESS_EVERY = 10_000
SETTLE_S = 2
MIB = 2**20


class RunMemory(NamedTuple):
    """The growth of the resident memory for each waiting run."""

    worker_bytes: float
    node_bytes: float
    restarted_bytes: float


def measure_sleeping(orc: Orc, workflow: str, count: int) -> RunMemory:
    for name, steps in {FILE: ORDER_FILE, BARE_FILE: [WAIT]}.items():
        definition = {"name": name, "timeout": "14d", "inputs": {"order": "string"}, "steps": steps}
        orc.cluster.call("PUT", f"/workflows/{name}", definition)
    empty_node = resident_mib(orc.server_pid)
    # These runs fill the worker's slots and the buffers that do not grow with the number of runs.
    warm = min(count, 2 * BATCH)
    fill(orc, workflow, range(warm))
    worker_before, node_before = resident_mib(orc.worker_pid), resident_mib(orc.server_pid)
    fill(orc, workflow, range(warm, warm + count))
    worker_mib, node_mib = resident_mib(orc.worker_pid) - worker_before, resident_mib(orc.server_pid) - node_before

    orc.cluster.nodes[0].stop(WITHIN_S)
    orc.cluster.nodes[0].start()
    orc.cluster.nodes[0].await_ready(WITHIN_S)
    await_waiting(orc, warm + count)
    time.sleep(SETTLE_S)
    restarted_mib = resident_mib(orc.server_pid) - empty_node
    return RunMemory(worker_mib * MIB / count, node_mib * MIB / count, restarted_mib * MIB / (warm + count))


def fill(orc: Orc, workflow: str, numbers: range) -> None:
    def start(part: range) -> None:
        with closing(orc.cluster.connect(1)) as connection:
            for number in part:
                inputs, labels = {"order": f"order-{number:026}"}, {"customer": f"customer-{number % 1_000}"}
                body = json.dumps({"workflow": workflow, "inputs": inputs, "labels": labels})
                ask(connection, "POST", "/api/v1/runs", body)

    with ThreadPoolExecutor(STARTS_AT_ONCE) as threads:
        for done in range(0, len(numbers), BATCH):
            if done and done % PROGRESS_EVERY == 0:
                sizes = f"worker {resident_mib(orc.worker_pid):.1f} MiB, node {resident_mib(orc.server_pid):.0f} MiB"
                say(f"  {done:,} of {len(numbers):,} runs: {sizes}")
            batch = numbers[done : done + BATCH]
            list(threads.map(start, (batch[first::STARTS_AT_ONCE] for first in range(STARTS_AT_ONCE))))
            await_waiting(orc, batch.start)
    await_waiting(orc, numbers.stop)
    time.sleep(SETTLE_S)


def await_waiting(orc: Orc, count: int) -> None:
    def have_arrived() -> bool:
        return bool(orc.cluster.call("GET", "/runs?status=waiting&limit=1")["total"] >= count)

    orc.processes.wait_for(f"{count:,} runs to reach their wait", have_arrived, WITHIN_S, every=0.1)
