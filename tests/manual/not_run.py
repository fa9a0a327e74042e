"""The examples that this test cannot run, each with the reason and with a weaker check."""

import json
import re
import shlex
import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from itertools import groupby, pairwise
from pathlib import Path

from pages import ROOT, page_names, require
from session import Session

SEPARATORS = {"&&", "&", "|", "<", ">", "--"}


def check_command(session: Session, text: str) -> None:
    """Checks the `orc`, `make`, `cargo` and `docker` commands of a shell line without executing them."""
    for program, *arguments in split_commands(text):
        if program == "orc":
            check_orc(session, arguments)
        elif program == "make":
            check_make(arguments)
        elif program == "cargo":
            check_cargo(arguments)
        elif program == "docker" and "-f" in arguments:
            require((ROOT / arguments[arguments.index("-f") + 1]).exists(), f"`{text}`: no such file")
        elif program.startswith("target/"):
            check_cargo(["--bin", Path(program).name])


def split_commands(text: str) -> list[list[str]]:
    """Returns the words of each command in a shell line. An operator inside quotes is part of its word."""
    words = shlex.split(re.sub(r"\s+# .*", "", text))
    return [list(command) for is_operator, command in groupby(words, SEPARATORS.__contains__) if not is_operator]


def check_orc(session: Session, arguments: list[str]) -> None:
    """With `--help` at the end, `orc` rejects unknown commands, options and values, but does nothing."""
    command = shlex.join(["orc", *arguments] + ([] if arguments == ["help"] else ["--help"]))
    code, output = session.sandbox.execute(command)
    # Text may use a placeholder such as FILE, or name an option without its value.
    is_incomplete = re.search(r"(invalid value|subcommand) '\[?[A-Z]+\]?'|a value is required", output)
    require(code == 0 or is_incomplete, f"`{command}` failed:\n{output}")


def check_workflow(session: Session, text: str) -> None:
    (session.sandbox.folder / "not-run.yaml").write_text(text, encoding="utf-8")
    session.run("orc workflow validate not-run.yaml")


def check_make(arguments: list[str]) -> None:
    makefile = source("Makefile") + source("*/*.mk")
    for argument in arguments:
        name, is_variable, _ = argument.partition("=")
        require((f"$({name})" if is_variable else f"\n{name}:") in makefile, f"the Makefile has no `{name}`")


def check_cargo(arguments: list[str]) -> None:
    members = tomllib.loads(source("Cargo.toml"))["workspace"]["members"]
    manifests = {folder: tomllib.loads(source(f"{folder}/Cargo.toml")) for folder in members}
    options = dict(pairwise(arguments))
    if package := options.get("-p"):
        manifests = {
            folder: manifest for folder, manifest in manifests.items() if manifest["package"]["name"] == package
        }
        require(manifests, f"the workspace has no package `{package}`")
    for kind, subfolder in {"bin": "src/bin", "test": "tests", "example": "examples", "bench": "benches"}.items():
        if name := options.get(f"--{kind}"):
            declared = [target["name"] for manifest in manifests.values() for target in manifest.get(kind, [])]
            found = [path.stem for folder in manifests for path in (ROOT / folder / subfolder).glob("*")]
            require(name in declared + found, f"there is no {kind} target `{name}`")


def check_mcp_settings(session: Session, text: str) -> None:
    check_orc(session, json.loads(text)["mcpServers"]["orc"]["args"])


def check_rust(_session: Session, text: str) -> None:
    library = source("client/src/**/*.rs")
    for function in re.findall(r"[.:](\w+)\(", text):
        require(re.search(rf"pub (async )?fn {function}\b", library), f"the client library has no `{function}`")


def check_demo_summary(_session: Session, text: str) -> None:
    for label in re.findall(r"^  (\S.*?)  ", text, re.MULTILINE):
        require(f'"{label}"' in source("tools/demo.py"), f"the demo prints no line {label!r}")


def check_clock_warning(_session: Session, text: str) -> None:
    message = text.partition(": ")[2].partition(" off=")[0]
    require(f'"{message}"' in source("raft/src/**/*.rs"), f"no node logs {message!r}")


def source(pattern: str) -> str:
    return "".join(path.read_text(encoding="utf-8") for path in ROOT.glob(pattern))


@dataclass(frozen=True)
class NotRun:
    """Applies to the examples of a page whose beginning matches `pattern`."""

    pattern: str
    reason: str
    check: Callable[[Session, str], None] | None = check_command


RUST = NotRun("use orc_client", "compiled as a doc test of the client library", check_rust)
API_CALL = NotRun("curl ", "is run by tests/contract", None)
BROKER = [
    NotRun("docker compose|orc component", "needs Docker and a bridge"),
    NotRun("orc bridge", "names a broker; tests/interop runs such commands", None),
    NotRun("import ", "is run by tests/interop", None),
]
WITHOUT_EXAMPLES = {"docs/api/routes.md", "docs/api/types.md"}
API_PAGES = [name for name in page_names() if name.startswith("docs/api/") and name not in WITHOUT_EXAMPLES]

NOT_RUN = {
    **{name: [API_CALL] for name in API_PAGES},
    "README.md": [
        NotRun("name: Resolve", "is run by tests/interop", check_workflow),
        NotRun("make demo-agents", "is run by tests/demo"),
        NotRun("make demo", "builds the program"),
        NotRun("make test", "runs this test"),
        NotRun("node src/|npm test", "is run by `make test-js`", None),
        NotRun("Every step succeeded", "is the output of `make demo`", check_demo_summary),
    ],
    "docs/agents/figures.md": [NotRun("orc repo agents", "needs agents at work; see tests/interop")],
    "docs/agents/linear.md": [NotRun("LINEAR_API_KEY=", "is run by tests/interop", None)],
    "docs/agents/plans.md": [NotRun("name: Plan", "is run by tests/interop", check_workflow)],
    "docs/agents/steering.md": [NotRun("Blocked by|triggers:|- ", "is a part of an issue or a file", None)],
    "docs/agents/host-ci.md": [NotRun("orc |git ", "needs a git host with its own CI")],
    "docs/agents/issue-to-merge.md": [NotRun("name: ", "is run by tests/interop", check_workflow)],
    "docs/start.md": [NotRun("make demo", "builds the program")],
    "docs/benchmarks.md": [NotRun("orc bench|perf ", "profiles the whole machine under full load")],
    "docs/agents/best-of-several.md": [NotRun("name: Best", "needs a host and an agent", check_workflow)],
    "docs/agents/landing.md": [NotRun("(?s).*ci/jenkins", "needs other checks; see tests/interop", check_workflow)],
    "docs/agents/reviews.md": [NotRun("name: Review", "needs a host; see tests/interop", check_workflow)],
    "docs/guides/artifacts.md": [NotRun("name: test", "needs a repository and its crates", check_workflow)],
    "docs/guides/checkout.md": [NotRun("orc .*acme/shop", "needs a host; tests/interop runs it against Gitea")],
    "docs/guides/pods.md": [
        NotRun("name: Test in", "needs Kubernetes and images from a registry", check_workflow),
        NotRun("orc run", "needs Kubernetes"),
    ],
    "docs/guides/containers.md": [
        NotRun("name: Test in", "needs images from a registry", check_workflow),
        NotRun("orc ", "needs a container engine"),
    ],
    "docs/guides/tools.md": [
        NotRun("name: Versions", "downloads toolchains; see tests/interop", check_workflow),
        NotRun("orc run", "downloads toolchains"),
    ],
    "docs/guides/github-actions.md": [NotRun("name: CI", "needs images from a registry", check_workflow)],
    "docs/guides/messages.md": [RUST],
    "docs/guides/older-ways.md": [NotRun("name: ", "is run by tests/interop", check_workflow)],
    "docs/guides/repositories.md": [NotRun("name: Test and", "needs a Python project and images", check_workflow)],
    "docs/guides/secrets.md": [
        NotRun("the output ", "is a log line that node/tests/gateway checks", None),
        NotRun("TOKEN=", "is a part of a script; see node/tests/gateway", None),
    ],
    "docs/guides/sign-in.md": [
        NotRun("orc .*https:", "names a host; tests/interop runs such commands against Gitea", None),
        NotRun("orc ", "needs a provider; tests/interop runs such commands against Gitea"),
    ],
    "docs/guides/teams.md": [NotRun("orc (?!token create web )|ORC_TOKEN=", "needs a git host; see tests/interop")],
    "docs/guides/workers.md": [RUST],
    "docs/integrations/postgresql.md": [
        NotRun("docker compose", "needs an image from a registry"),
        NotRun("orc dev|psql ", "needs PostgreSQL; tests/interop uses the same setting and view", None),
        NotRun("SELECT |DELETE ", "needs PostgreSQL; tests/interop runs it", None),
    ],
    "docs/integrations/prometheus.md": [
        NotRun("docker compose", "needs Docker and images from a registry"),
        NotRun("scrape_configs:", "needs Prometheus; tests/interop uses the same jobs", None),
    ],
    "docs/integrations/opentelemetry.md": [NotRun("docker compose", "needs an image from a registry")],
    "docs/integrations/agentapi.md": [
        NotRun("sudo ip6?tables ", "changes the machine's firewall", None),
        NotRun("agentapi |orc worker", "needs an AgentAPI server; tests/interop uses a double", None),
    ],
    "docs/integrations/mcp.md": [
        NotRun("claude mcp", "needs Claude Code"),
        NotRun("{", "needs a host; tests/interop starts the server in the same way", check_mcp_settings),
    ],
    "docs/integrations/linear.md": [
        NotRun("orc bridge", "needs a key for Linear"),
        NotRun("name: ", "is run by tests/interop against a double of Linear", check_workflow),
    ],
    "docs/integrations/rabbitmq.md": BROKER,
    "docs/integrations/redis.md": BROKER,
    "docs/internals/architecture.md": [NotRun(r"\s*HTTP ─", "is a diagram", None)],
    "docs/internals/testing.md": [
        NotRun("cargo (test|quick-)|make (quick|sim|test)|bash .ci", "builds or runs another test suite"),
        NotRun(r"site\.connect", "is a part of a scripted case", None),
    ],
    "docs/libraries/rust.md": [NotRun("use |cargo ", "installs or compiles, and is run by tests/packages", None)],
    "docs/operations/clocks.md": [NotRun("WARN", "needs a wrong wall clock", check_clock_warning)],
    "docs/operations/deploy.md": [
        NotRun("systemctl", "needs root and systemd", None),
    ],
    "docs/operations/docker.md": [NotRun(".", "needs Docker; tests/install runs it")],
    "docs/operations/install.md": [NotRun(".", "needs root and a package; tests/install runs it")],
    "docs/operations/upgrade.md": [
        NotRun("apt-get|systemctl|/usr/bin/orc |mkdir|mv ", "needs root and a package; tests/install runs it"),
    ],
    "docs/operations/kubernetes.md": [
        NotRun("kubectl .* --stale ", "names the address of a pod", None),
        NotRun(r"docker |kubectl |helm |tar |\(umask ", "needs Kubernetes; tests/kubernetes runs it"),
        NotRun("orc login ", "needs a port that Kubernetes forwards", None),
        NotRun("image: |agents:|restore: ", "is values of the chart; tests/kubernetes renders them", None),
    ],
    "docs/reference/commands.md": [NotRun("orc ", "is a usage line that a test of `orc-cli` generates", None)],
}


def check_listed_examples(session: Session) -> int:
    """Returns the number of examples on the page that are listed as not run."""
    count = 0
    for entry in NOT_RUN.get(session.page.name, []):
        examples = [example for example in session.untested if re.match(entry.pattern, example.text)]
        require(examples, f"not_run.py lists {entry.pattern!r}, but the page has no such example")
        count += len(examples)
        for example in examples:
            session.mark_tested(example)
            session.transcript.append(f"not run, because it {entry.reason}: {example.text.splitlines()[0]}\n")
            if entry.check:
                entry.check(session, example.text)
    return count


def check_inline_commands(session: Session) -> None:
    """Commands in sentences and tables are often incomplete, so they are checked but not run."""
    if session.page.name == "docs/reference/commands.md":
        return  # generated from the program
    for span in session.page.code_spans:
        # `orc backup` is the magic string of a backup file.
        if re.match("(orc|make|cargo) ", span) and span != "orc backup":
            check_command(session, span)
