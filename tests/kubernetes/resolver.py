"""The DNS server of the test cluster. It answers from the Services and EndpointSlices, and forwards nothing.

resolver.py FOLDER ADDRESS
"""

import json
import socket
import struct
import sys
import time
from http.client import HTTPException
from pathlib import Path
from threading import Thread

from cluster import Manifest, request_api

NO_SUCH_NAME, TYPE_A = 3, 1
COLLECTIONS = {"services": "/api/v1/services", "slices": "/apis/discovery.k8s.io/v1/endpointslices"}
known: dict[str, dict[str, Manifest]] = {name: {} for name in COLLECTIONS}


def serve(folder: Path, address: str) -> None:
    for name in COLLECTIONS:
        Thread(target=follow, args=(folder, name), daemon=True).start()
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((address, 53))
        while True:
            query, client = server.recvfrom(1500)
            server.sendto(answer(query), client)


def follow(folder: Path, name: str) -> None:
    """Keeps the last known objects while the API server is down, as CoreDNS does."""
    while True:
        try:
            with request_api(folder, "GET", COLLECTIONS[name]) as response:
                listed = json.load(response)
            known[name] = {one["metadata"]["uid"]: one for one in listed["items"]}
            watch = f"{COLLECTIONS[name]}?watch=1&resourceVersion={listed['metadata']['resourceVersion']}"
            with request_api(folder, "GET", watch) as response:
                for event in map(json.loads, response):
                    if event["type"] == "ERROR":
                        break
                    uid = event["object"]["metadata"]["uid"]
                    others = {key: one for key, one in known[name].items() if key != uid}
                    known[name] = others if event["type"] == "DELETED" else others | {uid: event["object"]}
        except (OSError, HTTPException, ValueError):
            time.sleep(0.5)


def answer(query: bytes) -> bytes:
    labels, end = [], 12
    while length := query[end]:
        labels.append(query[end + 1 : end + 1 + length].decode().lower())
        end += 1 + length
    (record_type,) = struct.unpack_from("!H", query, end + 1)
    found = addresses(labels)
    records = [struct.pack("!HHHIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(one) for one in found]
    records = records if record_type == TYPE_A else []
    header = query[:2] + struct.pack("!HHHHH", 0x8580 | (0 if found else NO_SUCH_NAME), 1, len(records), 0, 0)
    return header + query[12 : end + 5] + b"".join(records)


def addresses(labels: list[str]) -> list[str]:
    match labels:
        case [service, namespace, "svc", "cluster", "local"]:
            for one in known["services"].values():
                is_named = (one["metadata"]["name"], one["metadata"]["namespace"]) == (service, namespace)
                if is_named and one["spec"].get("clusterIP", "None") != "None":
                    return [one["spec"]["clusterIP"]]
            return [one["addresses"][0] for one in endpoints(service, namespace)]
        case [pod, service, namespace, "svc", "cluster", "local"]:
            return [one["addresses"][0] for one in endpoints(service, namespace) if one.get("hostname") == pod]
    return []


def endpoints(service: str, namespace: str) -> list[Manifest]:
    return [
        endpoint
        for one in known["slices"].values()
        if one["metadata"]["namespace"] == namespace
        and one["metadata"].get("labels", {}).get("kubernetes.io/service-name") == service
        for endpoint in one["endpoints"] or []
        if endpoint["conditions"]["ready"]
    ]


if __name__ == "__main__":
    serve(Path(sys.argv[1]), sys.argv[2])
