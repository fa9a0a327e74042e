"""A minimal coding agent that speaks the Agent Client Protocol. It runs in the sandbox, so it imports no other file.

It asks the model through the worker's proxy, which counts the cost, and executes the calls that the model returns.
Only `delete` needs a permission. The conversation is a file in the home folder, which the worker's checkpoints store.
"""

import json
import os
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any

MODEL = "scripted-model"
REFUSED = "This was refused."  # The worker uses the same words after a long wait.
TURNS_MAX = 20
TIMEOUT_S = 60

Json = dict[str, Any]


def main() -> None:
    for line in sys.stdin:
        request = json.loads(line)
        result: Json = {}
        match request["method"]:
            case "initialize":
                result = {"protocolVersion": 1, "agentCapabilities": {"loadSession": True}}
            case "session/new":
                result = {"sessionId": "demo"}
            case "session/prompt":
                result = {"stopReason": work(request["params"]["prompt"][0]["text"])}
        if "id" in request:
            send({"id": request["id"], "result": result})


def work(prompt: str) -> str:
    """Returns the reason for the end of the turn."""
    stored = Path.home() / "conversation.json"
    messages: list[Json] = json.loads(stored.read_text()) if stored.exists() else []
    messages.append({"role": "user", "content": prompt})
    for _ in range(TURNS_MAX):
        stored.write_text(json.dumps(messages))
        [answer] = ask_model(messages)
        messages.append({"role": "assistant", "content": [answer]})
        if answer["type"] == "text":
            stored.write_text(json.dumps(messages))
            update({"sessionUpdate": "agent_message_chunk", "content": answer})
            return "end_turn"
        result = {"type": "tool_result", "tool_use_id": answer["id"], "content": call_tool(answer)}
        messages.append({"role": "user", "content": [result]})
    return "max_turn_requests"


def ask_model(messages: list[Json]) -> Any:
    body = json.dumps({"model": MODEL, "max_tokens": 4096, "messages": messages}).encode()
    headers = {"Content-Type": "application/json", "X-Api-Key": os.environ["ANTHROPIC_API_KEY"]}
    request = urllib.request.Request(f"{os.environ['ANTHROPIC_BASE_URL']}/v1/messages", body, headers)
    with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
        return json.load(response)["content"]


def call_tool(use: Json) -> str:
    kind, target = use["name"], use["input"]["target"]
    call = {"toolCallId": use["id"], "kind": kind, "title": target}
    update({"sessionUpdate": "tool_call", "status": "in_progress", **call})
    is_done, text = execute(call, use["input"].get("text", ""))
    content = [{"type": "content", "content": {"type": "text", "text": text}}]
    status = "completed" if is_done else "failed"
    update({"sessionUpdate": "tool_call_update", "toolCallId": use["id"], "status": status, "content": content})
    return text


def execute(call: Json, text: str) -> tuple[bool, str]:
    target = call["title"]
    match call["kind"]:
        case "read":
            return True, Path(target).read_text()
        case "edit":
            Path(target).write_text(text)
            return True, text
        case "delete" if is_permitted(call):
            Path(target).unlink()
            return True, f"Deleted {target}."
        case "execute":
            done = subprocess.run(
                target.split(), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
            )
            return done.returncode == 0, done.stdout + done.stderr
    return False, REFUSED


def is_permitted(call: Json) -> bool:
    options = [{"optionId": kind, "kind": kind, "name": kind} for kind in ("allow_once", "reject_once")]
    parameters = {"sessionId": "demo", "toolCall": call, "options": options}
    send({"id": "permission", "method": "session/request_permission", "params": parameters})
    outcome = json.loads(sys.stdin.readline() or "{}").get("result", {}).get("outcome", {})
    if "optionId" not in outcome:
        sys.exit()  # The worker stops an agent that has waited for a minute, and starts it again with the answer.
    return bool(outcome["optionId"] == "allow_once")


def update(change: Json) -> None:
    send({"method": "session/update", "params": {"sessionId": "demo", "update": change}})


def send(message: Json) -> None:
    print(json.dumps({"jsonrpc": "2.0", **message}), flush=True)


if __name__ == "__main__":
    main()
