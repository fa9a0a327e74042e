"""Deploys on three real nodes while connections break and the cluster is down. Needs root, iproute2 and iptables.

Workers are never killed, so each script must run once, alone on its target, and to its end. The seed determines the
kinds and lengths of the faults and the lengths of the scripts, but not the timing of the real processes.
"""

import argparse
import shutil
import sys
import time
from pathlib import Path
from random import Random

from checks import collect, figures, gaps, read_runs, violations
from deployments import Repository, clock, read_scripts
from faults import LANES, REMAINING_S_MIN, Lane
from machines import Site, enter_private_network
from processes import Failed, Processes, temporary_processes

REPOSITORY_COUNT = 16
TICK_S, PROGRESS_S = 0.2, 30
# The longest time without a new script. Overlapping faults can stop all deployments for some minutes.
STALL_S_MAX = 480
SETTLE_S_MAX = 240


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--deployments", type=int, default=200, help="the least number of scripts")
    parser.add_argument("--rules", help="keeps the cluster on this version of the rules; the test fails with 6")
    parser.add_argument("--out", type=Path, required=True, help="the folder in which a failed test leaves its logs")
    arguments = parser.parse_args()
    began = time.monotonic()
    with temporary_processes(arguments.out.resolve(), keep=True) as processes:
        print(f"seed {arguments.seed}, {arguments.deployments} deployments, logs in {processes.folder}", flush=True)
        try:
            errors = test(processes, arguments)
        except Failed as error:
            errors = [str(error)]
    for text in errors:
        print(f"error: {text}")
    verdict = f"failed with {len(errors)} errors, see {processes.folder}" if errors else "passed"
    print(f"after {time.monotonic() - began:.0f} s, seed {arguments.seed} has {verdict}")
    if not errors:
        shutil.rmtree(processes.folder)
    return 1 if errors else 0


def test(processes: Processes, arguments: argparse.Namespace) -> list[str]:
    enter_private_network()
    site = Site(processes, {"rules": arguments.rules} if arguments.rules else {})
    # Each worker has a free slot for any deployment, so a lack of slots never keeps two writers apart.
    site.start(slot_count=REPOSITORY_COUNT)
    repositories = [Repository(processes.folder, number, arguments.seed) for number in range(1, REPOSITORY_COUNT + 1)]
    for repository in repositories:
        repository.connect(site.cluster)
    lanes = [Lane(site, kinds, Random(f"{arguments.seed} lane {number}")) for number, kinds in enumerate(LANES)]

    errors = [*deploy_under_faults(site, repositories, lanes, arguments.deployments), *settle(site, repositories)]
    record = collect(site.cluster, repositories, [fault for lane in lanes for fault in lane.ended])
    print("", *figures(record), "", sep="\n")
    return [*errors, *violations(record), *gaps(record, arguments.deployments)]


def deploy_under_faults(site: Site, repositories: list[Repository], lanes: list[Lane], count: int) -> list[str]:
    """Returns when enough scripts have begun and the last fault has ended, or with an error if deployments stall."""
    processes = site.cluster.processes
    began = next_progress = time.time()
    while True:
        time.sleep(TICK_S)
        processes.check_alive()
        processes.reap_orphans()
        scripts = read_scripts(processes.folder)
        has_stalled = time.time() - (scripts[-1].began if scripts else began) > STALL_S_MAX
        is_over = has_stalled or (len(scripts) >= count and all(lane.has_used_each_kind for lane in lanes))
        for lane in lanes:
            lane.end_if_due()
        if is_over and not any(lane.active for lane in lanes):
            return [f"no script began for {STALL_S_MAX} s"] if has_stalled else []
        if not is_over:
            busy = {script.worker for script in scripts if script.remaining_s > REMAINING_S_MIN}
            for lane in lanes:
                cut_off = [worker for one in lanes if one.active for worker in one.active.damage.workers]
                lane.begin_if_due([worker for worker in site.workers if worker.name in busy and worker not in cut_off])
            for repository in repositories:
                repository.push_if_due(scripts)
        if time.time() >= next_progress:
            next_progress += PROGRESS_S
            print(f"{clock(time.time())} {len(scripts)} of {count} scripts have begun", flush=True)


def settle(site: Site, repositories: list[Repository]) -> list[str]:
    """Waits until each head has a run, and all runs have ended."""
    site.cluster.heal()
    heads = {repository.head for repository in repositories}

    def is_settled() -> bool:
        runs = read_runs(site.cluster)
        return all(run.get("endedAt") for run in runs) and heads <= {run["git"]["sha"] for run in runs}

    try:
        site.cluster.processes.wait_for("the last runs to end", is_settled, SETTLE_S_MAX, every=2)
    except Failed as error:
        return [str(error)]
    return []


if __name__ == "__main__":
    sys.exit(main())
