"""Calls the Service `orc` as a client behind an ingress does: with new connections, and without retries."""

import json
import socket
import ssl
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from threading import Event

from orc_cluster import OrcCluster

PAUSE_S = 0.02
RETRY_AFTER_S = 3


@contextmanager
def no_failed_call(cluster: OrcCluster, *, may_retry: bool = False) -> Iterator[None]:
    """Counts up a state key during the block, and reads each value back. A retry is for manifests without a pause."""
    service = cluster.kubernetes.api("GET", f"/api/v1/namespaces/{cluster.namespace}/services/orc")
    tls = ssl.create_default_context(cadata=cluster.variables["ORC_CA"])
    headers = {"Authorization": f"Bearer {cluster.variables['ORC_TOKEN']}", "Content-Type": "application/json"}
    has_ended, faults = Event(), list[str]()

    def call(method: str, body: str | None = None) -> object:
        with closing(HTTPConnection("orc", 7420)) as connection:
            plain = socket.create_connection((service["spec"]["clusterIP"], 7420), timeout=30)
            connection.sock = tls.wrap_socket(plain, server_hostname="orc")
            connection.request(method, "/api/v1/state/keys/load", body, headers)
            response = connection.getresponse()
            if response.status >= 300:
                raise OSError(f"{method}: {response.status} {response.read().decode()}")
            return json.load(response).get("value")

    def check(number: int) -> str | None:
        try:
            call("PUT", json.dumps({"value": number}))
            found = call("GET")
        except (OSError, HTTPException) as error:
            return f"{number}: {error!r}"
        assert found == number
        return None

    def count() -> int:
        number = 0
        while not has_ended.wait(PAUSE_S):
            number += 1
            fault = check(number)
            if fault and may_retry:
                time.sleep(RETRY_AFTER_S)
                fault = check(number)
            if fault:
                faults.append(fault)
        return number

    with ThreadPoolExecutor(1) as thread:
        counting = thread.submit(cluster.kubernetes.in_network, count)
        try:
            yield
        finally:
            has_ended.set()
    assert counting.result() >= 20, "the block was too short for a load"
    assert not faults, f"{len(faults)} of {counting.result()} calls failed: {faults[:10]}"
