"""Follows a page as a reader would, and tracks which of its examples have been tested."""

import json
import re
import shlex
from typing import Any

from compare import output_matches
from pages import Example, Page, require
from sandbox import Process, Sandbox, eventually

API = "http://127.0.0.1:7420/api/v1"
SECRETS = {"GITHUB_HOOK": "hook-secret", "DEPLOY_TOKEN": "deploy-secret"}
# Commands that run until Ctrl-C. The session leaves them running and continues.
LONG_RUNNING = re.compile(r"orc (dev|server|worker|event tail|state watch)\b")
# Read-only commands whose output may lag behind the previous command. They are repeated until it matches.
POLLED = re.compile(r"orc (status|doctor|cluster status|approval list|task dead list)\b")


class Session:
    def __init__(self, page: Page, sandbox: Sandbox) -> None:
        self.page = page
        self.sandbox = sandbox
        self.untested = list(page.examples)
        self.line = 1
        self.transcript: list[str] = []
        self.background: list[Process] = []

    def follow(self, before: str | None = None) -> None:
        """Saves the remaining files and runs the remaining commands, up to the example that contains `before`."""
        end = self.untested.index(self.find(before)) if before else None
        for example in self.untested[:end]:
            if example.file_name:
                self.sandbox.save(example.file_name, self.mark_tested(example).text)
            elif example.is_command:
                self.run_command(self.mark_tested(example))

    def run_command(self, example: Example) -> None:
        shown = self.sandbox.localize(example.shown_output)

        def compared(actual: str) -> str:
            require(not shown or output_matches(shown, actual), f"the page shows:\n{shown}the output is:\n{actual}")
            return actual

        if LONG_RUNNING.match(example.text):
            process = self.start(example.text)
            output = eventually(lambda: compared(process.output()))
        elif POLLED.match(example.text):
            output = eventually(lambda: compared(self.run(example.text)))
        else:
            output = compared(self.run(example.text))
        self.transcript.append(f"$ {example.text.strip()}\n{output}".rstrip() + "\n")

    def find(self, part: str) -> Example:
        found = [example for example in self.untested if part in example.text]
        require(found, f"no untested example contains {part!r}")
        return found[0]

    def mark_tested(self, example: Example) -> Example:
        self.untested.remove(example)
        self.line = example.line
        return example

    def take(self, part: str) -> str:
        """Returns the next example that contains `part`. The caller is responsible for testing it."""
        return self.mark_tested(self.find(part)).text

    def run(self, command: str, prints: str = "", exit_code: int = 0) -> str:
        code, output = self.sandbox.execute(command)
        require(code == exit_code, f"`{command}` exited with {code}, not {exit_code}:\n{output}")
        require(prints in output, f"`{command}` did not print {prints!r}:\n{output}")
        return output

    def run_inline(self, prefix: str) -> None:
        """Runs the commands in the text and tables of the page that begin with `prefix`."""
        commands = [span for span in self.page.code_spans if span.startswith(prefix)]
        require(commands, f"the page has no command that begins with {prefix!r}")
        for command in commands:
            self.run(command)

    def wait_for(self, command: str, prints: str = "") -> None:
        eventually(lambda: self.run(command, prints))

    def get(self, path: str) -> Any:
        return json.loads(self.run(f"curl {shlex.quote(API + path)}"))

    def start(self, command: str) -> Process:
        """Starts a long-running command. Waits until a node is ready or a worker is connected."""
        if command.startswith("orc server"):
            require(re.search("--config|--listen.*--peer-listen", command), "a node must not use the default ports")
        process = self.sandbox.spawn("exec " + re.sub("^orc dev", f"orc dev --port {self.sandbox.port}", command))
        self.background.append(process)
        if command.startswith("orc dev"):
            self.wait_for_output(process, "Ctrl-C")
        elif command.startswith("orc server"):
            self.wait_for_output(process, r'[ "]ready\b')
        elif command.startswith("orc worker"):
            self.wait_for_component(self.wait_for_output(process, r"Worker (\S+) offers"))
        return process

    def wait_for_output(self, process: Process, pattern: str) -> str:
        def found() -> list[str]:
            return re.findall(pattern, process.output())

        eventually(
            lambda: require(found() or process.child.poll() is not None, f"no {pattern!r} in:\n{process.output()}")
        )
        require(found(), f"`{process.command}` exited:\n{process.output()}")
        return found()[0]

    def wait_for_component(self, name: str) -> None:
        self.wait_for(f"curl '{API}/events?types=component.connected&component={name}'", name)

    def start_dev(self, options: str = "") -> Process:
        self.sandbox.environment |= {f"ORC_SECRET_{name}": value for name, value in SECRETS.items()}
        return self.start(f"orc dev --workdir . {options}")

    def start_node(self, number: int, options: str) -> Process:
        addresses = f"--listen 10.0.0.{number}:7420 --peer-listen 10.0.0.{number}:7520"
        return self.start(f"orc server --node-id {number} --data-dir /var/lib/orc {addresses} {options}")

    def wait_for_voters(self, count: int) -> None:
        self.wait_for("orc cluster status", f"{count}/{count} voters up")

    def offer(self, *actions: str) -> None:
        """Starts a worker on which each of these actions returns its payload."""
        self.start("orc worker --label gpu=true " + " ".join(f"--exec {action}=cat" for action in actions))

    def save_workflow(self, name: str) -> str:
        text = self.take(f"name: {name}\n")
        file_name = f"line-{self.line}.yaml"
        self.sandbox.save(file_name, text)
        return file_name

    def run_workflow(self, name: str, options: str = "", prints: str = "Completed in") -> None:
        self.run(f"orc run {self.save_workflow(name)} --watch {options}", prints)

    def apply_stub_workflow(self, name: str, revision: int = 1) -> None:
        self.sandbox.save(
            "stub.json", json.dumps({"name": name, "steps": [{"action": "echo", "with": {"n": revision}}]})
        )
        self.run("orc workflow apply stub.json")

    def wait_for_completed_runs(self, workflow: str, count: int = 1) -> None:
        command = f"orc runs list --workflow {workflow} --status completed --quiet"
        eventually(lambda: require(len(self.run(command).split()) >= count, f"too few runs of {workflow} completed"))

    def wait_for_event(self, event_type: str) -> None:
        self.wait_for(f"curl '{API}/events?types={event_type}'", event_type)

    def finish(self) -> None:
        for process in self.background:
            require(
                process.is_killed or process.child.poll() is None, f"`{process.command}` exited:\n{process.output()}"
            )
        for example in self.untested:
            self.line = example.line
            require(False, f"this example is neither run (scenarios.py) nor listed (not_run.py):\n{example.text}")
