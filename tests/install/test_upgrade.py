"""Three nodes move from an older release with a hand-written unit to the package, and back, under load."""

import json
import os
import subprocess

import pytest

from systems import TIMEOUT_SECONDS, Machine, execute, follow, until

BEFORE = os.environ.get("ORC_BIN_BEFORE", "")
pytestmark = [pytest.mark.package("*.deb"), pytest.mark.skipif(not BEFORE, reason="BEFORE is not set")]

SECTION = "### From a unit of your own"
INSTALL, FORWARD, BACK = slice(1), slice(1, 4), slice(4, None)
RATE, LOAD_SECONDS = 50, 60
OWN_UNIT = """
[Service]
User=orc
StateDirectory=orc
ExecStart=/usr/local/bin/orc server --config /etc/orc.toml
Restart=always

[Install]
WantedBy=multi-user.target
"""


def test_no_call_fails_during_an_upgrade_or_on_the_way_back(machines):
    *nodes, caller = machines(4)
    for number, machine in enumerate(nodes, 1):
        start_earlier_program(machine, number)
    for machine in [*nodes, caller]:
        follow("upgrade", SECTION, {"": machine}, INSTALL)
    orc = "orc --addr " + ",".join(f"{machine.address}:7420" for machine in nodes)
    until("three voters exist", lambda: "3 voters are up" in caller.attempt(f"{orc} doctor").stdout)

    for name, steps, program in [("upgrade", FORWARD, "/usr/bin/orc"), ("way back", BACK, "/usr/local/bin/orc")]:
        caller.run(f"{orc} state set last-step '{name}'")
        bench = f"{orc} bench w1 --rate {RATE} --retry --seconds {LOAD_SECONDS} --quiet -o json"
        runs_before = newest_run(caller, orc)
        with subprocess.Popen(caller.wrap(bench), stdout=subprocess.PIPE, text=True) as load:
            until("the load has begun", lambda before=runs_before: newest_run(caller, orc) != before)
            for machine in nodes:
                follow("upgrade", SECTION, {"": machine}, steps)
                wait_until_ready(machine)
                assert f"path={program} " in machine.unit("ExecStart")
            assert load.poll() is None, "the load ended before the last restart"
            report = json.loads(load.communicate(timeout=TIMEOUT_SECONDS)[0])
        failed = report["errors"] + report["refused"]
        print(f"\n{name}: {report['rate'] * LOAD_SECONDS:.0f} runs, {failed} failed, p99 {report['p99Ms']} ms")
        assert failed == 0 and report["rate"] > 0.9 * RATE, report
        assert name in caller.run(f"{orc} state get last-step")

    assert not nodes[0].succeeds("grep ^bootstrap /etc/orc/orc.toml")
    pid = nodes[0].unit("MainPID")
    nodes[0].run("apt-get purge -y orc")
    assert (nodes[0].unit("MainPID"), nodes[0].unit("UnitFileState")) == (pid, "enabled")


def start_earlier_program(machine: Machine, number: int) -> None:
    settings = [
        f"node-id = {number}",
        'data-dir = "/var/lib/orc"',
        f'listen = "{machine.address}:7420"',
        f'peer-listen = "{machine.address}:7520"',
        "bootstrap = true" if number == 1 else 'join = ["10.0.0.1:7520"]',
    ]
    execute("docker", "cp", BEFORE, f"{machine.id}:/usr/local/bin/orc")
    for path, text in {"/etc/orc.toml": "\n".join(settings), "/etc/systemd/system/orc.service": OWN_UNIT}.items():
        machine.run(f"cat > {path} <<'END'\n{text}\nEND")
    machine.run("useradd --system orc && systemctl enable --now orc")
    wait_until_ready(machine)


def wait_until_ready(machine: Machine) -> None:
    until("the node is ready", lambda: machine.succeeds(f"orc healthcheck --addr {machine.address}:7420"))


def newest_run(caller: Machine, orc: str) -> str:
    return caller.run(f"{orc} runs list --limit 1 --quiet 2>/dev/null")
