"""Workers in processes of their own, so that a test can kill them."""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

from real_node import PATIENCE

TESTS = Path(__file__).parent


class Ledger:
    """A file in which steps note their work. It outlives their process."""

    def __init__(self, file=None):
        self.file = Path(file or os.environ["LEDGER"])

    def add(self, line):
        with self.file.open("a") as opened:
            opened.write(f"{line}\n")

    @property
    def lines(self):
        return self.file.read_text().splitlines() if self.file.exists() else []


class WorkerProcess:
    """Serves the function `name` of a module. It keeps its id, so the cluster notices a new process at once."""

    def __init__(self, module, name, nodes, ledger):
        program = f"import orc, {module.__name__} as m; orc.Worker([m.{name}], id='{name.replace('_', '-')}').run()"
        folders = [str(TESTS), str(Path(module.__file__).parent), *filter(None, [os.environ.get("PYTHONPATH")])]
        variables = {"ORC_ADDR": ",".join(nodes), "LEDGER": str(ledger.file), "PYTHONPATH": os.pathsep.join(folders)}
        self._start = lambda: subprocess.Popen([sys.executable, "-c", program], env={**os.environ, **variables})

    def __enter__(self):
        self._process = self._start()
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()

    def kill_and_restart(self):
        self.__exit__()
        self.__enter__()


@contextlib.contextmanager
def script_worker(settings, folder):
    """Runs `orc worker --allow run` with the settings of a client."""
    variables = {"ORC_CONTEXT": "none", "PATH": os.environ["PATH"], "HOME": str(folder), "ORC_ADDR": settings["nodes"]}
    if "token" in settings:
        (folder / "ca.pem").write_text(settings["ca"])
        variables |= {"ORC_TOKEN": settings["token"], "ORC_CA": str(folder / "ca.pem")}
    command = [os.environ["ORC_BIN"], "worker", "--allow=run", "--min-free-mib=0", "--drain-timeout=1s"]
    with subprocess.Popen(command, env=variables, cwd=folder) as process:
        try:
            yield
        finally:
            process.terminate()
            process.wait(PATIENCE)
