"""Programs that people write as functions. Each runs in the test kit, and against a real node."""

from dataclasses import dataclass
from datetime import timedelta

import pytest
from real_node import PATIENCE, until

from orc import Flow, NotCompletedError, StepError, TaskError, Worker, function
from orc.testing import FunctionRun


@dataclass
class Trip:
    parts: list[str]


@dataclass
class Booking:
    part: str
    number: int


class Agency:
    """A saga: if a booking fails or the run is cancelled, it undoes the earlier bookings, newest first."""

    def __init__(self):
        self.ledger = []

    def book(self, part: str) -> Booking:
        if part == "sold out":
            raise TaskError("SOLD_OUT", "nothing is left", retryable=False)
        self.ledger.append(f"book {part}")
        return Booking(part, len(self.ledger))

    def undo(self, booking: Booking) -> None:
        self.ledger.append(f"undo {booking.part} {booking.number}")

    @function("trip")
    async def trip(self, trip: Trip, flow: Flow) -> dict:
        bookings = []
        try:
            for part in trip.parts:
                bookings.append(await flow.step("book", self.book, part, effects=True))
            if not await flow.signal("paid", timeout="3d"):
                raise TaskError("UNPAID", "no payment within three days", retryable=False)
        except TaskError:
            for booking in reversed(bookings):
                await flow.step("undo", self.undo, booking)
            raise
        return {"numbers": [booking.number for booking in bookings]}


UNDONE = ["book flight", "book hotel", "undo hotel 2", "undo flight 1"]


def test_a_saga_undoes_its_bookings_after_three_days_without_payment():
    agency = Agency()
    run = FunctionRun(agency.trip, Trip(["flight", "hotel"]))
    with pytest.raises(TaskError, match="UNPAID"):
        run.result()
    assert (agency.ledger, run.elapsed) == (UNDONE, timedelta(days=3))


def test_a_saga_undoes_its_bookings_after_a_failure():
    agency = Agency()
    with pytest.raises(StepError, match="SOLD_OUT: book#2"):
        FunctionRun(agency.trip, Trip(["flight", "hotel", "sold out"])).result()
    assert agency.ledger == UNDONE


def test_a_saga_on_a_node_completes_fails_and_is_cancelled(orc):
    agency = Agency()
    with Worker(tasks=[agency.trip]):
        paid = orc.runs.start(agency.trip.definition, Trip(["flight"]))
        paid.signal("paid")
        assert (paid.result(PATIENCE), agency.ledger) == ({"numbers": [1]}, ["book flight"])

        agency.ledger.clear()
        failed = orc.runs.start(agency.trip.definition, Trip(["flight", "hotel", "sold out"]))
        with pytest.raises(NotCompletedError, match=r"SOLD_OUT.*book#2"):
            failed.result(PATIENCE)
        # The bookings are undone, so a retry must not go on from the failed one.
        assert (failed.retry().wait(PATIENCE).status, agency.ledger) == ("failed", UNDONE)

        agency.ledger.clear()
        cancelled = orc.runs.start(agency.trip.definition, Trip(["flight", "hotel"]))
        until(lambda: len(agency.ledger) == 2)
        cancelled.cancel()
        assert (cancelled.wait(PATIENCE).status, agency.ledger) == ("cancelled", UNDONE)


def batcher(batches, pause):
    """Writes three items at a time, or fewer after a pause. It ends after a pause without any item."""

    @function("batcher")
    async def batch(_: dict, flow: Flow) -> None:
        items = []
        while len(items) < 3 and (signal := await flow.signal("item", timeout=pause)):
            items.append(signal.data)
        if items:
            await flow.step("write", batches.append, items)
            await flow.restart()

    return batch


def test_a_batcher_writes_full_batches_at_once_and_the_rest_after_a_pause():
    batches = []
    run = FunctionRun(batcher(batches, "1m"))
    for item in [0, 1, 2, None, 4]:
        run.signal("item", item)
    assert batches == [[0, 1, 2]]
    run.advance("1m")
    assert batches == [[0, 1, 2], [None, 4]]
    run.result()
    assert (run.elapsed, len(run.entries)) == (timedelta(minutes=2), 3)


def test_a_batcher_on_a_node_loses_no_item_between_its_runs(orc, name):
    batches = []
    batch = batcher(batches, "100ms")
    orc.workflows.apply(batch.definition)
    with Worker(tasks=[batch]):
        for items in (range(20), range(20, 25)):
            for item in items:
                run = orc.runs.signal_or_start("batcher", "item", item, dedupe=name)
            until(lambda: sum(map(len, batches)) > item)  # noqa: B023
            run.wait(PATIENCE)
    assert [item for each in batches for item in each] == list(range(25))
    assert max(map(len, batches)) <= 3
