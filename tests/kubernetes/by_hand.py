"""Runs the test cluster until Ctrl-C or SIGTERM. ORC_BIN names the program for the image of orc."""

import os
import shlex
import signal
import sys
from pathlib import Path

import boot
import images
from processes import Failed

STOP_SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}


def main() -> None:
    for name in STOP_SIGNALS:
        signal.signal(name, lambda *_: sys.exit(1))
    with boot.running() as kubernetes:
        images.load_orc(kubernetes, Path(os.environ["ORC_BIN"]))
        images.load_user_images(kubernetes)
        enter = kubernetes.folder / "enter"
        command = shlex.join(kubernetes.inside(["env"]))
        enter.write_text(f'#!/bin/sh\n[ $# -gt 0 ] || set -- bash\nexec {command} --chdir="$PWD" TERM="$TERM" "$@"\n')
        enter.chmod(0o755)
        print(
            f"""Kubernetes runs until you press Ctrl-C, or end the process {os.getpid()}.

  a shell with kubectl and helm   {enter}
  one command                     {enter} kubectl get nodes
  tests in this cluster           ORC_KUBERNETES={kubernetes.folder} make test-kubernetes
  images                          {images.ORC} {images.BUSYBOX} {images.BASH} {images.REDIS}""",
            flush=True,
        )
        signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        signal.sigwait(STOP_SIGNALS)


if __name__ == "__main__":
    try:
        main()
    except Failed as error:
        sys.exit(f"error: {error}")
