"""A provider of OpenID Connect on loopback, which accepts every code as that of the user `ann`."""

import base64
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        url = f"http://{self.headers['Host']}"
        self._answer({"issuer": url, "authorization_endpoint": url, "token_endpoint": url})

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        url = f"http://{self.headers['Host']}"
        claims = {"iss": url, "aud": "orc", "exp": time.time() + 60, "sub": "1", "preferred_username": "ann"}
        payload = base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip("=")
        self._answer({"access_token": "unused", "id_token": f"e30.{payload}."})

    def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
        """Keeps the output of the tests short."""

    def _answer(self, body: object) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


def start() -> str:
    """Returns the address of a server that ends with the process."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"
