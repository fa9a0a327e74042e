"""Creates a repository in an empty folder, and checks that an installed `orc` runs its CI."""

import json
import shlex
from collections.abc import Callable

PLAIN = {"run": "sh test.sh"}
# The node of a package can read this folder.
FOLDER = "/var/lib/orc/shop"
COMMIT = """set -e
git init --quiet --initial-branch main "$1" && cd "$1" && mkdir .orc
echo 'echo "tested $(git rev-parse HEAD)"' > test.sh
echo "$0" > .orc/ci.yaml
git add . && git -c user.name=Ann -c user.email=ann@example.test commit --quiet --message 'Add CI'
git rev-parse HEAD
"""


def commit_command(step: object = PLAIN, folder: str = FOLDER) -> str:
    """Returns a command that creates a repository with this step, and prints its commit."""
    workflow = {"name": "CI", "triggers": {"push": {}}, "steps": [step]}
    return shlex.join(["sh", "-c", COMMIT, json.dumps(workflow), folder])


def check_commit(run: Callable[[str], str], orc: str, commit: str, folder: str = FOLDER) -> None:
    run(f"{orc} repo add {shlex.quote(folder)} --name shop --poll 1m")
    run(f"{orc} runs watch @last --timeout 1m")
    assert f"tested {commit}" in run(f"{orc} logs @last")
