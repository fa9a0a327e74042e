"""Measures the processor time of a recorded step."""

from typing import NamedTuple

from machine import cpu_seconds
from processes import Failed

from functions.sides import Orc, Restate


class StepCost(NamedTuple):
    server_us: float
    worker_us: float

    @property
    def total_us(self) -> float:
        return self.server_us + self.worker_us


def measure_steps(side: Orc | Restate, size: int, step_count: int) -> StepCost:
    """Runs functions of `size` steps one after another, until they have made at least `step_count` steps."""
    function_count = -(-step_count // size)
    pids = (side.server_pid, side.worker_pid)
    before = [cpu_seconds(pid) for pid in pids]
    for _ in range(function_count):
        if (result := side.run_steps(size)) != {"total": sum(range(size))}:
            raise Failed(f"a function of {size:,} steps on {type(side).__name__} has the wrong result: {result}")
    seconds = [cpu_seconds(pid) - began for pid, began in zip(pids, before, strict=True)]
    return StepCost(*(each * 1e6 / (function_count * size) for each in seconds))
