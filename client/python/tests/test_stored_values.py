"""Handlers pass large values as artifacts."""

import pytest
from real_node import PATIENCE

from orc import Context, OrchestratorSync, UsageError, Worker, task

LARGE = {"text": "ü" * 1_500_000}


@task("store_async")
async def store_async(_, ctx):
    reference = await ctx.store(LARGE)
    assert await ctx.fetch(reference) == LARGE
    return reference


@task("store_sync")
def store_sync(payload, ctx):
    value = ctx.fetch_sync(payload["reference"])
    return {"is_equal": value == LARGE and ctx.fetch_sync(ctx.store_sync([value])) == [LARGE]}


@pytest.mark.parametrize("cluster", ["node", "secured"])
def test_a_value_passes_from_step_to_step(request, cluster, name):
    node = request.getfixturevalue(cluster)
    token = {"token": node.create_token(name, "worker")} if cluster == "secured" else {}
    steps = [store_async.step("a"), store_sync.step("b", {"reference": "${{ steps.a.outputs }}"})]
    with Worker(tasks=[store_async, store_sync], **node.settings | token), OrchestratorSync(**node.settings) as orc:
        assert orc.run({"name": name, "steps": steps}).result(PATIENCE) == {"is_equal": True}


def test_only_a_reference_can_be_fetched():
    with pytest.raises(UsageError, match="needs the reference"):
        Context().fetch_sync("art_1")
