"""Makes images of local programs, and loads them into each machine. The cluster reaches no public registry."""

import hashlib
import io
import json
import os
import platform
import re
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from cluster import MACHINES, Kubernetes, Manifest
from host import PATH
from processes import Failed

ROOT = Path(__file__).resolve().parents[2]
PAUSE = "localhost/pause:1"
# In a cluster that runs by hand, ORC_IMAGE can name a newer build.
ORC = os.environ.get("ORC_IMAGE", "localhost/orc:test")
# A static shell with its tools, and no C library.
BUSYBOX = "localhost/busybox:1"
# The GNU shell and some tools with glibc, but without git or the other libraries of orc.
BASH = "localhost/bash:1"
REDIS = "localhost/redis:1"
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]


def load_pause(kubernetes: Kubernetes) -> None:
    with image(kubernetes, PAUSE, {"Entrypoint": ["sleep", "infinity"], "User": "65535"}) as root:
        add_busybox(root)


def load_orc(kubernetes: Kubernetes, program: Path, name: str = ORC) -> None:
    """Follows docker/Dockerfile.host, on a minimal Debian with its packages."""
    [packages] = re.findall(r'^ARG PACKAGES="(.*)"', (ROOT / "docker/Dockerfile.host").read_text(), re.MULTILINE)
    debian = Path(subprocess.check_output([ROOT / "tools/debian_root.sh", *packages.split()], text=True).strip())
    config = {
        "Entrypoint": ["orc"],
        "User": "10001:10001",
        "WorkingDir": "/var/lib/orc",
        "Volumes": {"/var/lib/orc": {}},
    }
    with image(kubernetes, name, config, [debian]) as root:
        (root / "usr/local/bin").mkdir(parents=True)
        subprocess.run(["strip", program, "-o", root / "usr/local/bin/orc"], check=True)
        (root / "var/lib/orc").mkdir(parents=True)
        shutil.chown(root / "var/lib/orc", 10001, 10001)
        with (root / "etc/passwd").open("a") as users, (root / "etc/group").open("a") as groups:
            users.write("orc:x:10001:10001::/var/lib/orc:/usr/sbin/nologin\n")
            groups.write("orc:x:10001:\n")


def load_user_images(kubernetes: Kubernetes) -> None:
    """Like most public images, these name no user."""
    with image(kubernetes, BUSYBOX, {"Cmd": ["sh"]}) as root:
        add_busybox(root)
    with image(kubernetes, BASH, {"Cmd": ["bash"]}) as root:
        add_programs(root, "bash", "sh", "cat", "cp", "env", "id", "ls", "mkdir", "rm", "sleep", "touch")
    with image(kubernetes, REDIS, {"Cmd": ["redis-server", "--save", ""], "ExposedPorts": {"6379/tcp": {}}}) as root:
        add_busybox(root)
        add_programs(root, "redis-server", "redis-cli")


def add_busybox(root: Path) -> None:
    add_programs(root, "busybox")
    for name in subprocess.check_output([root / "bin/busybox", "--list"], text=True).split():
        if name != "busybox":
            (root / "bin" / name).symlink_to("busybox")


def add_programs(root: Path, *names: str) -> None:
    """Copies programs of the host into /bin, with their libraries."""
    for name in names:
        if not (program := shutil.which(name, path=PATH)):
            raise Failed(f"an image needs {name}, which .ci/run installs")
        shutil.copy(program, root / "bin" / Path(name).name)
        linked = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
        for library in re.findall(r"(/\S+) \(0x", linked):
            copy = root / library.lstrip("/")
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, copy)


@contextmanager
def image(kubernetes: Kubernetes, name: str, config: Manifest, base: Sequence[Path] = ()) -> Iterator[Path]:
    """Yields a folder for the files of the image's last layer, and loads the image after the block."""
    with tempfile.TemporaryDirectory(dir=kubernetes.folder) as temporary:
        root, layer, archive = (Path(temporary, part) for part in ("root", "layer.tar", "image.tar"))
        for folder in ("etc", "tmp") if base else ("etc", "tmp", "bin"):
            (root / folder).mkdir(parents=True)
        (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
        (root / "etc/group").write_text("root:x:0:\n")
        yield root
        subprocess.run(["chmod", "-R", "a+rX", root], check=True)
        (root / "tmp").chmod(0o1777)
        subprocess.run(["tar", "-C", root, "--numeric-owner", "-cf", layer, "."], check=True)
        write_archive(archive, name, {"Env": ["PATH=/usr/local/bin:/usr/bin:/bin"], **config}, [*base, layer])
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda machine: ctr(kubernetes, machine, "import", archive), MACHINES))


def write_archive(file: Path, name: str, config: Manifest, layers: Sequence[Path]) -> None:
    """Writes the format of `docker save`."""
    digests = []
    with tarfile.open(file, "w") as archive:
        for layer in layers:
            with layer.open("rb") as content:
                digests.append(hashlib.file_digest(content, "sha256").hexdigest())
            archive.add(layer, digests[-1])
        files = {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in digests]}
        documents = {
            "config.json": {"os": "linux", "architecture": ARCHITECTURE, "config": config, "rootfs": files},
            "manifest.json": [{"Config": "config.json", "RepoTags": [name], "Layers": digests}],
        }
        for path, document in documents.items():
            entry, text = tarfile.TarInfo(path), json.dumps(document).encode()
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text))


def tag(kubernetes: Kubernetes, name: str, other_name: str) -> None:
    for machine in MACHINES:
        ctr(kubernetes, machine, "tag", "--force", name, other_name)


def ctr(kubernetes: Kubernetes, machine: str, *arguments: object) -> None:
    socket = kubernetes.folder / machine / "containerd.sock"
    kubernetes.run("ctr", "--address", socket, "--namespace", "k8s.io", "images", *arguments)
