"""A stand-in for the API of a model. It has no memory: each request selects an answer of `story.py`."""

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from .agent import MODEL, Json
from .story import next_answer

# Invented prices in US dollars for a million tokens, and the invented size of a system prompt.
PRICES = {MODEL: {"input": 3, "output": 15}}
SYSTEM_TOKENS = 15_000
BYTES_PER_TOKEN = 4


@contextmanager
def serving(pause_s: float) -> Iterator[str]:
    """Yields the address. Each answer takes `pause_s`, so that a person can follow the work."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            time.sleep(pause_s)
            body = json.dumps(reply_to(request["messages"])).encode()
            self.send_response_only(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def reply_to(messages: list[Json]) -> Json:
    turn = sum(message["role"] == "assistant" for message in messages)
    received = json.dumps([message for message in messages if message["role"] == "user"])
    answer = next_answer(messages[0]["content"], received, turn)
    block: Json
    if isinstance(answer, str):
        block = {"type": "text", "text": answer}
    else:
        arguments = {"target": answer.target, "text": answer.text}
        block = {"type": "tool_use", "id": f"call-{turn}", "name": answer.kind, "input": arguments}
    usage = {
        "input_tokens": SYSTEM_TOKENS + len(json.dumps(messages)) // BYTES_PER_TOKEN,
        "output_tokens": len(json.dumps(block)) // BYTES_PER_TOKEN,
    }
    reason = "end_turn" if isinstance(answer, str) else "tool_use"
    return {"type": "message", "model": MODEL, "content": [block], "stop_reason": reason, "usage": usage}
