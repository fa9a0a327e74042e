"""A registry that serves the files of a folder: each blob and manifest by its digest, and each tag as a link.

registry.py FOLDER ADDRESS PORT
"""

import hashlib
import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

MANIFEST = "application/vnd.oci.image.manifest.v1+json"


def push(folder: Path, tag: str, config: bytes, layer: bytes) -> None:
    """Stores an image of one uncompressed layer."""

    def store(content: bytes, media_type: str) -> dict[str, object]:
        (folder / digest(content)).write_bytes(content)
        return {"mediaType": media_type, "digest": digest(content), "size": len(content)}

    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": store(config, "application/vnd.oci.image.config.v1+json"),
        "layers": [store(layer, "application/vnd.oci.image.layer.v1.tar")],
    }
    (folder / "draft").symlink_to(str(store(json.dumps(manifest).encode(), MANIFEST)["digest"]))
    (folder / "draft").rename(folder / tag)


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.wfile.write(self.send_head())

    def do_HEAD(self) -> None:
        self.send_head()

    def send_head(self) -> bytes:
        kind, name = self.path.partition("?")[0].split("/")[-2:]
        file = Path(sys.argv[1], name)
        content = file.read_bytes() if file.is_file() else b""
        self.send_response(200 if content else 404)
        self.send_header("Content-Type", MANIFEST if kind == "manifests" else "application/octet-stream")
        self.send_header("Content-Length", str(len(content)))
        self.send_header("Docker-Content-Digest", digest(content))
        self.end_headers()
        return content


if __name__ == "__main__":
    ThreadingHTTPServer((sys.argv[2], int(sys.argv[3])), Handler).serve_forever()
