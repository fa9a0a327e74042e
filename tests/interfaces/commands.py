"""Describes the commands of `orc`, one fact a line, from its help texts."""

import os
import re
import subprocess
from collections.abc import Callable, Iterator
from functools import cache

Ask = Callable[[str], str]

REQUIRES = " requires "
# Spellings that no help text shows.
HIDDEN_ALIASES = {
    "orc": (
        "actions approvals batches budgets caches components contexts events repos schedules secrets tasks tokens "
        "workflows"
    ),
    "orc context": "ls rm",
}
HIDDEN_COMMANDS = {"orc": "logs", "orc runs": "approve reject", "orc workflow": "validate"}
HIDDEN_FLAGS = (
    "orc server --exit-with-stdin",
    "orc worker --id=name",
    "orc runs retry --all",
    "orc runs retry --failed-only",
)


@cache
def ask(command: str) -> str:
    """Returns the output of a command, or nothing if the program rejects its arguments."""
    program = os.environ.get("ORC_BIN", "")
    if not os.path.isfile(program):
        raise RuntimeError(f"ORC_BIN={program!r} is not a file: set it to the program `orc`, or run `make interfaces`")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ORC_")}
    done = subprocess.run(
        command.split(),
        executable=os.path.abspath(program),
        env=environment | {"COLUMNS": "10000", "NO_COLOR": "1", "ORC_CONTEXT": "none"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    if done.returncode not in (0, 2):
        raise RuntimeError(f"`{command}` exited with {done.returncode}:\n{done.stderr}")
    return done.stdout


def describe(ask: Ask) -> set[str]:
    options, _, exit_codes = ask("orc options").partition("Exit codes:")
    return {
        *command_lines(ask, "orc"),
        *argument_lines("orc", options),
        *(f"orc exits with {code}" for code in re.findall(r"(?:^  |(?<=\d), )(\d+)", exit_codes, re.MULTILINE)),
        *(line for line in HIDDEN_FLAGS if ask(f"{line} -h")),
    }


def breaks(old: set[str], new: set[str]) -> Iterator[str]:
    yield from (f"`{line}` is gone" for line in old - new if REQUIRES not in line)
    yield from (f"{line} now" for line in new - old if REQUIRES in line and line.partition(REQUIRES)[0] in old)


def command_lines(ask: Ask, command: str) -> Iterator[str]:
    text = ask(f"{command} -h")
    yield command
    yield from argument_lines(command, text)
    usage = text.partition("Usage: ")[2].partition("\n")[0]
    yield from (command + REQUIRES + flag for flag in re.findall(r" (--[\w-]+)", usage))
    names: dict[str, str] = {}
    # `orc` itself lists its commands under several headings.
    rows = re.findall(r"^  [a-z].*", text.partition("Usage: ")[2].partition("\nOptions:")[0], re.MULTILINE)
    rows += (name for name in HIDDEN_COMMANDS.get(command, "").split() if ask(f"{command} {name} -h"))
    for row in rows:
        name = row.split()[0]
        if name != "help":
            names |= dict.fromkeys([name, *listed("alias(?:es)?", row)], name)
            yield from command_lines(ask, f"{command} {name}")
    yield from abbreviation_lines(ask, command, names)


def argument_lines(command: str, text: str) -> Iterator[str]:
    position = 0
    for head, about in re.findall(r"^ {2,6}([-<\[].*?)(?:  +|\n {10}|$)(.*)", text, re.MULTILINE):
        if head.startswith("-"):
            names = [*re.findall(r"(?:^| )(--?[\w-]+)", head), *listed("alias(?:es)?", about)]
            value = " [VALUE]" if "[" in head else " VALUE" if "<" in head else ""
        else:
            position += 1
            names, value = [f"argument {position}"], ""
            if head.startswith("<"):
                yield command + REQUIRES + names[0]
        yield from (f"{command} {name}{value}" for name in names if name not in ("-h", "--help"))
        argument = f"{command} {next((name for name in names if name.startswith('--')), names[0])}"
        yield from (f"{argument} accepts {choice}" for choice in listed("possible values", about))
        yield from (f"{argument} reads {variable.partition('=')[0]}" for variable in listed("env", about))
        if head.endswith("..."):
            yield f"{argument} repeats"


def abbreviation_lines(ask: Ask, command: str, names: dict[str, str]) -> Iterator[str]:
    """Yields each prefix that selects a subcommand. A longer prefix of a unique one is not tried, to save time."""
    for word in [*names, *HIDDEN_ALIASES.get(command, "").split()]:
        is_unique = False
        for prefix in (word[:length] for length in range(1, len(word) + 1)) if word in names else [word]:
            if not is_unique:
                usage = re.search(rf"Usage: {command} ([\w-]+)", ask(f"{command} {prefix} -h"))
                is_unique = usage is not None and sum(name.startswith(prefix) for name in names) == 1
            if usage and usage[1] != prefix:
                yield f"{command} {prefix} means {usage[1]}"


def listed(label: str, text: str) -> list[str]:
    """Returns the items of `[label: one, two]`."""
    found = re.search(rf"\[{label}: (.*?)\]", text)
    return found[1].split(", ") if found else []
