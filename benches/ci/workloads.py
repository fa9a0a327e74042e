"""The workloads. Each checks its results, and then yields its figures. Counts are those of the usual size."""

import random
import time
from collections.abc import Callable, Iterator
from shlex import quote
from statistics import median
from typing import Any

from machine import disk_mib, free_port
from peers.install import say
from processes import Failed, is_open

from ci import network
from ci.buildbot import Buildbot
from ci.commands import CHECKSUM, expect, run, shell
from ci.inputs import Inputs
from ci.report import Figure
from ci.repository import Repository
from ci.trial import SLOTS, Trial

CHECKOUT_FILES, CACHE_FILES, PROJECT_FILES, BRANCH_FILES = 5000, 1500, 500, 100
LOG_LINES, ADDED_BYTES = 100_000, 400_000
TURNS, STEPS, PUSHES = 11, 10, 3
# A worker does not sync a checkout either.
GIT = "git -c core.fsync=none"
CHECK = {"id": "check", "run": CHECKSUM}


def checkout(trial: Trial, inputs: Inputs) -> Iterator[Figure]:
    steps = [{"id": "timed", "run": "git rev-parse HEAD"}, CHECK]
    repository = Repository(trial.folder, inputs.repository(CHECKOUT_FILES), steps)

    def compare(name: str, script: str, start: Callable[[], str], megabytes_max: float | None) -> Iterator[Figure]:
        steps, ours, git = trial.beside(script, start)
        expect("the commit", printed(steps["timed"]), repository.head)
        expect("the files of the checkout", printed(steps["check"]), shell(trial.folder / name, CHECKSUM))
        yield Figure(f"{name} checkout", "s", ours.seconds, "git", git.seconds, ratio_max=1.5)
        yield Figure(f"{name} checkout", "MB", ours.megabytes, "git", git.megabytes, value_max=megabytes_max)

    clone = f"{GIT} clone --quiet --depth=1 {serve(trial, repository)} first"
    yield from compare("first", clone, lambda: trial.connect(repository), None)
    repository.add_line()
    repository.push()
    fetch = f"cd first; {GIT} fetch --quiet --depth=1; {GIT} worktree add --quiet --detach ../next origin/main"
    yield from compare("next", fetch, trial.notify, 0.3)


def matrix(trial: Trial, inputs: Inputs) -> Iterator[Figure]:
    sums = trial.folder / "sums"
    step = {"id": "timed", "matrix": {"item": list(range(SLOTS))}, "run": f"{CHECKSUM} >> {quote(str(sums))}"}
    repository = Repository(trial.folder, inputs.repository(PROJECT_FILES), [step])
    clone = f"{GIT} clone --quiet --depth=1 {serve(trial, repository)} clone"
    _, ours, git = trial.beside(clone, lambda: trial.connect(repository))
    expect("the files of the items", sums.read_text().splitlines(), [shell(trial.folder / "clone", CHECKSUM)] * SLOTS)
    yield Figure("matrix of eight", "MB", ours.megabytes, "one git clone", git.megabytes)
    yield Figure("matrix of eight", "downloads", round(ours.megabytes / git.megabytes), value_max=1)


def cache(trial: Trial, inputs: Inputs) -> Iterator[Figure]:
    source = inputs.dependencies(CACHE_FILES)
    checksum, quoted = shell(source, CHECKSUM), quote(str(source))
    step = {"id": "timed", "run": "true", "cache": {"key": "files", "paths": ["files"], "relocatable": True}}
    copy = trial.plain(f"cp -a {quoted}/files files")
    install = {"id": "install", "run": f"mv {quote(str(trial.folder))}/files ."}
    pack = f"tar -C {quoted} -c files | zstd -q -3 -o files.tar.zst; sync files.tar.zst"
    _, ours, tar = trial.beside(pack, lambda: trial.start([install, step]))
    expect("the number of caches", len(trial.call("GET", "/caches")["items"]), 1)
    stored = disk_mib(trial.cluster.nodes[0].data / "artifacts") * 2**20
    packed = (trial.folder / "files.tar.zst").stat().st_size
    yield Figure("size of a cache", "MB", stored / 1e6, "tar with zstd", packed / 1e6, ratio_max=1.2)
    yield Figure("saving a cache", "s", ours.seconds, "tar with zstd", tar.seconds, ratio_max=2)
    for worker in ("same", "new"):
        if worker == "new":
            trial.replace_worker()
        unpacked, name = trial.processes.data(worker), f"restoring on the {worker} worker"
        steps, ours, tar = trial.beside(
            f"zstd -dc files.tar.zst | tar -C {worker} -x", lambda: trial.start([step, CHECK])
        )
        expect("the restored files", printed(steps["check"]), checksum)
        expect("the files of tar", shell(unpacked, CHECKSUM), checksum)
        yield Figure(name, "s", ours.seconds, "tar with zstd", tar.seconds, ratio_max=1.5)
        yield Figure(name, "MB", ours.megabytes)
        if worker == "same":
            yield Figure("restoring, against a copy", "s", ours.seconds, "cp -a", copy.seconds)


def branches(trial: Trial, inputs: Inputs) -> Iterator[Figure]:
    """Each branch waits for the others, so that all eight jobs overlap."""
    source, arrived = inputs.dependencies(BRANCH_FILES), quote(str(trial.processes.data("arrived")))
    script = f"""
        cp -a {quote(str(source))}/files registry
        touch {arrived}/"$ORC_GIT_BRANCH"
        until test "$ORC_GIT_BRANCH" = main || test "$(ls {arrived} | wc -l)" -gt {SLOTS}; do sleep 0.2; done
    """
    steps: list[object] = [{"id": "meet", "run": script, "timeout": "3m"}]
    kinds = ("sandbox", "relocatable", "neither")
    for kind in kinds:
        install = f"mkdir -p {kind} && cd {kind}; test -e files || cp -a ../registry files; {CHECKSUM}"
        cache = {"key": kind, "paths": [kind], "relocatable": kind == "relocatable"}
        steps.append({"id": kind, "run": install, "cache": cache, "sandbox": kind == "sandbox"})
    repository = Repository(trial.folder, inputs.repository(BRANCH_FILES), steps)
    trial.completed(trial.connect(repository))
    runs = []
    for branch in (f"branch-{number}" for number in range(SLOTS)):
        repository.add_line(branch)
        repository.push(branch)
        runs.append(trial.notify(branch))
    jobs = [trial.completed(run_id) for run_id in runs]
    for kind in kinds:
        expect("the files of the branches", {printed(job[kind]) for job in jobs}, {shell(source, CHECKSUM)})
        hits = sum(job[kind]["output"]["cacheHit"] for job in jobs)
        yield Figure(f"eight branches, {kind}", "hits", hits, value_min=SLOTS)


def checkpoints(trial: Trial, inputs: Inputs) -> Iterator[Figure]:
    """The agent adds random bytes, and a line in each turn. Each failed check stores a checkpoint and starts a turn."""
    added = trial.folder / "added"
    added.write_bytes(random.Random(2).randbytes(inputs.scaled(ADDED_BYTES)))
    check = {"run": f"test $(wc -l < files/turns) = {TURNS}", "max": TURNS}
    agent = {"provider": "script", "prompt": "Edit", "check": check}
    steps = [
        {"id": "before", "run": f"cat {network.COUNTERS}"},
        {"id": "edit", "sandbox": False, "agent": agent},
        {"id": "after", "run": f"cat {network.COUNTERS}; touch {quote(str(trial.folder))}/edited"},
        {"id": "move", "approval": {"prompt": "Is the new worker there?"}},
        CHECK,
    ]
    repository = Repository(trial.folder, inputs.repository(PROJECT_FILES), steps)
    trial.agent.write_text(f"""
        cat > /dev/null
        test -e files/added || cp {quote(str(added))} files
        echo "One more line" | tee -a files/turns {quote(repository.edited)} {quote(str(trial.folder))}/turns
    """)
    run_id = trial.connect(repository)
    # A call to the node would count as traffic.
    trial.processes.wait_for("the agent", (trial.folder / "edited").exists, 120)
    (approval,) = trial.processes.wait_for("the approval", lambda: trial.call("GET", "/approvals")["items"])
    # In 0.2.0, a workspace waits twelve times this long for its worker.
    trial.cluster.orc("cluster", "config", "--set=components.disconnectGrace=200ms")
    trial.replace_worker()
    trial.call("POST", f"/approvals/{approval['id']}/approve", {})
    ended, lines = trial.completed(run_id), (trial.folder / "turns").read_text()
    expect("the turns of the agent", lines.count("\n"), TURNS)
    stored = sum(line["text"].startswith("Stored a checkpoint") for line in trial.lines(run_id))
    expect("a checkpoint for each turn", stored >= TURNS, True)
    replay = f"git clone --quiet origin.git clone; cd clone; for _ in $(seq {TURNS}); do sh ../agent.sh >&2; done"
    expect("the files on the new worker", printed(ended["check"]), shell(trial.folder, f"{replay}; {CHECKSUM}"))
    sent = network.megabytes(printed(ended["after"])) - network.megabytes(printed(ended["before"]))
    changes = added.stat().st_size + 2 * len(lines)
    yield Figure("checkpoints of eleven turns", "MB", sent, "the changes", changes / 1e6, ratio_max=2)


def logs(trial: Trial, inputs: Inputs) -> Iterator[Figure]:
    source = inputs.log(LOG_LINES)
    script, written = f"cat {quote(str(source))}", source.read_text().splitlines()
    _, ours, pipe = trial.beside(
        f"{script} | zstd -q -3 -o log.zst", lambda: trial.start([{"id": "timed", "run": script}])
    )
    kept, remaining = 0, iter(written)
    for line in trial.lines(trial.call("GET", "/runs?limit=1")["items"][0]["id"]):
        if line["stream"] == "stdout":
            # The search consumes `remaining`, so it also checks the order.
            if line["text"] not in remaining:
                raise Failed(f"a line of the log is changed, repeated or out of order: {line['text']!r}")
            kept += 1
        else:
            say(f"after {kept:,} lines, the log says: {line['text']}")
    yield Figure("kept of a log", "lines", kept, "written", len(written), value_min=len(written))
    yield Figure("printing a log", "s", ours.seconds, "a pipe into zstd", pipe.seconds)


def push(trial: Trial, inputs: Inputs) -> Iterator[Figure]:
    """Each step prints a line, and records it for the check. The first one prints the commit."""
    record = trial.folder / "record"
    commands = ["git rev-parse HEAD", *(f"echo {number}" for number in range(1, STEPS))]
    scripts = [f"{command} | tee -a {quote(str(record))}" for command in commands]
    repository = Repository(trial.folder, inputs.repository(PROJECT_FILES), [{"run": script} for script in scripts])
    buildbot = Buildbot(trial.processes, repository.origin, scripts)
    buildbot.build(repository.head)
    trial.completed(trial.connect(repository))
    sides: dict[str, Callable[[], object]] = {
        "orc": lambda: trial.completed(trial.notify()),
        "Buildbot": lambda: buildbot.build(repository.head),
    }
    times: dict[str, list[float]] = {name: [] for name in sides}
    for name in list(sides if trial.is_orc_first else reversed(sides)) * PUSHES:
        record.unlink()
        repository.add_line()
        began = time.monotonic()
        repository.push()
        sides[name]()
        times[name].append(time.monotonic() - began)
        expect(f"the steps of {name}", record.read_text().split(), [repository.head, *map(str, range(1, STEPS))])
    yield Figure("push to green", "s", median(times["orc"]), "Buildbot", median(times["Buildbot"]), ratio_max=1 / 3)


def serve(trial: Trial, repository: Repository) -> str:
    """Returns an address for plain git, whose bytes then cross the same interface as the worker's."""
    port = free_port()
    daemon = f"{run(trial.folder, 'git', '--exec-path')}/git-daemon"
    flags = ["--listen=127.0.0.1", f"--port={port}", "--export-all", f"--base-path={trial.folder}"]
    trial.processes.start("git", [daemon, *flags])
    trial.processes.wait_for("git daemon", lambda: is_open(port))
    return f"git://127.0.0.1:{port}/{repository.origin.name}"


def printed(step: Any) -> str:
    return str(step["output"]["stdout"]).strip()


WORKLOADS = {work.__name__: work for work in (checkout, matrix, cache, branches, checkpoints, logs, push)}
