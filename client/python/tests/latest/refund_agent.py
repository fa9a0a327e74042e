"""An agent of pydantic-ai as a durable function. Its model is scripted, so it needs no key and no network."""

import json
from functools import partial
from uuid import uuid4

from pydantic_ai import Agent, RunContext
from pydantic_ai.messages import ModelMessagesTypeAdapter, ModelResponse, TextPart, ToolCallPart, ToolReturnPart
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.wrapper import WrapperModel
from worker_process import Ledger

from orc import Flow, Question, function

SCRIPT = [
    [("look_up", 1), ("look_up", 2), ("look_up", 3)],
    [("send_mail", 1)],
    [("refund", 1), ("refund", 2)],
    [("refund", 3)],
]


def scripted(messages, _info):
    """Like a real model, it never gives the same answer twice: the ids and reasons of its calls are random."""
    Ledger().add("model")
    turn = sum(isinstance(message, ModelResponse) for message in messages)
    if turn < len(SCRIPT):
        calls = [ToolCallPart(tool, {"order": order, "reason": uuid4().hex}) for tool, order in SCRIPT[turn]]
        return ModelResponse(parts=calls)
    results = [part for message in messages for part in message.parts if isinstance(part, ToolReturnPart)]
    return ModelResponse(parts=[TextPart(", ".join(part.content for part in results if part.tool_name == "refund"))])


class RecordedModel(WrapperModel):
    """Makes each request a step. The conversation has timestamps, so it is no argument of the step."""

    def __init__(self, model, flow):
        super().__init__(model)
        self._flow = flow

    async def request(self, *arguments):
        async def ask():
            return json.loads(ModelMessagesTypeAdapter.dump_json([await self.wrapped.request(*arguments)]))

        return ModelMessagesTypeAdapter.validate_json(json.dumps(await self._flow.step("model", ask)))[0]


def act(action: str, order: int) -> str:
    Ledger().add(f"{action} {order}")
    return f"{action} {order}"


agent = Agent(deps_type=Flow)


@agent.tool
async def look_up(ctx: RunContext[Flow], order: int, reason: str) -> str:
    return await ctx.deps.step("look_up", partial(act, "found"), order, key=ctx.tool_call_id)


@agent.tool
async def send_mail(ctx: RunContext[Flow], order: int, reason: str) -> str:
    return await ctx.deps.step("mail", partial(act, "mailed"), order, key=ctx.tool_call_id, effects=True)


@agent.tool
async def refund(ctx: RunContext[Flow], order: int, reason: str) -> str:
    question = Question(f"Refund order {order}?", kind="permission", details=reason)
    if not (await ctx.deps.ask(question, key=ctx.tool_call_id)).approved:
        return f"declined {order}"
    return await ctx.deps.step("refund", partial(act, "refunded"), order, key=ctx.tool_call_id, effects=True)


@function("support")
async def support(ticket: dict, flow: Flow) -> dict:
    result = await agent.run(ticket["text"], model=RecordedModel(FunctionModel(scripted), flow), deps=flow)
    return {"answer": result.output}
