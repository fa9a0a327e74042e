"""Three nodes move from an older release to the package, and back, under load."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from connected import Project
from systems import TIMEOUT_SECONDS, Machine, execute, follow, until

BEFORE = os.environ.get("ORC_BIN_BEFORE", "")
pytestmark = pytest.mark.package("*.deb")

WITH_PACKAGE = "## With the Debian package"
SECTION = "### From a unit of your own"
INSTALL, FORWARD, BACK = slice(1), slice(1, 4), slice(4, None)
# Four debug builds on two cores sustain this load.
RATE, LOAD_SECONDS = 20, int(os.environ.get("LOAD_SECONDS", "75"))
OWN_UNIT = """
[Service]
User=orc
StateDirectory=orc
ExecStart=/usr/local/bin/orc server --config /etc/orc.toml
Restart=always

[Install]
WantedBy=multi-user.target
"""


@dataclass
class WithPackage:
    """Runs the manual's commands with the package in `folder`."""

    machine: Machine
    folder: str

    def run(self, command: str) -> str:
        return self.machine.run(re.sub(r"\./orc_\S+\.deb", f"{self.folder}/orc_*.deb", command))


@pytest.mark.package("previous/*.deb")
def test_no_call_fails_from_the_previous_package_to_this_one_back_and_forward(machines):
    *nodes, caller, worker = machines(5)
    for machine in [*nodes, caller, worker]:
        follow("install", "## Debian package", {"": WithPackage(machine, "./previous")})
    follow("install", "## Three machines", dict(zip("abc", nodes, strict=True)))
    local = "orc --local /var/lib/orc"
    until("three voters exist", lambda: "3 voters are up" in nodes[0].attempt(f"{local} doctor").stdout)
    nodes[0].run(f"{local} token create load --role admin --role worker --export --out load.env")
    caller.write("load.env", nodes[0].run("cat load.env"))
    urls = [f"https://{machine.address}:7420" for machine in nodes]
    orc = f". ./load.env; orc --addr {','.join(urls)}"
    project = Project(caller, worker, orc)
    project.connect(urls)

    def status() -> dict:
        return project.call("cluster status")

    def move_nodes(folder: str) -> None:
        before = nodes[0].run("orc version")
        for machine in nodes:
            follow("upgrade", WITH_PACKAGE, {"": WithPackage(machine, folder)})
        after = nodes[0].run("orc version")
        assert after != before
        version = after.split()[1]
        until(f"all nodes run {version}", lambda: [node.get("version") for node in status()["nodes"]] == [version] * 3)

    def move_worker(folder: str) -> None:
        follow("upgrade", WITH_PACKAGE, {"": WithPackage(worker, folder)}, INSTALL)
        worker.run("systemctl restart orc-worker")

    rules = status()["rules"]
    with project.agent_waiting(), project.job_waiting(), project.landing_waiting():
        for name, folder in [("upgrade", "."), ("way back", "./previous")]:
            with project.deploying(), load_without_failures(caller, orc, name):
                move_nodes(folder)
            move_worker(folder)
        with project.deploying(), load_without_failures(caller, orc, "upgrade with raised rules"):
            move_nodes(".")
            assert status()["rules"] == rules
            nodes[0].run(f"{local} cluster upgrade --yes")
            newest = status()["rulesKnown"]
            until("the newest rules decide", lambda: status()["rules"] == newest)
            # A new leader compares the host's branches with the commits that were handled under the old rules.
            project.call("cluster transfer-leader")
        move_worker(".")
    project.push()
    project.check_deployments()
    print(f"{len(project.commits)} commits were deployed once each, and the agent, the job and the landing continued")


@pytest.mark.skipif(not BEFORE, reason="BEFORE is not set")
def test_no_call_fails_during_an_upgrade_or_on_the_way_back(machines):
    *nodes, caller = machines(4)
    for number, machine in enumerate(nodes, 1):
        start_earlier_program(machine, number)
    for machine in [*nodes, caller]:
        follow("upgrade", SECTION, {"": machine}, INSTALL)
    orc = "orc --addr " + ",".join(f"{machine.address}:7420" for machine in nodes)
    until("three voters exist", lambda: "3 voters are up" in caller.attempt(f"{orc} doctor").stdout)

    for name, steps, program in [("upgrade", FORWARD, "/usr/bin/orc"), ("way back", BACK, "/usr/local/bin/orc")]:
        with load_without_failures(caller, orc, name):
            for machine in nodes:
                follow("upgrade", SECTION, {"": machine}, steps)
                wait_until_ready(machine)
                assert f"path={program} " in machine.unit("ExecStart")

    assert not nodes[0].succeeds("grep ^bootstrap /etc/orc/orc.toml")
    pid = nodes[0].unit("MainPID")
    nodes[0].run("apt-get purge -y orc")
    assert (nodes[0].unit("MainPID"), nodes[0].unit("UnitFileState")) == (pid, "enabled")


@contextmanager
def load_without_failures(caller: Machine, orc: str, name: str) -> Iterator[None]:
    caller.run(f"{orc} state set last-step '{name}'")
    bench = f"{orc} bench w1 --rate {RATE} --retry --seconds {LOAD_SECONDS} --quiet -o json"
    before = newest_run(caller, orc)
    with subprocess.Popen(caller.wrap(bench), stdout=subprocess.PIPE, text=True) as load:
        until("the load has begun", lambda: newest_run(caller, orc) != before)
        yield
        assert load.poll() is None, "the load ended before the last step: raise LOAD_SECONDS"
        report = json.loads(load.communicate(timeout=LOAD_SECONDS + TIMEOUT_SECONDS)[0])
    failed = report["errors"] + report["refused"]
    print(f"\n{name}: {report['rate'] * LOAD_SECONDS:.0f} runs, {failed} failed, p99 {report['p99Ms']} ms")
    assert failed == 0 and report["rate"] > 0.9 * RATE, report
    assert name in caller.run(f"{orc} state get last-step")


def start_earlier_program(machine: Machine, number: int) -> None:
    settings = [
        f"node-id = {number}",
        'data-dir = "/var/lib/orc"',
        f'listen = "{machine.address}:7420"',
        f'peer-listen = "{machine.address}:7520"',
        "bootstrap = true" if number == 1 else 'join = ["10.0.0.1:7520"]',
    ]
    execute("docker", "cp", BEFORE, f"{machine.id}:/usr/local/bin/orc")
    machine.write("/etc/orc.toml", "\n".join(settings))
    machine.write("/etc/systemd/system/orc.service", OWN_UNIT)
    machine.run("useradd --system orc && systemctl enable --now orc")
    wait_until_ready(machine)


def wait_until_ready(machine: Machine) -> None:
    until("the node is ready", lambda: machine.succeeds(f"orc healthcheck --addr {machine.address}:7420"))


def newest_run(caller: Machine, orc: str) -> str:
    return caller.run(f"{orc} runs list --limit 1 --quiet 2>/dev/null")
