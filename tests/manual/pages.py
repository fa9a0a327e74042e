"""Extracts the examples from the Markdown pages of the manual."""

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

FENCE = re.compile(
    r"^ *(?P<fence>```+|~~~+)(?P<language>\w*)[^\n]*\n(?P<body>.*?)^ *(?P=fence)$", re.DOTALL | re.MULTILINE
)
PROMPT = re.compile(r"[a-z]?\$ ")
SAVE_AS = re.compile(r"this\s+as\s+`([^`]+)`:\s*\Z")


class Failure(Exception):
    """The manual and the program disagree."""


def require(condition: object, message: str) -> None:
    if not condition:
        raise Failure(message)


@dataclass(eq=False)
class Example:
    """One command of a `console` block, or a whole block in another language."""

    line: int
    language: str
    text: str
    shown_output: str = ""
    file_name: str | None = None

    @property
    def is_command(self) -> bool:
        return self.language in ("console", "sh") and self.file_name is None


@dataclass
class Page:
    name: str
    examples: list[Example]
    code_spans: list[str]


def page_names() -> list[str]:
    manual = sorted(str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md"))
    return ["README.md", "examples/README.md", *manual]


def read_page(name: str) -> Page:
    text = (ROOT / name).read_text(encoding="utf-8")
    examples = []
    for block in FENCE.finditer(text):
        line = text.count("\n", 0, block.start("body")) + 1
        body = textwrap.dedent(block["body"])
        if block["language"] == "console" and PROMPT.match(body):
            examples += split_commands(body, line)
        else:
            save_as = SAVE_AS.search(text[: block.start()])
            # A console block without a prompt is only output, which must not be executed.
            language = "text" if block["language"] == "console" else block["language"]
            examples.append(Example(line, language, body, file_name=save_as[1] if save_as else None))
    spans = [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", FENCE.sub("", text))]
    return Page(name, examples, list(dict.fromkeys(spans)))


def split_commands(body: str, first_line: int) -> list[Example]:
    commands: list[Example] = []
    for number, line in enumerate(body.splitlines(), first_line):
        if prompt := PROMPT.match(line):
            commands.append(Example(number, "console", line[prompt.end() :]))
        elif commands[-1].text.endswith("\\"):
            commands[-1].text += "\n" + line
        else:
            commands[-1].shown_output += line + "\n"
    return commands
