"""make demo-agents: a requirement becomes three merged pull requests, and the dashboard shows the work.

The model is scripted, so the demo needs no key and no account. All servers listen on the loopback interface.
"""

import argparse
import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import gitea_server
from demo import build_program, clock, say
from gitea_server import Gitea
from nodes import Cluster
from processes import PATIENCE, Failed, Processes, temporary_processes

from . import agent, model, story
from .team import API, REPOSITORY, Team

INTRODUCTION = """\
A requirement becomes merges. THE MODEL IS SCRIPTED: its answers are fixed, and its prices are invented.
  stand-ins  the model, a small agent in place of Claude Code, and the people on Gitea
  real       orc, Gitea, the sandboxes, the tests and the merges
"""
ANSWER_PAUSE_S = 1.5
# A virtual environment would be invisible in a sandbox.
PYTHON_FOLDER = Path(sys.base_prefix).resolve()


def main() -> int:
    arguments = parse_arguments()
    print(INTRODUCTION, flush=True)
    try:
        check_machine()
        gitea_program = gitea_server.find_program(say)
        binary = Path(arguments.binary or build_program([])).resolve()
        with temporary_processes() as processes:
            try:
                show(processes, binary, gitea_program, arguments.unattended)
            except (Failed, OSError):
                for log in sorted(processes.folder.glob("*.log")):
                    print(f"--- {log.name}{processes.tail(log.stem)}", file=sys.stderr)
                raise
    except (Failed, OSError, subprocess.SubprocessError) as reason:
        print(f"\ndemo FAILED after {clock()}: {reason}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("\nThe demo has stopped, and its files are removed.", file=sys.stderr)
        return 130 if arguments.unattended else 0
    return 0


def check_machine() -> None:
    """Names what is missing before the build, which takes minutes."""
    packages = {"git": "git", "bwrap": "bubblewrap", "perl": "perl-base"}
    if missing := [package for program, package in packages.items() if not shutil.which(program)]:
        raise Failed(f"the demo needs {' and '.join(missing)}. On Debian: sudo apt-get install {' '.join(missing)}")
    command = ["bwrap", "--unshare-all", "--ro-bind", "/", "/", "--proc", "/proc", "true"]
    trial = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    if trial.returncode != 0:
        raise Failed(f"no sandbox starts here: {trial.stderr.strip()}. docs/agents/sandbox.md has the remedies")


def show(processes: Processes, binary: Path, gitea_program: Path, is_unattended: bool) -> None:
    worker_variables = {name: os.environ[name] for name in ["ORC_ASK_GRACE_MS"] if name in os.environ}
    leave_the_users_environment(processes.data("home"))
    with ExitStack() as servers:
        say("starting Gitea, a node and a worker")
        model_url = servers.enter_context(model.serving(0 if is_unattended else ANSWER_PAUSE_S))
        gitea = servers.enter_context(gitea_server.started(gitea_program, processes))
        cluster = Cluster(processes, binary=binary)
        cluster.key = cluster.folder / "cluster.pem"  # encrypts the repository's token
        servers.enter_context(cluster)
        start_worker(cluster, worker_variables | {"ANTHROPIC_BASE_URL": model_url, "ANTHROPIC_API_KEY": "no-real-key"})
        say(f"creating the repository {REPOSITORY} with the files of `orc init --plan`, and connecting it")
        create_repository(cluster, gitea)
        connect(cluster, gitea)
        addresses = f"\n  Dashboard   {cluster.urls[0]}/ui/agents\n  Repository  {gitea.url}/{REPOSITORY}\n"
        print(addresses, flush=True)

        team = Team(cluster, gitea, say, is_unattended)
        try:
            team.land_requirement()
            print_summary(team)
        except Failed as reason:
            if is_unattended:
                raise
            # The user may have cancelled a run, and the dashboard shows what followed.
            print(f"\nThe demo has left its script: {reason}")
        if not is_unattended:
            print(f"{addresses}\nBoth stay up for you to look around. Ctrl-C ends the demo.", flush=True)
            while True:
                processes.check_alive()
                time.sleep(1)


def leave_the_users_environment(home: Path) -> None:
    """No program of the demo gets the user's keys, proxies or settings of git, or writes to the user's home."""
    kept = {name: os.environ[name] for name in ("LANG", "LD_LIBRARY_PATH", "TMPDIR") if name in os.environ}
    path = f"{PYTHON_FOLDER / 'bin'}:{os.environ['PATH']}"
    os.environ.clear()
    os.environ.update(kept, HOME=str(home), PATH=path)


def start_worker(cluster: Cluster, variables: dict[str, str]) -> None:
    folder, prices = cluster.processes.data("agent"), cluster.folder / "prices.json"
    prices.write_text(json.dumps(model.PRICES))
    command = shlex.join(["python3", shutil.copy(agent.__file__, str(folder))])
    flags = ["--allow=agent,repo,run", "--slots=4", f"--acp=scripted={command}", f"--model-prices={prices}"]
    shown = [folder] if PYTHON_FOLDER.is_relative_to("/usr") else [folder, PYTHON_FOLDER]
    cluster.start_worker("worker", *flags, *(f"--sandbox-read={path}" for path in shown), variables=variables)
    cluster.processes.wait_for("the worker", lambda: cluster.call("GET", "/components?status=connected")["items"])


def create_repository(cluster: Cluster, gitea: Gitea) -> None:
    clone = cluster.processes.data("shop")
    (clone / ".orc").mkdir()
    for name, text in story.FILES.items():
        (clone / name).write_text(text)
    cluster.orc("init", "--plan", clone)
    for file in (clone / ".orc/issue.yaml", clone / ".orc/plan.yaml"):
        file.write_text(file.read_text().replace("provider: claude-code", "provider: scripted"))

    gitea.call("POST", "/user/repos", {"name": REPOSITORY.partition("/")[2], "default_branch": "main"})
    for user, permission in {"orc": "admin", "reviewer": "write"}.items():
        gitea.add_user(user)
        gitea.call("PUT", f"{API}/collaborators/{user}", {"permission": permission})
    remote = f"{gitea.url}/{REPOSITORY}".replace("://", f"://dev:{gitea.password}@")
    git = ["git", "-C", str(clone), "-c", "user.name=dev", "-c", "user.email=dev@example.test"]
    for words in (["init", "-b", "main"], ["add", "."], ["commit", "-m", "Open the shop"], ["push", remote, "main"]):
        if not cluster.processes.succeeds("git", [*git, *words], PATIENCE):
            raise Failed(f"`git {words[0]}` has failed")
    # Gitea handles a push in the background.
    cluster.processes.wait_for("Gitea to handle the push", lambda: not gitea.call("GET", API)["empty"], every=0.2)


def connect(cluster: Cluster, gitea: Gitea) -> None:
    token = cluster.folder / "token"
    token.write_text(gitea.token("orc"))
    options = ["--plan", f"--hook-base={cluster.urls[0]}", f"--token-file={token}"]
    cluster.orc("repo", "add", f"{gitea.url}/{REPOSITORY}", *options)


def print_summary(team: Team) -> None:
    """Fails unless the cluster's own figures show the whole story."""
    total = team.cluster.call("GET", f"/agent-work/figures?repo={REPOSITORY}")["total"]
    rounds = [row["rounds"] for row in team.rows()]
    if total["merges"] != len(story.TASKS) or max(rounds) != 2 or not total["costUsd"] > 0:
        raise Failed(f"expected {len(story.TASKS)} merges, a second round and a cost, but found {total}")
    print(f"\n$ orc repo agents {REPOSITORY}\n{team.cluster.orc('repo', 'agents', REPOSITORY)}")
    print(f"demo passed in {clock()}, with a scripted model and invented prices", flush=True)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", help="an orc binary to use instead of building one")
    parser.add_argument("--unattended", action="store_true", help="answer the agent's question, and end by itself")
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
