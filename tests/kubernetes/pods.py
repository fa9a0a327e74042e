"""Runs the pods of the manifests without Kubernetes.

Each pod gets the command, variables, user, volumes and read-only root of its manifest, in its own network and mount
namespaces. A hosts file stands in for the DNS of the headless Service. No pod can reach the machine's network.
"""

import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from manifests import KUSTOMIZATION, Manifest, find

NAMESPACE: str = KUSTOMIZATION["namespace"]
NODES = find("StatefulSet", "orc")
NODE_NAMES = [f"orc-{ordinal}" for ordinal in range(NODES["spec"]["replicas"])]
WORKER_NAME = "orc-worker-0"
TIMEOUT_SECONDS = 60


class Pod:
    def __init__(self, cluster: "Cluster", name: str, workload: Manifest, network_pid: int) -> None:
        self.cluster, self.name, self.network_pid = cluster, name, network_pid
        self.spec: Manifest = workload["spec"]["template"]["spec"]
        self.container: Manifest = self.spec["containers"][0]
        self.folder = cluster.folder / name
        self.log = cluster.folder / f"{name}.log"
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        variables = self.variables()
        words = [expand(word, variables) for word in self.container["command"] + self.container.get("args", [])]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.inside(words), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self) -> int:
        """Sends SIGTERM, and returns the exit code."""
        assert self.process
        self.process.terminate()
        return self.process.wait(min(self.spec["terminationGracePeriodSeconds"], TIMEOUT_SECONDS))

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait(TIMEOUT_SECONDS)

    def delete_volumes(self) -> None:
        shutil.rmtree(self.folder)

    def execute(self, command: str) -> subprocess.CompletedProcess[str]:
        """Works like `kubectl exec`."""
        words = self.inside(shlex.split(command))
        return subprocess.run(words, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)

    def passes(self, probe: str) -> bool:
        """Sends a probe from outside the pod, as the kubelet does."""
        request = self.container[probe]["httpGet"]
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == request["port"]]
        url = f"http://{self.cluster.addresses[self.name]}:{port}{request['path']}"
        curl = [*in_network(self.cluster.bridge_pid), "curl", "--noproxy", "*", "--fail", "--max-time", "5", url]
        return subprocess.run(curl, capture_output=True, timeout=TIMEOUT_SECONDS, check=False).returncode == 0

    def variables(self) -> dict[str, str]:
        fields = {"metadata.name": self.name, "metadata.namespace": NAMESPACE}
        # A nearly full disk of the test machine must not stop a node.
        variables = {"PATH": "/run/bin:/usr/bin:/bin", "ORC_DISK_LOW_PERCENT": "0", "ORC_DISK_FULL_PERCENT": "0"}
        for variable in self.container.get("env", []):
            match variable:
                case {"value": value}:
                    variables[variable["name"]] = expand(value, variables)
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    variables[variable["name"]] = fields[path]
                case {"valueFrom": {"configMapKeyRef": {"name": name, "key": key, "optional": True}}}:
                    if name in self.cluster.config_maps:
                        variables[variable["name"]] = self.cluster.config_maps[name][key]
                case _:
                    raise ValueError(f"this test does not support {variable}")
        return variables

    def inside(self, words: list[str]) -> list[str]:
        """Wraps a command so that it runs in the pod."""
        user = self.spec["securityContext"]
        # The sources of the mounts may be in /tmp or in root's home, so they are attached below /run first.
        volumes = {mount["mountPath"]: self.volume(mount["name"]) for mount in self.container["volumeMounts"]}
        script = [
            "mount -n -t tmpfs -o mode=755 none /run",
            f"mount -n --bind {shlex.quote(str(self.cluster.hosts))} /etc/hosts",
            "mkdir /run/bin && touch /run/bin/orc",
            f"mount -n --bind {shlex.quote(str(self.cluster.orc))} /run/bin/orc",
        ]
        for index, source in enumerate(volumes.values()):
            script.append(f"mkdir /run/{index} && mount -n --bind {shlex.quote(str(source))} /run/{index}")
        script += [f"mount -n -t tmpfs -o mode=755 none {hidden}" for hidden in ("/var/lib", "/tmp")]
        script += [f"mkdir -p {path} && mount -n --bind /run/{index} {path}" for index, path in enumerate(volumes)]
        script += ["mount -n -o remount,bind,ro /", f"cd {self.container['workingDir']}", 'exec "$@"']
        return [
            *in_network(self.network_pid),
            *["unshare", "--mount", "--propagation", "private", "sh", "-euc", "\n".join(script), "pod"],
            *["setpriv", f"--reuid={user['runAsUser']}", f"--regid={user['runAsGroup']}", "--clear-groups"],
            *["--no-new-privs", "env", "-i", *(f"{name}={value}" for name, value in self.variables().items())],
            *words,
        ]

    def volume(self, name: str) -> Path:
        """Returns the folder of a volume. As in Kubernetes, its files belong to root and to the pod's `fsGroup`."""
        folder, group = self.folder / name, self.spec["securityContext"]["fsGroup"]
        if not folder.exists():
            folder.mkdir(parents=True)
            os.chown(folder, 0, group)
            folder.chmod(0o2775)
            secrets = [one["secret"] for one in self.spec["volumes"] if one["name"] == name and "secret" in one]
            for secret in secrets:
                for key, text in self.cluster.secrets[secret["secretName"]].items():
                    (folder / key).write_text(text)
                    (folder / key).chmod(secret["defaultMode"])
                folder.chmod(0o2755)
        return folder


class Cluster:
    """The nodes and one worker. Everything ends when `cleanup` closes."""

    def __init__(self, orc: Path, folder: Path, cleanup: ExitStack) -> None:
        self.orc, self.folder = orc, folder
        self.config_maps: dict[str, dict[str, str]] = {}
        self.secrets: dict[str, dict[str, str]] = {}
        self.addresses = {name: f"10.0.0.{index + 2}" for index, name in enumerate([*NODE_NAMES, WORKER_NAME])}
        self.hosts = folder / "hosts"
        service = NODES["spec"]["serviceName"]
        lines = [f"{self.addresses[name]} {name}.{service} {name}.{service}.{NAMESPACE}.svc" for name in NODE_NAMES]
        lines += [f"{self.addresses[NODE_NAMES[-1]]} orc orc.{NAMESPACE}.svc", "127.0.0.1 localhost"]
        self.hosts.write_text("\n".join(lines) + "\n")
        self.hosts.chmod(0o644)
        self.bridge_pid = cleanup.enter_context(network_namespace())
        ip(self.bridge_pid, "link add pods up type bridge", "address add 10.0.0.1/24 dev pods")
        self.nodes = [self.add_pod(name, NODES, cleanup) for name in NODE_NAMES]
        self.worker = self.add_pod(WORKER_NAME, find("Deployment", "orc-worker"), cleanup)

    def add_pod(self, name: str, workload: Manifest, cleanup: ExitStack) -> Pod:
        pid = cleanup.enter_context(network_namespace())
        ip(self.bridge_pid, f"link add {name} type veth peer eth0 netns {pid}", f"link set {name} master pods up")
        ip(pid, f"address add {self.addresses[name]}/24 dev eth0", "link set eth0 up", "link set lo up")
        pod = Pod(self, name, workload, pid)
        cleanup.callback(pod.kill)
        return pod


@contextmanager
def network_namespace() -> Iterator[int]:
    """Yields the id of a process that keeps a new network namespace alive until its stdin closes."""
    command = ["unshare", "--net", "sh", "-c", "echo ready; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout and holder.stdout.readline() == b"ready\n", "no network namespace was created"
        yield holder.pid


def in_network(pid: int) -> list[str]:
    return ["nsenter", f"--target={pid}", "--net"]


def ip(pid: int, *commands: str) -> None:
    batch = "\n".join(commands)
    subprocess.run([*in_network(pid), "ip", "-batch", "-"], input=batch, text=True, timeout=TIMEOUT_SECONDS, check=True)


def expand(text: str, variables: dict[str, str]) -> str:
    """Replaces `$(NAME)` as Kubernetes does: an unknown name stays as it is, and `$$` becomes `$`."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)
