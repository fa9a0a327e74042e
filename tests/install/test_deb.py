"""The Debian package and its systemd units."""

import re
import shlex
import time

import pytest

from first_commit import check_commit, commit_command
from systems import Machine, follow, until

pytestmark = pytest.mark.package("*.deb")
ORC = "orc --local /var/lib/orc"


def test_one_machine_from_installation_to_purge(machines):
    [machine] = machines(1)
    began = time.monotonic()
    follow("install", "## Debian package", {"": machine})
    assert machine.unit("ActiveState") == "inactive"
    assert "Completed" in follow("install", "## One machine", {"": machine})
    print(f"\n.deb: {time.monotonic() - began:.1f} s from a clean Debian to a completed run")

    check_commit(machine.run, ORC, machine.run(f"cd / && runuser -u orc -- {commit_command()}"))
    check_files_and_isolation(machine)
    check_bridge(machine)
    check_watchdog(machine)

    machine.run("echo '# mine' >> /etc/orc/orc.toml")
    before = machine.unit("MainPID")
    assert "Restart it" in machine.run("apt-get install -y --reinstall ./orc_*.deb")
    assert machine.unit("MainPID") == before
    follow("upgrade", "## With the Debian package", {"": machine})
    assert machine.unit("MainPID") != before
    assert "completed" in machine.run(f"grep -x '# mine' /etc/orc/orc.toml && {ORC} runs list")

    machine.run(f"{ORC} state set marker saved && {ORC} cluster backup orc.backup && {ORC} state set marker later")
    machine.run("cp /var/lib/orc/cluster.pem .")
    follow("install", "## Restore a backup", {"": machine})
    assert "saved" in machine.run(f"{ORC} state get marker")

    machine.run("systemctl stop orc")
    stopped = machine.attempt(f"{ORC} runs list")
    assert stopped.returncode == 7
    assert "systemctl status orc" in stopped.stdout
    assert machine.attempt(f"{ORC} doctor").returncode == 1

    # Without its data, the node does not create a second cluster.
    machine.run("mv /var/lib/orc /var/lib/saved")
    assert not machine.succeeds("systemctl start orc")
    assert machine.unit("ActiveState") == "failed"
    machine.run("rm -r /var/lib/orc && mv /var/lib/saved /var/lib/orc && systemctl start orc")

    machine.run("apt-get purge -y orc")
    assert machine.unit("ActiveState") == machine.unit("ActiveState", "orc-worker") == "inactive"
    machine.run("test -e /var/lib/orc/identity.toml && ! test -e /etc/orc && ! test -e /etc/orc-bridge")
    assert machine.unit("MainPID", "orc-bridge@gitea") == "0"
    assert "orc" not in machine.run("ls /etc/systemd/system/multi-user.target.wants")


def check_files_and_isolation(machine: Machine) -> None:
    machine.run("test -s /usr/share/man/man1/orc-server.1.gz && bash -n /usr/share/bash-completion/completions/orc")
    assert "RocksDB" in machine.run("zcat /usr/share/doc/orc/third-party-licenses.gz").replace("rocksdb", "RocksDB")
    assert machine.run("systemd-analyze verify --man=no orc.service orc-worker.service") == ""
    exposure = re.search(r"exposure level for orc.service: ([\d.]+)", machine.run("systemd-analyze security orc"))
    assert exposure and float(exposure[1]) < 2
    status = machine.run(f"cat /proc/{machine.unit('MainPID')}/status")
    assert "Seccomp:\t2" in status and "CapBnd:\t0000000000000000" in status
    assert not machine.succeeds("orc runs list"), "a call without a token was accepted"
    script = "test $(id -un) = orc-worker && ! ls /var/lib/orc && ! ls /etc/orc && ! touch /usr/file"
    workflow = shlex.quote(f"name: Isolated\nsteps:\n- id: look\n  retry: {{limit: 1}}\n  run: {script}")
    machine.run(f"echo {workflow} | {ORC} run - --watch")


def check_bridge(machine: Machine) -> None:
    machine.run("echo dummy > gitea.token")
    follow("install", "## Bridges", {"": machine})
    until("the bridge is listed", lambda: "gitea-bridge" in machine.run(f"{ORC} component list"))
    assert machine.run("systemd-analyze verify --man=no orc-bridge@gitea.service") == ""
    machine.run("runuser -u orc-worker -- test ! -r /etc/orc-bridge/gitea.token")


def check_watchdog(machine: Machine) -> None:
    override = "[Service]\\nWatchdogSec=10\\nRestartSec=0\\nLimitCORE=0\\n"
    machine.run(
        f"mkdir /run/systemd/system/orc.service.d && printf '{override}' > /run/systemd/system/orc.service.d/a.conf"
    )
    machine.run("systemctl daemon-reload && systemctl restart orc")
    first, pid = machine.unit("WatchdogTimestampMonotonic"), machine.unit("MainPID")
    until("the node answers the watchdog", lambda: machine.unit("WatchdogTimestampMonotonic") != first)
    assert (machine.unit("MainPID"), machine.unit("StatusText")) == (pid, "running")
    machine.run(f"kill -STOP {pid}")
    until("systemd replaces the node", lambda: machine.unit("MainPID") != pid and machine.succeeds("orc healthcheck"))
    machine.run("rm -r /run/systemd/system/orc.service.d && systemctl daemon-reload")


def test_three_machines_form_a_cluster_and_start_one_by_one_after_an_outage(machines):
    first, *others = nodes = machines(3)
    for machine in nodes:
        follow("install", "## Debian package", {"": machine})
    follow("install", "## Three machines", dict(zip("abc", nodes, strict=True)))
    until("three voters exist", lambda: "3 voters are up" in first.attempt(f"{ORC} doctor").stdout)
    assert not any(machine.succeeds("test -e /etc/orc/first-start.env") for machine in nodes)

    for machine in nodes:
        machine.run("systemctl stop orc")
    first.run("systemctl start orc")
    assert first.unit("StatusText").startswith("waiting for a leader")
    assert "has no leader" in first.attempt(f"{ORC} doctor").stdout
    for machine in others:
        machine.run("systemctl start orc")
    until("the first node runs", lambda: first.unit("StatusText") == "running")


def test_a_backup_is_restored_on_a_new_machine(machines):
    old, new = machines(2)
    for machine in (old, new):
        follow("install", "## Debian package", {"": machine})
    follow("install", "## One machine", {"": old}, slice(2))
    old.run(f"{ORC} state set marker saved && {ORC} cluster backup /tmp/orc.backup")
    for path in ("/tmp/orc.backup", "/var/lib/orc/cluster.pem"):
        new.run(f"echo {old.run(f'base64 --wrap 0 {path}')} | base64 --decode > $(basename {path})")
    follow("install", "## Restore a backup", {"": new})
    assert "saved" in new.run(f"{ORC} state get marker")
    assert new.unit("UnitFileState") == "enabled"
