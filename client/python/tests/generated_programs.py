"""Seeded programs for a `Flow`, and the result that each must have.

A program is a list of nodes. Each result depends on all earlier results of its branch. The losers of a race never end,
so no result depends on timing.
"""

import asyncio
import contextlib
import itertools
import random
import zlib
from dataclasses import dataclass, field

from orc import Question, StepError, TaskError

LEAVES = ["step"] * 3 + ["effect", "fail", "sleep", "signal", "timeout", "call", "ask", "spend", "keyed", "kept"]
FORKS = ["all", "map", "race", "race", "try", "try"]
NEVER = "never"


@dataclass
class Node:
    kind: str
    id: str
    programs: list = field(default_factory=list)
    choice: int = 0


def generate(seed):
    dice, ids = random.Random(seed), itertools.count()

    def program(depth):
        return [node(depth) for _ in range(dice.randint(1, 3) + (depth == 0))]

    def node(depth):
        kind = dice.choice(FORKS if dice.random() < (0.6, 0.3, 0.15, 0)[depth] else LEAVES)
        count = 0 if kind in LEAVES else 1 if kind == "try" else dice.randint(2, 3)
        programs = [program(depth + 1) for _ in range(count)]
        if kind == "try":
            programs[0].append(Node("fail", f"n{next(ids)}"))
        return Node(kind, f"n{next(ids)}", programs, dice.randrange(count or 1))

    return program(0)


def mix(*values):
    return zlib.crc32(repr(values).encode())


class ExpectedError(Exception):
    pass


def expected(program, value=0):
    """Evaluates a program without the library."""
    for node in program:
        if node.kind == "fail":
            raise ExpectedError(node.id)
        if node.kind in ("all", "map"):
            value = mix([expected(each, value) for each in node.programs])
        elif node.kind == "race":
            value = mix(node.choice, expected(node.programs[node.choice], value))
        elif node.kind == "try":
            try:
                value = expected(node.programs[0], value)
            except ExpectedError as error:
                value = mix(node.id, str(error))
        elif node.kind == "keyed":
            value = mix([mix(f"{node.id}.{key}", value) for key in "ab"])
        elif node.kind in ("step", "effect", "signal", "kept", "call", "ask"):
            value = mix(node.id, value)
    return value


class Interpreter:
    """`on_step` gets the id of each step that is executed, and returns how many turns of the loop it takes."""

    def __init__(self, on_step):
        self._on_step = on_step

    async def run(self, flow, program, value=0):
        for node in program:
            value = await getattr(self, f"_{node.kind}")(flow, node, value)
        return value

    async def _work(self, id, value, fails=False):
        for _ in range(self._on_step(id)):
            await asyncio.sleep(0)
        if fails:
            raise TaskError("PLANNED", id, retryable=False)
        return {"id": id, "value": mix(id, value)}

    async def _step(self, flow, node, value):
        # All steps have one name, so only their counts tell them apart.
        return (await flow.step("work", self._work, node.id, value))["value"]

    async def _effect(self, flow, node, value):
        try:
            await flow.step("work", self._work, f"effect.{node.id}", value, effects=True)
        except StepError as error:
            if error.code != "OUTCOME_UNKNOWN":
                raise
        return mix(node.id, value)

    async def _fail(self, flow, node, value):
        await flow.step("work", self._work, node.id, value, True)

    async def _keyed(self, flow, node, value):
        ids = [f"{node.id}.{key}" for key in "ab"]
        results = await asyncio.gather(*(flow.step("work", self._work, id, value, key=id) for id in ids))
        return mix([each["value"] for each in results])

    async def _sleep(self, flow, node, value):
        await flow.sleep("work", "1h")
        return value

    async def _signal(self, flow, node, value):
        return mix((await flow.signal(node.id)).data, value)

    async def _timeout(self, flow, node, value):
        return await flow.signal(NEVER, timeout="1d") or value

    async def _kept(self, flow, node, value):
        """The signal is sent once, and a loser may take it first."""

        async def loser(branch):
            await branch.signal(node.id)
            await branch.signal(NEVER)

        await flow.race("kept", loser, lambda branch: branch.sleep("work", "1h"))
        return await self._signal(flow, node, value)

    async def _call(self, flow, node, value):
        return await flow.call("child", {"output": mix(node.id, value)})

    async def _ask(self, flow, node, value):
        return (await flow.ask(Question("?", details=mix(node.id, value)))).data

    async def _spend(self, flow, node, value):
        await flow.spend(0.25)
        return value

    async def _try(self, flow, node, value):
        try:
            return await self.run(flow, node.programs[0], value)
        except StepError as error:
            await flow.step("undo", self._work, f"undo.{error.message}", 0)
            return mix(node.id, error.message)

    async def _all(self, flow, node, value):
        branches = [lambda branch, each=each: self.run(branch, each, value) for each in node.programs]
        return mix(list(await flow.all("fork", *branches)))

    async def _map(self, flow, node, value):
        run = lambda branch, each: self.run(branch, each, value)  # noqa: E731
        return mix(await flow.map("fork", node.programs, run, limit=node.choice + 1))

    async def _race(self, flow, node, value):
        async def compete(branch, position):
            if position == node.choice:
                return await self.run(branch, node.programs[position], value)
            with contextlib.suppress(StepError):
                await self.run(branch, node.programs[position], value)
            return await branch.signal(NEVER)

        branches = [lambda branch, at=at: compete(branch, at) for at in range(len(node.programs))]
        winner = await flow.race("fork", *branches)
        return mix(winner.position, winner.value)
