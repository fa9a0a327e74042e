"""I/O for task programs. A program reads its payload from stdin and prints its output as the last line of stdout."""

import json
import os
import sys
import tempfile


def run(task):
    """Calls `task` with the payload. On an error, prints a message to stderr and exits with a non-zero status."""
    try:
        output = task(json.load(sys.stdin))
    except (KeyError, OSError, ValueError) as error:
        sys.exit(f"{type(error).__name__}: {error}")
    print(json.dumps(output))


def folder(payload, name):
    base = payload.get("workdir") or os.path.join(tempfile.gettempdir(), "orc-ml-training")
    path = os.path.join(os.path.abspath(base), name)
    os.makedirs(path, exist_ok=True)
    return path


def write_whole(path, data):
    """Replaces the file atomically, so readers never see a partial file and a retry can safely write it again."""
    handle, temporary = tempfile.mkstemp(dir=os.path.dirname(path), prefix=".writing-")
    try:
        with os.fdopen(handle, "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path)
    except BaseException:
        os.unlink(temporary)
        raise
