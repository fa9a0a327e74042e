"""The portable archive."""

import pytest

from systems import PACKAGES, capture, execute, follow, until

pytestmark = pytest.mark.package("*-linux-*.tar.gz")
WORKFLOW = "share/doc/orc/examples/data-processing.yaml"


def test_the_archive_installs_services(machines):
    [machine] = machines(1)
    follow("install", "## Other distributions", {"": machine})
    machine.run("ln -s /usr/local/share/doc/orc /usr/share/doc/orc")
    assert "Completed" in follow("install", "## One machine", {"": machine})

    # With these settings, the system's C library would resolve no name.
    machine.run("echo 'hosts: missing [UNAVAIL=return] files' > /etc/nsswitch.conf && echo 127.0.0.1 n1 >> /etc/hosts")
    assert not machine.succeeds("getent hosts n1")
    machine.run(
        "echo 'hosts = [\"n1\"]' >> /etc/orc/orc.toml && systemctl restart orc && orc healthcheck --addr n1:7420"
    )


def test_the_program_needs_no_other_file():
    [archive] = PACKAGES.glob("*-linux-*.tar.gz")
    prefix = "/" + archive.name.removesuffix(".tar.gz")
    orc = f"{prefix}/bin/orc"
    execute("docker", "import", str(archive), "localhost/orc-alone")
    container = execute(
        "docker",
        "run",
        "--detach",
        "--network",
        "none",
        "--tmpfs",
        "/tmp",
        "localhost/orc-alone",
        orc,
        "dev",
        "--ephemeral",
    ).strip()
    try:
        until("the node is ready", lambda: capture("docker", "exec", container, orc, "healthcheck").returncode == 0)
        assert "Completed" in execute("docker", "exec", container, orc, "run", f"{prefix}/{WORKFLOW}", "--watch")
    finally:
        execute("docker", "rm", "--force", container)
