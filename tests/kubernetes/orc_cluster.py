"""Uses the cluster of orc in one namespace, as the manual does."""

import json
import os
import shlex
from pathlib import Path
from typing import Any

from cluster import Kubernetes, Manifest, is_ready

NODES = "app.kubernetes.io/component=node"
WORKERS = "app.kubernetes.io/component=worker"
PROGRAM = Path(os.environ.get("ORC_BIN", "orc")).resolve()


class OrcCluster:
    def __init__(self, kubernetes: Kubernetes, namespace: str) -> None:
        self.kubernetes, self.namespace = kubernetes, namespace
        self.variables: dict[str, str] = {}

    def kubectl(self, *arguments: object, stdin: str = "") -> str:
        return self.kubernetes.run("kubectl", "--namespace", self.namespace, *arguments, stdin=stdin)

    def on_node(self, *arguments: object) -> str:
        return self.kubectl("exec", "orc-0", "-c", "node", "--", "orc", "--local", "data", *arguments)

    def log_in(self) -> None:
        """Creates the administrator's token that `orc` uses."""
        exported = self.on_node("token", "create", "ann", "--role", "admin", "--export")
        self.variables = dict(word.split("=", 1) for word in shlex.split(exported, comments=True) if word != "export")
        count = len(self.pods(NODES))
        hosts = [f"orc-{number}.orc-nodes.{self.namespace}.svc" for number in range(count)]
        self.variables["ORC_ADDR"] = ",".join(f"https://{host}:7420" for host in hosts)

    def orc(self, *arguments: object, stdin: str = "") -> str:
        return self.kubernetes.run(PROGRAM, *arguments, stdin=stdin, env=self.variables)

    def read(self, *arguments: object, stdin: str = "") -> Any:
        return json.loads(self.orc(*arguments, "-o", "json", stdin=stdin))

    def run(self, workflow: Manifest) -> str:
        """Returns the id of a run that has passed."""
        run_id = self.orc("run", "-", "--quiet", stdin=json.dumps(workflow)).strip()
        self.orc("runs", "watch", run_id)
        return run_id

    def pods(self, selector: str) -> list[Manifest]:
        return self.kubernetes.pods(self.namespace, selector)

    def claims(self) -> dict[str, str]:
        """Returns the volume of each claim."""
        claims = self.kubernetes.api("GET", f"/api/v1/namespaces/{self.namespace}/persistentvolumeclaims")["items"]
        return {claim["metadata"]["name"]: claim["spec"].get("volumeName", "") for claim in claims}

    def members(self) -> dict[str, str]:
        """Returns the role of each node."""
        return {node["id"]: node["role"] for node in self.read("cluster", "status")["nodes"]}

    def wait_for_nodes(self, count: int = 3) -> None:
        """Waits until the nodes are ready and vote, and no other member is left."""
        self.kubernetes.until("the nodes are ready", lambda: sum(map(is_ready, self.pods(NODES))) == count)
        roles = ["follower"] * (count - 1) + ["leader"]
        self.kubernetes.until(f"{count} nodes vote", lambda: sorted(self.members().values()) == roles)

    def wait_for_component(self, name: str) -> None:
        self.kubernetes.until(f"{name} is listed", lambda: name in self.orc("component", "list"))

    def wait_for_job(self, name: str) -> bool:
        """Returns whether the Job has succeeded."""

        def outcomes() -> set[str]:
            job = self.kubernetes.api("GET", f"/apis/batch/v1/namespaces/{self.namespace}/jobs/{name}")
            return {condition["type"] for condition in job["status"].get("conditions", [])} & {"Complete", "Failed"}

        return self.kubernetes.until(f"the Job {name} has ended", outcomes) == {"Complete"}
