#!/usr/bin/env python3
"""make demo: runs a real workflow on three nodes and two workers, and kills the leader during the run.

The demo checks every step and exits with status 0 only if all succeed. Needs only Python's standard library.
"""

import argparse
import json
import shlex
import subprocess
import sys
import time
import uuid
from pathlib import Path

from build import BuildFailed, build
from machine import resident_mib
from nodes import Cluster
from processes import Failed, call, environment, temporary_processes, until

ROOT = Path(__file__).resolve().parent.parent
ML = ROOT / "examples" / "ml-training"
WORKFLOW = ROOT / "examples" / "ml-training.yaml"
STARTED = time.monotonic()


def main():
    arguments = parse_arguments()
    summary = []
    with temporary_processes(keep=arguments.keep) as processes:
        try:
            show(Cluster(processes, 3, binary=Path(arguments.binary or build_program(summary))), summary)
        except (Failed, OSError) as reason:
            for log in sorted(processes.folder.glob("*.log")):
                print(f"--- {log.name}{processes.tail(log.stem)}", file=sys.stderr)
            print(f"\ndemo FAILED after {clock()}: {reason}", file=sys.stderr)
            return 1
        except KeyboardInterrupt:
            print("\ninterrupted: stopping nodes and workers", file=sys.stderr)
            return 130
        finally:
            if arguments.keep:
                print(f"data and logs are kept in {processes.folder}", file=sys.stderr)
    print_summary(summary)
    return 0


def show(cluster, summary):
    """Runs the stages of the demo in order. Each stage adds to the summary or raises `Failed`."""
    start_cluster(cluster, summary)
    start_workers(cluster)

    say("running an ML pipeline; the leader will be killed while the model trains")
    began = time.monotonic()
    watching = start_run(cluster)
    try:
        run = until("the run to be accepted", lambda: newest_run(cluster, seen=()), 30)
        until("the model to train", lambda: step_of(cluster, run, "model_training")["status"] == "running", 60)
        killed = kill_leader(cluster, run, summary)
        status = watching.wait(timeout=120)
    except subprocess.TimeoutExpired:
        raise Failed("the run did not end within 120 s of the kill") from None
    finally:
        end_watch(watching)
    if status != 0:
        raise Failed(f"orc run --watch ended with exit status {status}")
    summary.append(("run with the leader killed", f"{time.monotonic() - began:.1f} s", "completed"))
    check_run(cluster, run, summary)

    run_hard_input(cluster, seen=(run,), summary=summary)
    bring_back(cluster, killed, summary)


def start_cluster(cluster, summary):
    began = time.monotonic()
    first = cluster.nodes[0]
    first.start()
    first.await_ready()
    ready = time.monotonic() - began
    cluster.start()
    for node in cluster.nodes:
        say(f"{node.name} started: {node.url} pid {node.process.pid}")
    members = cluster.call("GET", "/cluster")
    say(f"three voters, leader {members['leader']} (term {members['term']})")
    summary.append(("first node ready", f"{ready:.2f} s", "from its start"))
    summary.append(("three voters", f"{time.monotonic() - began:.1f} s", "from the first start"))
    sizes = [resident_mib(node.process.pid) for node in cluster.nodes]
    summary.append(("memory of an idle node", f"{max(sizes):.0f} MiB", "resident, the largest of three"))


def start_workers(cluster):
    actions = {"prepare_data": "prepare.py", "train_model": "train.py", "deploy_model": "deploy.py"}
    flags = [f"--exec={action}={shlex.join([sys.executable, str(ML / file)])}" for action, file in actions.items()]
    flags += ["--slots=4", "--allow=echo,sleep,run,http"]
    for name in ("w-1", "w-2"):
        say(f"worker {name} started: pid {cluster.start_worker(name, *flags)}")
    until("two connected workers", lambda: connected(cluster) >= 2, 30)


def kill_leader(cluster, run, summary):
    """Kills the leader and measures the time until a surviving node acknowledges a write."""
    leader = cluster.leader()
    killed_at = time.monotonic()
    leader.kill()
    say(f"leader {leader.name} killed with SIGKILL while Model Training runs", mark="✕")

    survivors = [node for node in cluster.nodes if node is not leader]
    key, value = str(uuid.uuid4()), f"after-{leader.name}"
    written = until("a write to be acknowledged", lambda: put_probe(survivors, key, value), 30, every=0.02)
    gap = time.monotonic() - killed_at
    state = until("a new leader to be known", lambda: new_leader(cluster, leader), 30)
    say(f"write acknowledged {gap:.2f} s after the kill; new leader {state['leader']} (term {state['term']})")
    summary.append(("leader killed, next write", f"{gap:.2f} s", f"{leader.name} to {state['leader']}"))

    for node in survivors:
        read = lambda node=node: call("GET", f"{node.url}/api/v1/state/keys/demo.probe")
        until(f"{node.name} to show the write", lambda: read()["version"] == written["version"], 10)
    return leader


def check_run(cluster, run, summary):
    """Checks that every step has exactly one result, even if it was retried."""
    record = cluster.call("GET", f"/runs/{run}")
    if (record["status"], record.get("conclusion")) != ("completed", "success"):
        raise Failed(f"the run is {record['status']} ({record.get('conclusion')}), not completed (success)")
    open_steps = [step["id"] for step in record["steps"] if step["status"] != "completed"]
    if open_steps:
        raise Failed(f"steps without a result: {', '.join(open_steps)}")
    completions = completed_events(cluster, run)
    expected = {step["id"]: 1 for step in record["steps"]}
    if completions != expected:
        raise Failed(f"step.completed events are {completions}, expected one for each of {sorted(expected)}")

    output = {step["id"]: step.get("output") or {} for step in record["steps"]}
    if output["model_deployment"].get("checked") is not True:
        raise Failed(f"the deployed model was not checked: {output['model_deployment']}")
    if not Path(output["model_deployment"]["deployed"]).is_file():
        raise Failed("the deployed model is not at the path that the step reported")
    attempts = ", ".join(f"{step['id']} {attempt_count(step)}" for step in record["steps"] if attempt_count(step))
    summary.append(("results counted", f"{len(completions)} of {len(expected)}", f"once each; attempts: {attempts}"))
    summary.append(("accuracy measured", str(output["model_training"]["accuracy"]), "model deployed, checked over HTTP"))


def run_hard_input(cluster, seen, summary):
    say("the same workflow on data whose classes cannot be separated: the condition must stop it")
    watching = start_run(cluster, "--input-file", str(ML / "hard.json"))
    try:
        run = until("the second run", lambda: newest_run(cluster, seen), 30)
        watching.wait(timeout=120)
    except subprocess.TimeoutExpired:
        raise Failed("the run with the hard input did not end within 120 s") from None
    finally:
        end_watch(watching)
    record = cluster.call("GET", f"/runs/{run}")
    if (record["status"], record.get("conclusion")) != ("completed", "gated"):
        raise Failed(f"the hard input ended {record['status']} ({record.get('conclusion')}), not completed (gated)")
    steps = {step["id"]: step for step in record["steps"]}
    if steps["model_deployment"]["status"] != "skipped":
        raise Failed(f"the deployment is {steps['model_deployment']['status']} after a false condition, not skipped")
    accuracy = steps["model_training"]["output"]["accuracy"]
    summary.append(("hard input", "gated", f"accuracy {accuracy}, nothing deployed"))


def bring_back(cluster, node, summary):
    began = time.monotonic()
    node.start()
    say(f"{node.name} started again: pid {node.process.pid}")
    same = until(f"{node.name} to catch up", lambda: caught_up(cluster, node), 60)
    took = time.monotonic() - began
    say(f"{node.name} has applied {same['applied']} and its state hash {same['stateHash']} equals the leader's")
    summary.append(("killed node back", f"{took:.1f} s", "same state hash as the leader"))


# Cluster queries.


def new_leader(cluster, old):
    status = cluster.call("GET", "/cluster")
    return status if status.get("leader") not in (None, old.name) else None


def caught_up(cluster, node):
    status = cluster.call("GET", "/cluster")
    if not status.get("leader"):
        return None  # the node that answers has just started
    nodes = {entry["id"]: entry for entry in status["nodes"]}
    leader, back = nodes[status["leader"]], nodes[node.name]
    same = back["applied"] == leader["applied"] and back["stateHash"] == leader["stateHash"]
    return back if same and back["stateHash"] and back["role"] == "follower" else None


def connected(cluster):
    return sum(1 for component in cluster.call("GET", "/components")["items"] if component.get("status") == "connected")


def newest_run(cluster, seen):
    new = [run["id"] for run in cluster.call("GET", "/runs")["items"] if run["id"] not in seen]
    return new[0] if new else None


def step_of(cluster, run, step):
    return next(entry for entry in cluster.call("GET", f"/runs/{run}")["steps"] if entry["id"] == step)


def attempt_count(step):
    attempts = step.get("attempts") or 0
    return len(attempts) if isinstance(attempts, list) else attempts


def completed_events(cluster, run):
    """Counts the `step.completed` events of each step of the run."""
    counts = {}
    for event in cluster.call("GET", "/events?types=step.completed&since=0&limit=500")["items"]:
        if run in json.dumps(event):
            step = event["data"].get("stepId") or event["data"].get("step")
            counts[step] = counts.get(step, 0) + 1
    return counts


def put_probe(survivors, key, value):
    for node in survivors:
        url = f"{node.url}/api/v1/state/keys/demo.probe"
        try:
            return call("PUT", url, {"value": value}, within=1, headers={"Idempotency-Key": key})
        except OSError:
            continue
    return None


# Processes and output.


def build_program(summary: list[tuple[str, str, str]]) -> str:
    say("building orc, which takes minutes the first time")
    began = time.monotonic()
    try:
        binary = build(say)
    except (BuildFailed, subprocess.CalledProcessError):
        raise Failed("the build failed") from None
    summary.append(("build", f"{time.monotonic() - began:.0f} s", "for development; `make test` reuses it"))
    return binary


def start_run(cluster, *arguments):
    """Starts `orc run --watch` on this terminal, so that the user sees its live view."""
    sys.stdout.flush()
    inputs = ["-i", f"workdir={cluster.folder / 'ml'}"]
    command = [cluster.binary, "run", str(WORKFLOW), "--watch", *inputs, *arguments]
    # A separate state folder keeps the demo from overwriting the user's `@last` run.
    variables = environment() | cluster.variables() | {"XDG_STATE_HOME": str(cluster.folder)}
    return subprocess.Popen(command, stdin=subprocess.DEVNULL, env=variables)


def end_watch(process):
    if process.poll() is None:
        process.terminate()
        process.wait(5)


def clock() -> str:
    return f"{time.monotonic() - STARTED:.1f} s"


def say(text: str, mark: str = "•") -> None:
    if "utf" not in (sys.stdout.encoding or "").lower():
        mark = "*"
    print(f"{mark} {clock():>8}  {text}", flush=True)


def print_summary(summary):
    print("\nEvery step succeeded:")
    width = [max(len(row[column]) for row in summary) for column in (0, 1)]
    for what, figure, note in summary:
        print(f"  {what:<{width[0]}}  {figure:>{width[1]}}  {note}")
    print(f"demo passed in {clock()}")


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", help="an orc binary to use instead of building one")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
