"""Law 15: interruptions change no result, and repeat no recorded step.

`SEEDS=17` replays one program, and `SEEDS=0-5000` tries more of them.
"""

import asyncio
import json
import os
import random
from collections import Counter

import pytest
from generated_programs import NEVER, ExpectedError, Interpreter, expected, generate

from orc import StepError, encode_json, function
from orc._testing.host import Account, MemoryHost
from orc._testing.memory import MemoryJournal

FAULTS = ("killed before the write", "killed after the write", "lost answer", "retried")
FIRST, _, LAST = os.environ.get("SEEDS", "0-9").partition("-")


class World:
    """One run of a program. `faults` says what happens at the write with a number."""

    def __init__(self, seed, faults):
        self.journal, self.account, self.faults = MemoryJournal(["child"]), Account(), faults
        self.dice = random.Random(f"{seed} {faults}")
        self.write_count, self.was_retried = 0, False
        self.recorded, self.failed, self.sent, self.executed, self.repeated = set(), set(), set(), Counter(), []
        program, interpreter = generate(seed), Interpreter(self._on_step)

        @function("generated")
        async def generated(_, flow):
            return await interpreter.run(flow, program)

        self._function = generated

    async def run(self):
        while True:
            host = FaultyHost(self)
            host.attempt = asyncio.ensure_future(host.run(self._function, {}, self.journal.length))
            done, _ = await asyncio.wait([host.attempt], timeout=30)
            assert done, "the attempt neither ends nor parks"
            if host.attempt.cancelled():
                continue
            if ending := host.attempt.result():
                return ending
            # As in the cluster, an entry that the function has not read assigns it again.
            assert host.seen < self.journal.length or self.end_a_wait(), "the function has parked forever"
            while self.dice.random() < 0.4 and self.end_a_wait():
                pass

    def _on_step(self, id):
        # A retry repeats a failure, unless the function has handled it.
        is_final = id in self.failed and (not self.was_retried or f"undo.{id}" in self.recorded)
        is_unsafe = id.startswith("effect.") and self.executed[id] and not self.was_retried
        if id in self.recorded or is_final or is_unsafe:
            self.repeated.append(id)
        self.executed[id] += 1
        return self.dice.choice((0, 0, 1, 3, 10))

    def note(self, entries):
        for entry in map(json.loads, entries):
            if entry["kind"] == "step" and "id" in entry.get("value", ()):
                self.recorded.add(entry["value"]["id"])
            elif entry["state"] == "failed":
                self.failed.add(entry["error"]["message"])

    def end_a_wait(self):
        def may_end(wait):
            return wait.kind != "signal" or wait.until is not None or wait.sent["name"] not in {NEVER, *self.sent}

        if not (waits := list(filter(may_end, self.journal.waits.values()))):
            return False
        wait = self.dice.choice(waits)
        if wait.kind == "call":
            self.journal.end(wait, {"state": "completed", "value": wait.sent["value"]["output"]})
        elif wait.kind == "ask":
            self.journal.end(wait, {"state": "completed", "value": {"data": wait.sent["question"]["details"]}})
        elif wait.until is not None:
            self.journal.expire(wait)
        else:
            self.sent.add(wait.sent["name"])
            self.journal.signal(wait.sent["name"], wait.sent["name"])
        return True

    def retry(self):
        self.journal.retry()
        self.was_retried = True


class FaultyHost(MemoryHost):
    def __init__(self, world):
        super().__init__("generated", encode_json, world.journal, world.account, None)
        self.context.log = lambda *_, **__: None
        self.world, self.attempt, self.seen = world, None, 0

    def linger(self, waits, entry_count):
        return 1 if self.world.dice.random() < 0.3 else 0

    async def read(self, after, wait):
        if after >= self._journal.length:
            self.world.end_a_wait()
        return self._page(after)

    async def write(self, after, entries, drop):
        world = self.world
        world.write_count += 1
        fault = world.faults.get(world.write_count)
        await self._delay()
        if fault != "killed before the write":
            self._journal.write(after, entries, drop)
            world.note(entries)
        if world.dice.random() < 0.2:
            world.end_a_wait()
        if fault == "lost answer":
            self._journal.write(after, entries, drop)
        elif fault:
            self.attempt.cancel()
            if fault == "retried":
                world.retry()
            await asyncio.Future()
        page = self._page(after)
        await self._delay()
        return page

    def _page(self, after):
        page = self._journal.read(after)
        page["entries"] = page["entries"][: self.world.dice.choice((2, 1000, 1000))]
        self.seen = max([self.seen, *(each["number"] for each in page["entries"])])
        return page

    async def _delay(self):
        for _ in range(self.world.dice.choice((0, 0, 2, 8))):
            await asyncio.sleep(0)


async def check(seed, faults):
    """Returns the number of writes."""
    world, place = World(seed, faults), f"SEEDS={seed}, faults at the writes {faults}"
    try:
        ending = await world.run()
    except AssertionError as error:
        raise AssertionError(place) from error
    try:
        wanted = expected(generate(seed))
    except ExpectedError as error:
        wanted = str(error)
    got = ending.error.uncaught.message if isinstance(ending.error, StepError) else ending.error or ending.value
    assert (got, world.repeated, world.journal.waits) == (wanted, [], {}), place
    # A charge in a loser may end between its two steps.
    counts = Counter(each["key"].rpartition("/")[2].partition("#")[0] for each in world.journal.entries)
    assert counts["budget"] <= world.account.spent_usd * 4, place
    assert world.account.spent_usd * 4 <= counts["spend"] or "race" in repr(generate(seed)), place
    return world.write_count


@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_interruptions_change_no_result(seed):
    async def interrupt_everywhere():
        numbers, dice = range(1, await check(seed, {}) + 1), random.Random(seed)
        for number in numbers:
            for fault in FAULTS:
                await check(seed, {number: fault})
        for _ in range(5):
            await check(seed, {number: dice.choice(FAULTS) for number in numbers if dice.random() < 0.5})

    asyncio.run(interrupt_everywhere())
