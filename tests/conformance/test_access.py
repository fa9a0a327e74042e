"""Tokens and TLS, on a node with access on."""

import pytest

from machine import free_port
from nodes import Cluster
from processes import until
from streams import WatchStream
from worker import COMPLETED_ONCE

# The suite does not wait this long, so a library that retries a refusal fails.
NEVER_MS = 3_600_000
# For calls that must use up their time. It still allows for a slow handshake.
SHORT_MS = 10_000


def connect(scenario, cluster, **settings):
    return scenario.connect(cluster.urls, **{"ca": str(cluster.ca), "timeout": NEVER_MS, **settings})


def revoke(cluster, token):
    cluster.call("DELETE", f"/access/tokens/{token.id}")


def refusal(error):
    return error["code"], error["status"], error["retryable"]


class TokenFile:
    def __init__(self, scenario, cluster, role):
        self.path = scenario.folder / "token"
        self._cluster = cluster
        self._create = lambda: cluster.create_token(scenario.name, role)
        self._write()

    def rotate(self):
        old = self._token
        self._write()
        revoke(self._cluster, old)

    def _write(self):
        self._token = self._create()
        new = self.path.with_suffix(".new")
        new.write_text(f"{self._token.secret}\n")
        new.replace(self.path)


@pytest.fixture(scope="module")
def foreign(tmp_path_factory):
    """A node with another authority."""
    with Cluster(tmp_path_factory.mktemp("foreign"), access=True) as cluster:
        yield cluster


def test_a_token_works_over_tls_until_it_is_revoked(scenario, secured):
    token = secured.create_token(scenario.name, "developer")
    client = connect(scenario, secured, token=token.secret)
    assert client.call("set", key=scenario.name, value=1) == {"version": 1}
    revoke(secured, token)
    error = client.error_of("set", key=scenario.name, value=2)
    assert refusal(error) == ("UNAUTHENTICATED", 401, False)
    assert token.secret not in str(error)


def test_a_call_without_a_token_is_refused(scenario, secured):
    error = connect(scenario, secured).error_of("get", key=scenario.name)
    assert refusal(error) == ("UNAUTHENTICATED", 401, False)


def test_a_call_beyond_the_tokens_role_is_refused(scenario, secured):
    client = connect(scenario, secured, token=secured.create_token(scenario.name, "viewer").secret)
    assert refusal(client.error_of("set", key=scenario.name, value=1)) == ("FORBIDDEN", 403, False)
    assert client.call("get", key=scenario.name) is None


def test_a_call_uses_a_replaced_token_file(scenario, secured):
    file = TokenFile(scenario, secured, "developer")
    client = connect(scenario, secured, tokenFile=str(file.path))
    assert client.call("set", key=scenario.name, value=1) == {"version": 1}
    file.rotate()
    assert client.call("set", key=scenario.name, value=2) == {"version": 2}


def test_a_stream_uses_a_replaced_token_file(scenario, secured):
    file, stream = TokenFile(scenario, secured, "viewer"), WatchStream(secured, scenario.name)
    stream.open(connect(scenario, secured, tokenFile=str(file.path)), count=2)
    stream.write([1])
    assert stream.read(1) == [1]
    file.rotate()
    stream.write([2])
    assert stream.read_rest() == [2]


def test_a_stream_ends_when_its_token_is_revoked(scenario, secured):
    token, stream = secured.create_token(scenario.name, "viewer"), WatchStream(secured, scenario.name)
    client = connect(scenario, secured, token=token.secret)
    stream.open(client, count=2)
    stream.write([1])
    assert stream.read(1) == [1]
    revoke(secured, token)
    assert refusal(client.error()) == ("UNAUTHENTICATED", 401, False)


def test_a_node_of_an_unknown_authority_is_refused_at_once(scenario, secured, foreign):
    """A client that has never had an answer and trusts no node has wrong settings, so it must not retry."""
    token = secured.create_token(scenario.name, "developer").secret
    for ca in [{}, {"ca": str(foreign.ca)}]:
        client = scenario.connect(secured.urls, token=token, timeout=NEVER_MS, **ca)
        error = client.error_of("set", key=scenario.name, value=1)
        assert error["status"] is None
        assert "certificate" in error["detail"].lower()
    assert connect(scenario, secured, token=token).call("get", key=scenario.name) is None


def test_a_stream_from_an_unknown_authority_ends_with_an_error(scenario, secured):
    token = secured.create_token(scenario.name, "viewer").secret
    client = scenario.connect(secured.urls, token=token, timeout=NEVER_MS)
    WatchStream(secured, scenario.name).open(client, count=1)
    assert "certificate" in client.error()["detail"].lower()


def test_a_call_skips_a_single_node_of_an_unknown_authority(scenario, secured, foreign):
    token = secured.create_token(scenario.name, "developer").secret
    client = scenario.connect([*foreign.urls, *secured.urls], token=token, ca=str(secured.ca))
    assert client.call("set", key=scenario.name, value=1) == {"version": 1}


def test_a_rejected_certificate_is_named_although_other_nodes_are_down(scenario, secured):
    down = [f"https://127.0.0.1:{free_port()}" for _ in range(2)]
    error = scenario.connect([*secured.urls, *down], timeout=SHORT_MS).error_of("get", key=scenario.name)
    assert "certificate" in error["detail"].lower()


def test_new_connections_trust_only_the_authority_that_the_file_holds_now(scenario, foreign, secured):
    def restart():
        foreign.nodes[0].kill()
        foreign.heal()

    def replace_and_reconnect(text):
        file.write_text(text)
        scenario.together(restart)

    file, token = scenario.folder / "ca.pem", foreign.create_token(scenario.name, "viewer").secret
    right, wrong = foreign.ca.read_text(), secured.ca.read_text()
    file.write_text(wrong)
    client = connect(scenario, foreign, token=token, ca=str(file), timeout=SHORT_MS)
    assert "certificate" in client.error_of("get", key=scenario.name)["detail"].lower()
    file.write_text(right)
    assert client.call("get", key=scenario.name) is None
    # A file that is still being written changes nothing.
    replace_and_reconnect(wrong[:100])
    assert client.call("get", key=scenario.name) is None
    replace_and_reconnect(wrong)
    assert "certificate" in client.error_of("get", key=scenario.name)["detail"].lower()


def test_a_worker_works_over_tls_until_its_token_is_revoked(scenario, secured):
    """`ORC_CA` holds the PEM text here, as in the file that `orc token create --export` writes."""
    token = secured.create_token(scenario.name, "worker")
    worker = scenario.worker(secured, ORC_TOKEN=token.secret, ORC_CA=secured.ca.read_text())
    assert worker.run("echo", 7)["output"] == 7
    revoke(secured, token)
    assert worker.read()["error"]["code"] == "UNAUTHENTICATED"
    assert worker.exit_code() == 1


def test_a_worker_with_another_role_gives_up(scenario, secured):
    token = secured.create_token(scenario.name, "developer")
    worker = scenario.worker(secured, ORC_TOKEN=token.secret, ORC_CA=str(secured.ca))
    assert worker.read()["error"]["code"] == "FORBIDDEN"
    assert worker.exit_code() == 1


def test_a_worker_keeps_its_attempt_when_its_token_file_is_replaced(scenario, secured):
    file = TokenFile(scenario, secured, "worker")
    worker = scenario.worker(secured, ORC_TOKEN_FILE=str(file.path), ORC_CA=str(secured.ca))
    held = worker.hold()
    file.rotate()
    until("a new session", lambda: len(worker.events("component.connected")) == 2)
    held.release()
    assert held.outcome() == COMPLETED_ONCE
