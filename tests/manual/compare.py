"""Compares the output that a page shows with real output."""

import re

from pages import require

# Values that differ from run to run. Both sides are masked before they are compared.
VARYING = [
    (r"\b(run|task|req|msg|snap|appr)_[0-9A-Za-z]{10,}", r"\1_ID"),
    (r"\b[0-9a-f]{8}-(?:[0-9a-f-]{27}|…)", "UUID"),
    (r"\b[0-9a-f]{16,}\b", "HASH"),
    (r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?Z?", "TIME"),
    (r"\b(?:\d+(?:\.\d+)?(?:ms|s|m|h|d) ?)+\b", "DURATION "),
    (r"\b\d+(?:\.\d+)? (?:B|KiB|MiB)\b", "SIZE"),
    (r"\b(pid|rev|term|event) \d+", r"\1 N"),
    (r"\b(leader|follower) +\d+ +\d+ +\d+", r"\1 INDEXES"),
    (r"seen by node-\d", "seen by NODE"),
    # Hints include the address unless the node has the default port.
    (r" --addr http://127\.0\.0\.1:\d+", ""),
    # Without a terminal, `--watch` prints a line whenever it happens to see a step that has not ended.
    (r"(?m)^[◔·‖] (?!queued ).*", ""),
]


def output_matches(shown: str, actual: str) -> bool:
    """`…` stands for any text within a line. A line with only `…` stands for any number of lines."""
    pattern = "".join(
        r"(?:.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + r"\n" for line in masked(shown)
    )
    return re.fullmatch(pattern, "".join(line + "\n" for line in masked(actual))) is not None


def masked(text: str) -> list[str]:
    for pattern, replacement in VARYING:
        text = re.sub(pattern, replacement, text)
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def require_shape(shown: object, actual: object, path: str = "$") -> None:
    """Every field of a JSON example must exist in the real document, with the same type."""
    require(type(shown) is type(actual), f"{path}: the page shows {shown!r}, but the node sent {actual!r}")
    if isinstance(shown, dict) and isinstance(actual, dict):
        for name, value in shown.items():
            require(name in actual, f"{path}.{name} is missing from {actual}")
            require_shape(value, actual[name], f"{path}.{name}")
    elif isinstance(shown, list) and isinstance(actual, list) and shown:
        require(actual, f"{path} is empty")
        require_shape(shown[0], actual[0], f"{path}[0]")
