"""Starts a real Kubernetes with three machines, in namespaces without a route out.

All namespaces of Kubernetes enforce the Pod Security level `restricted`, unless a label says otherwise. The machines
share one network, in which each has a bridge for its pods. No limit on memory or processors and no NetworkPolicy is
enforced.
"""

import json
import secrets
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import host
import images
from cluster import ADDRESS, API_PORT, MACHINES, Kubernetes, Manifest, is_ready
from processes import Failed

HERE = Path(__file__).resolve().parent
SERVICE_NETWORK, API_SERVICE_ADDRESS = "10.96.0.0/16", "10.96.0.1"
# A volume is used only once.
VOLUMES_PER_MACHINE = 60
# The others only cost processor time here.
CONTROLLERS = (
    "clusterrole-aggregation", "cronjob", "deployment", "disruption", "endpointslice", "ephemeral-volume",
    "garbage-collector", "job", "namespace", "node-lifecycle", "persistentvolume-binder", "persistentvolume-protection",
    "persistentvolumeclaim-protection", "pod-garbage-collector", "replicaset", "resourcequota",
    "root-ca-certificate-publisher", "serviceaccount", "statefulset", "taint-eviction", "ttl-after-finished",
)  # fmt: skip


@contextmanager
def running() -> Iterator[Kubernetes]:
    """The folder with the logs stays only if the start or the block raises an error."""
    if lack := host.lack():
        raise Failed(lack)
    with ExitStack() as cleanup:
        cleanup.enter_context(host.exclusive())
        host.remove_own_cgroups()  # of a run that was killed
        cleanup.enter_context(host.unchanged())
        cleanup.enter_context(host.own_cgroups())
        folder = Path(tempfile.mkdtemp(prefix="orc-kubernetes-"))
        kubernetes = cleanup.enter_context(namespaces(folder))
        try:
            create_credentials(kubernetes)
            start_control_plane(kubernetes)
            start_machines(kubernetes)
        except Failed as error:
            raise Failed(f"{error}\nThe logs are in {folder}") from None
        yield kubernetes
    shutil.rmtree(folder)


@contextmanager
def namespaces(folder: Path) -> Iterator[Kubernetes]:
    unshare = ["unshare", "--net", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child", "--mount-proc"]
    command = [*unshare, str(HERE / "namespaces.sh"), str(folder), ADDRESS, SERVICE_NETWORK, *MACHINES.values()]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, env={"PATH": host.PATH}, start_new_session=True) as parent:
        if not parent.stdout or parent.stdout.readline() != b"ready\n":
            raise Failed("the namespaces of the cluster were not created")
        (folder / "first.pid").write_text(Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text())
        yield Kubernetes(folder)


def create_credentials(kubernetes: Kubernetes) -> None:
    folder, token = kubernetes.folder, secrets.token_hex()
    names = f"IP:{ADDRESS},IP:{API_SERVICE_ADDRESS},DNS:kubernetes.default.svc,DNS:kubernetes.default.svc.cluster.local"
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 7"
    script = f"""
        cd "$0"
        {new} -subj /CN=authority -keyout ca.key -out ca.crt -addext keyUsage=keyCertSign
        {new} -subj /CN=api -keyout api.key -out api.crt -CA ca.crt -CAkey ca.key \
          -addext basicConstraints=CA:FALSE -addext subjectAltName={names}
        openssl genrsa -out accounts.key 2048"""
    kubernetes.run("sh", "-ec", script, folder)
    (folder / "token").write_text(token)
    (folder / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    server = {"server": f"https://{ADDRESS}:{API_PORT}", "certificate-authority": f"{folder}/ca.crt"}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    write(folder / "kubeconfig", config).chmod(0o600)


def start_control_plane(kubernetes: Kubernetes) -> None:
    folder = kubernetes.folder
    kubernetes.start(
        "etcd", "etcd", "--data-dir=/var/lib/etcd", "--listen-client-urls=http://127.0.0.1:2379",
        "--advertise-client-urls=http://127.0.0.1:2379", "--listen-peer-urls=http://127.0.0.1:2380",
    )  # fmt: skip
    write(folder / "api-server.json", api_server_command(folder))
    kubernetes.start_api_server()
    client = f"--kubeconfig={folder}/kubeconfig"
    alone = [client, "--leader-elect=false", "--secure-port=0", "--kube-api-qps=200", "--kube-api-burst=400"]
    kubernetes.start("scheduler", "kube-scheduler", *alone)
    kubernetes.start(
        "controllers", "kube-controller-manager", *alone, f"--root-ca-file={folder}/ca.crt",
        "--controllers=" + ",".join(f"{name}-controller" for name in CONTROLLERS),
        "--flex-volume-plugin-dir=/var/lib/volume-plugins", "--node-monitor-grace-period=5m",
    )  # fmt: skip
    # By default, kube-proxy resizes the host's table of connections.
    kubernetes.start(
        "proxy", "kube-proxy", client, "--proxy-mode=iptables", "--hostname-override=machine-1",
        "--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0",
        "--oom-score-adj=0", "--iptables-localhost-nodeports=false", "--iptables-sync-period=5m",
    )  # fmt: skip
    variables = {"PYTHONPATH": str(HERE.parents[1] / "tools"), "PYTHONDONTWRITEBYTECODE": "1"}
    kubernetes.start("resolver", sys.executable, HERE / "resolver.py", folder, ADDRESS, env=variables)


def api_server_command(folder: Path) -> list[str]:
    pod_security = {
        "apiVersion": "pod-security.admission.config.k8s.io/v1",
        "kind": "PodSecurityConfiguration",
        "defaults": {"enforce": "restricted", "warn": "restricted"},
    }
    admission = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "AdmissionConfiguration",
        "plugins": [{"name": "PodSecurity", "configuration": pod_security}],
    }
    audit = {
        "apiVersion": "audit.k8s.io/v1",
        "kind": "Policy",
        "omitStages": ["ResponseStarted", "ResponseComplete", "Panic"],
        "rules": [{"level": "Metadata", "userGroups": ["system:serviceaccounts"]}],
    }
    return [
        "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={ADDRESS}",
        f"--advertise-address={ADDRESS}", f"--secure-port={API_PORT}", f"--service-cluster-ip-range={SERVICE_NETWORK}",
        f"--tls-cert-file={folder}/api.crt", f"--tls-private-key-file={folder}/api.key",
        f"--kubelet-client-certificate={folder}/api.crt", f"--kubelet-client-key={folder}/api.key",
        "--kubelet-preferred-address-types=InternalIP", f"--token-auth-file={folder}/tokens.csv",
        "--authorization-mode=RBAC", "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-account-key-file={folder}/accounts.key", f"--service-account-signing-key-file={folder}/accounts.key",
        f"--admission-control-config-file={write(folder / 'admission.json', admission)}",
        f"--audit-policy-file={write(folder / 'audit.json', audit)}", f"--audit-log-path={folder}/audit.log",
        "--enable-priority-and-fairness=false", "--allow-privileged",
    ]  # fmt: skip


def start_machines(kubernetes: Kubernetes) -> None:
    for number, (name, address) in enumerate(MACHINES.items(), 1):
        folder = kubernetes.folder / name
        write(folder / "cni/pods.conflist", pod_network(number))
        write(folder / "kubelet.json", kubelet_settings(folder, address))
        (folder / "containerd.toml").write_text(containerd_settings(folder))
        script = [HERE / "machine.sh", folder, name, address, host.CGROUP, VOLUMES_PER_MACHINE]
        kubernetes.start(f"{name}/kubelet", "unshare", "--mount", "--uts", *script)
    create_volumes(kubernetes)

    def are_ready() -> bool:
        nodes = kubernetes.api("GET", "/api/v1/nodes")["items"]
        return sum(is_ready(node) and not node["spec"].get("taints") for node in nodes) == len(MACHINES)

    kubernetes.until("the machines are ready", are_ready)
    images.load_pause(kubernetes)


def pod_network(number: int) -> Manifest:
    addresses = {"type": "host-local", "subnet": f"10.1.{number}.0/24", "routes": [{"dst": "0.0.0.0/0"}]}
    bridge = {"type": "bridge", "bridge": f"pods{number}", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    return {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}


def kubelet_settings(folder: Path, address: str) -> Manifest:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": address,
        "healthzPort": 0,
        "containerRuntimeEndpoint": f"unix://{folder}/containerd.sock",
        "authentication": {"webhook": {"enabled": False}, "x509": {"clientCAFile": f"{folder.parent}/ca.crt"}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        # The defaults of these would change the host.
        "protectKernelDefaults": True,
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        # Without cgroups for pods, a kubelet that takes a container for resized crashes.
        "featureGates": {"InPlacePodVerticalScaling": False},
        "oomScoreAdj": 0,
        "makeIPTablesUtilChains": False,
        "volumePluginDir": "/var/lib/volume-plugins",
        # The state of the host must not stop the kubelet or evict pods, and no image can be pulled again.
        "failSwapOn": False,
        "evictionHard": {"nodefs.available": "1%"},
        "imageGCHighThresholdPercent": 100,
        "nodeStatusUpdateFrequency": "30s",
    }


def containerd_settings(folder: Path) -> str:
    return f"""
        version = 2
        disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
        grpc.address = "{folder}/containerd.sock"
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{images.PAUSE}"
        restrict_oom_score_adj = true
        disable_cgroup = true
        disable_apparmor = true
        stats_collect_period = 60
        cni = {{ bin_dir = "{host.CNI_PLUGINS}", conf_dir = "{folder}/cni" }}
        registry.config_path = "{folder.parent}/registries"
    """


def create_volumes(kubernetes: Kubernetes) -> None:
    storage_class = {
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    kubernetes.api("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)
    for machine in MACHINES:
        on_machine = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}]}
        for number in range(1, VOLUMES_PER_MACHINE + 1):
            spec = {
                "storageClassName": "local",
                "capacity": {"storage": "1Ti"},
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": f"/var/lib/volumes/{number}"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [on_machine]}},
            }
            volume = {"metadata": {"name": f"{machine}-{number}"}, "spec": spec}
            kubernetes.api("POST", "/api/v1/persistentvolumes", volume)


def write(file: Path, document: object) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(document))
    return file
