"""For each page: the setup that the page assumes, and checks of the effects that it promises.

Files and commands that a scenario does not handle are saved and run after it, in the order of the page.
"""

import base64
import json
import re
import shlex
import shutil
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from compare import require_shape
from gitea import Gitea
from network import BINARY, TEXT, start_mock_service, websocket_exchange
from not_run import source
from pages import ROOT, require
from sandbox import FIXTURES, eventually
from session import API, SECRETS, Session

Scenario = Callable[[Session], None]
SCENARIOS: dict[str, Scenario] = {}

RUN_FAILED = 3
JOIN = "--join 10.0.0.1:7520"


def page(name: str) -> Callable[[Scenario], Scenario]:
    return lambda scenario: SCENARIOS.setdefault(name, scenario)


def make_repository(session: Session) -> None:
    """Turns the working folder into a repository, and commits its files."""
    session.sandbox.save("../.gitconfig", "[user]\nname = Ann\nemail = ann@example.test\n")
    session.run("git init --quiet --initial-branch main && git add . && git commit --quiet --allow-empty -m First")


def connect_repository(session: Session, name: str) -> None:
    make_repository(session)
    session.run(f"orc repo add . --name {name} --poll 1s")


def start_dev_with_access(session: Session) -> None:
    """Later commands have the role `admin`."""
    session.start("orc dev --access on --data-dir ../cluster")
    session.run('eval "$(orc --local ../cluster/node-1 token create ann --role admin --export 2> /dev/null)"')


def invitation(session: Session, command: str) -> str:
    return str(re.findall(r"orcj_\w+", session.run(command))[0])


def start_three_machines(session: Session) -> None:
    session.follow(before="cluster invite")
    for _ in range(2):
        invited = invitation(session, session.take("cluster invite"))
        session.start(session.take("--invite").replace("orcj_…", invited))


@page("README.md")
def readme(session: Session) -> None:
    session.sandbox.allow("cp", "dirname", "sed")
    session.sandbox.copy_examples()
    session.sandbox.provide_python_library()
    session.follow(before="orc ui")
    session.run("orc runs logs @last", "Ran 2 tests")
    session.run("orc runs logs @last", "2 be")
    session.follow(before="--bootstrap")
    session.background[0].stop()

    start_three_machines(session)
    session.follow(before="new SystemOrchestrator")

    session.sandbox.allow("node")
    (session.sandbox.folder / "src").symlink_to(ROOT / "src")
    del session.sandbox.environment["ORC_ADDR"]


@page("examples/README.md")
def examples(session: Session) -> None:
    session.sandbox.allow("cp", "dirname", "grep", "ls", "make", "sed")
    session.sandbox.copy_examples()
    session.start_dev()
    session.run_inline("orc run examples/")
    session.run_inline("orc validate")


@page("docs/agents/transcripts.md")
def transcripts(session: Session) -> None:
    session.start_dev()


@page("docs/guides/artifacts.md")
@page("docs/guides/dashboard.md")
def artifacts(session: Session) -> None:
    session.start_dev()


@page("docs/start.md")
def start(session: Session) -> None:
    session.sandbox.allow("cp", "dirname", "sed")
    session.sandbox.copy_examples()
    session.follow(before="name: CI")
    session.sandbox.folder = session.sandbox.root / "wordcount"
    session.follow(before="sed -i")
    session.run(session.take("sed -i"))
    session.run(session.take("orc run .orc"), exit_code=RUN_FAILED)
    steps = json.loads(session.run("orc runs get @last -o json"))["steps"]
    require([step["status"] for step in steps] == ["failed", "skipped"], f"the steps are {steps}")
    require(session.run("orc runs logs @last").count("Ran 2 tests") == 1, "the failed script has run again")

    session.follow()
    session.background[-1].stop()
    session.run("orc run count.yaml -i text=again")
    session.wait_for("orc runs explain @last", "count_words")
    session.start("orc worker --exec 'count_words=sh word-count.sh'")
    session.run("orc runs watch @last && orc runs logs @last", "counted 1 words")

    session.sandbox.save("own/package.json", json.dumps({"scripts": {"test": "node --test"}}))
    session.run("cd own && git init --quiet && orc init && orc validate && cat .orc/ci.yaml", "npm test")


@page("docs/guides/control-flow.md")
def control_flow(session: Session) -> None:
    session.start_dev()
    session.follow(before="publish=true")
    require("publishing" not in session.run("orc runs logs @last", "linting"), "`publish` was not skipped")
    session.follow(before="name: Migrate")
    session.run("orc runs logs @last", "publishing")
    session.sandbox.stub("./copy.sh", "./switch.sh", "./get.sh", "make")
    for script, output in (("verify.sh", "rows=3"), ("changed.sh", "changed=no")):
        session.sandbox.save(script, f'#!/bin/sh\necho {output} >> "$ORC_OUTPUT"\n')
        (session.sandbox.folder / script).chmod(0o755)
    for name in ("Migrate", "Download", "Build if needed"):
        session.run_workflow(name)


@page("docs/guides/approvals.md")
def approvals(session: Session) -> None:
    session.start_dev()
    session.follow(before="orc run promote.yaml")
    session.follow(before="id=$(")
    session.wait_for("orc approval list", "Promote this build?")


@page("docs/guides/events.md")
def events(session: Session) -> None:
    session.start_dev()
    session.offer("train_model")
    session.sandbox.stub("./deploy.sh")
    session.follow()
    session.wait_for_output(session.background[-1], "release.approved")

    session.run(f"orc workflow apply {session.save_workflow('Retrain')} {session.save_workflow('Publish')}")
    session.run_workflow("Evaluate")
    session.wait_for_completed_runs("retrain")
    session.apply_stub_workflow("build")
    session.run("orc run build")
    session.wait_for_completed_runs("publish")

    session.run(f"orc run {session.save_workflow('Deploy after build')} -i id=b7")
    session.wait_for_event("step.eventAwaited")
    session.run("""orc event post build.finished '{"id": "b7"}'""")
    session.run("orc runs watch @last")


@page("docs/guides/testing-workflows.md")
def testing_workflows(session: Session) -> None:
    session.sandbox.provide_python_library()


@page("docs/guides/functions.md")
def functions(session: Session) -> None:
    session.sandbox.provide_python_library()
    session.sandbox.stub("claude")
    session.start_dev()
    session.follow(before="python3 orders.py")
    start_orders = session.take("python3 orders.py")
    worker = session.start(start_orders)
    session.wait_for("orc workflow get order")
    session.follow(before="orc runs get")
    session.wait_for("orc runs get @last", "waits at `shipped#0`")
    session.follow(before="orc runs signal")
    worker.stop()
    worker = session.start(start_orders)
    session.follow(before="python3 release.py")

    session.start(session.take("python3 release.py"))
    session.wait_for("orc workflow get release")
    session.follow(before="orc approval approve")
    session.wait_for("orc approval list", "Release?")
    session.follow(before="orc runs cancel")
    session.wait_for("orc runs get @last", "waits at `observe#0`")
    session.follow(before="orc runs logs")
    session.run("orc runs watch @last", "Cancelled", exit_code=RUN_FAILED)
    session.follow(before="FunctionRun")

    # The check passes while a run waits. Changed code fails it, and pauses that run.
    session.run("orc run order -i cents=5")
    session.wait_for("orc runs get @last", "waits at `shipped#0`")
    session.follow()
    code = (session.sandbox.folder / "orders.py").read_text(encoding="utf-8")
    session.sandbox.save("orders.py", code.replace('inputs["cents"]', 'inputs["cents"] + 50'))
    session.run("python3 check.py", "charge#0 was recorded with other arguments", exit_code=1)
    worker.stop()
    worker = session.start(start_orders)
    session.run("orc runs signal @last shipped 1")
    session.wait_for("orc runs get @last", "charge#0 was recorded with other arguments")
    worker.stop()
    session.sandbox.save("orders.py", code)
    session.start(start_orders)
    session.run("orc runs resume @last && orc runs watch @last", "Completed in")


@page("docs/guides/hooks.md")
def hooks(session: Session) -> None:
    session.start_dev()
    session.sandbox.environment |= SECRETS
    session.follow()
    session.run("orc runs logs @last -f", "testing 6063e25")


@page("docs/agents/sandbox.md")
def confined_steps(session: Session) -> None:
    session.sandbox.allow_confined_steps()
    session.start_dev()
    session.follow()
    session.run("orc runs logs @last", "hello from /workspace")


@page("docs/guides/repositories.md")
def repositories(session: Session) -> None:
    session.sandbox.allow("ls", "mv")
    session.start_dev()
    session.follow()
    session.run("orc runs logs @last", "testing main")


@page("docs/guides/messages.md")
def messages(session: Session) -> None:
    session.start_dev()
    shutil.copy(FIXTURES / "data_processor.py", session.sandbox.folder)
    session.start("python3 data_processor.py")
    session.wait_for_component("data-processor")
    session.follow()
    session.run_workflow("Ask")


@page("docs/guides/retries.md")
def retries(session: Session) -> None:
    session.start_dev("--set cluster.workflow.retryDelay=1ms")
    for name in ("upload", "deploy"):
        session.follow(before=f"orc run {name}.yaml")
        session.run(session.take(f"orc run {name}.yaml"), exit_code=RUN_FAILED)
        session.run("orc runs explain @last", "the server is down" if name == "upload" else "smoke")
    session.follow(before="Bad nap")
    session.run_inline("orc runs cancel --workflow")


@page("docs/guides/checkout.md")
def checkout(session: Session) -> None:
    make_repository(session)
    session.run("git commit --quiet --allow-empty -m Second")
    session.start_dev()
    session.follow()
    session.run("orc runs logs @last", "First")


@page("docs/guides/environments.md")
def environments(session: Session) -> None:
    session.sandbox.save_program("../bin/make", "mkdir dist && echo app > dist/app")
    session.sandbox.save_program("deploy.sh", f'test "$TOKEN" = {SECRETS["DEPLOY_TOKEN"]} && cat "$1/app"')
    session.sandbox.environment |= SECRETS
    session.start("orc dev")
    connect_repository(session, "acme/shop")
    session.follow()
    session.run("git add .orc && git commit -m Deploy")
    session.wait_for("orc approval list", "production")
    session.run('orc approval approve "$(orc approval list --quiet)" --by ann')
    session.wait_for("orc runs logs @last --step deploy", "app")


@page("docs/guides/identity-tokens.md")
def identity_tokens(session: Session) -> None:
    # The issuer is only a name in the tokens. No program calls it.
    session.sandbox.addresses["id.example.test"] = "id.example.test"
    session.sandbox.allow("mktemp", "rm")
    session.sandbox.save_program("deploy.sh", 'cat "$AWS_WEB_IDENTITY_TOKEN_FILE" > ~/identity')
    start_dev_with_access(session)
    connect_repository(session, "acme/shop")
    session.follow()
    session.run("git add .orc && git commit -m Deploy")
    session.wait_for("cat ~/identity", ".")
    claims = json.loads(base64.urlsafe_b64decode(session.run("cut -d . -f 2 ~/identity").strip() + "=="))
    require(claims["aud"] == "sts.amazonaws.com" and claims["sub"].endswith(":environment:production"), str(claims))


@page("docs/guides/teams.md")
def teams(session: Session) -> None:
    start_dev_with_access(session)
    connect_repository(session, "web/shop")
    session.run("git clone --quiet . ../api && orc repo add ../api --name billing/api --poll 1s")
    session.run(session.take("orc token create web ") + " --out web.token")
    visible = session.run("env -u ORC_TOKEN ORC_TOKEN_FILE=web.token orc repo list --quiet").split()
    require(visible == ["web/shop"], f"the token sees {visible}")


@page("docs/guides/services.md")
def services(session: Session) -> None:
    # The service listens on a free port that its worker has chosen.
    session.sandbox.addresses["127.0.0.1"] = "127.0.0.1"
    session.start_dev()


@page("docs/agents/changes.md")
def changes(session: Session) -> None:
    session.start_dev()


@page("docs/agents/checks-and-questions.md")
def checks(session: Session) -> None:
    """The agent needs a second try."""
    session.sandbox.allow("grep")
    session.sandbox.stub("claude")
    session.sandbox.save("../agent-work", "test -e greet.sh && echo 'echo hello' > greet.sh || : > greet.sh")
    session.start_dev()
    session.follow()
    session.run("orc runs get @last -o json", '"runs": 2')


@page("docs/agents/conversations.md")
def conversations(session: Session) -> None:
    session.sandbox.stub("claude")
    session.sandbox.save("../agent-work", 'echo "$*" >> "$HOME/arguments"')
    session.start_dev()
    session.follow()
    resumed = ["--resume" in line for line in session.run("cat ~/arguments").splitlines()]
    require(resumed == [False, True], f"only the second call should continue a session: {resumed}")


@page("docs/agents/network.md")
def sandbox_network(session: Session) -> None:
    """A mock stands in for the registry. It is not on 127.0.0.1, which in a sandbox is the sandbox itself."""
    session.sandbox.allow_confined_steps()
    requests = start_mock_service(session.sandbox, "127.0.0.2")
    mock = session.sandbox.addresses["localhost:9000"]
    session.start_dev(f"--allow-private-host {mock}")
    file = session.take("name: Fetch").replace("https:", "http:").replace("registry.npmjs.org", mock)
    session.sandbox.save("fetch.yaml", file)
    session.follow()
    session.run("orc runs logs @last", "reached")
    session.sandbox.save(
        "closed.yaml", re.sub("sandbox: .*", "sandbox: { hosts: [other.test] }\ndefaults: { retry: 1 }", file)
    )
    session.run("orc run closed.yaml --watch", "403", exit_code=RUN_FAILED)
    require(len(requests) == 1, f"the mock has received {requests}")


@page("docs/guides/schedules.md")
def schedules(session: Session) -> None:
    session.start_dev()
    session.follow()
    session.wait_for_completed_runs("nightly-eval")


@page("docs/guides/scripts.md")
def scripts(session: Session) -> None:
    session.start_dev()
    session.follow()
    session.sandbox.save("output.txt", session.take("notes<<EOF"))
    session.sandbox.save("output.yaml", 'name: Output\nsteps:\n  - run: cat output.txt > "$ORC_OUTPUT"')
    session.run("orc run output.yaml --watch", r'"notes":"several\nlines","rows":10')


@page("docs/guides/jobs.md")
def jobs(session: Session) -> None:
    make_repository(session)
    session.follow(before="--name second")
    session.wait_for("orc runs logs @last", "testing")
    session.background[-1].kill()
    session.follow()
    builds = re.findall(r"^\[(\w+) .* build (\d+)$", session.run("orc runs logs @last"), re.MULTILINE)
    steps = [step for step, _ in builds]
    require(steps == ["build", "build", "publish"] and builds[1][1] == builds[2][1], f"the log has {builds}")


@page("docs/agents/acp.md")
def acp(session: Session) -> None:
    session.sandbox.save_program(
        "../bin/gemini", f"exec {shlex.join([sys.executable, str(FIXTURES / 'acp_agent.py')])}"
    )
    session.start_dev()
    session.follow()
    session.run("orc runs transcript @last", "agent: Done.")


@page("docs/agents/landing.md")
def landing(session: Session) -> None:
    """Two pull requests pass the tests alone, but not together. Only the first one lands."""

    def require_tested(branch: str) -> None:
        statuses = host.call("ann", "GET", f"/repos/acme/shop/commits/{branch}/statuses")
        results = [(status["context"], status["status"]) for status in statuses]
        require(("orc/ci.yaml (pull request)", "success") in results, f"{branch} has {results}")

    host = Gitea(session)
    pulls, comments = "/repos/acme/shop/pulls", "/repos/acme/shop/issues/{}/comments"
    session.start_dev()
    session.sandbox.save(".orc/ci.yaml", "name: CI\nsteps: [{ id: test, run: test ! -e one || test ! -e two }]\n")
    make_repository(session)
    session.run(f"git config http.extraHeader 'authorization: token {host.tokens['ann']}'")
    session.run(f"git remote add origin {host.url} && git push --set-upstream origin main")
    session.follow(before="orc repo add")
    session.run(f"ORC_REPO_TOKEN={host.tokens['acme']} " + session.take("orc repo add").replace("URL", host.url))
    for name in ("one", "two"):
        session.run(f"git switch -c {name} main && : > {name} && git add {name} && git commit -m {name}")
        session.run(f"git push origin {name}")
        eventually(partial(host.call, "ann", "POST", pulls, {"title": name, "head": name, "base": "main"}))
        eventually(partial(require_tested, name))

    host.call("ann", "POST", comments.format(1), {"body": "/orc merge"})
    eventually(lambda: require(host.call("ann", "GET", f"{pulls}/1")["merged"], "the first one is not merged"))
    host.call("ann", "POST", comments.format(2), {"body": "/orc merge"})
    session.wait_for_completed_runs("acme/shop/.orc/merge.yaml", 2)
    replies = [comment["body"] for comment in host.call("ann", "GET", comments.format(2))]
    require(any("orc/ci.yaml" in reply for reply in replies), f"no comment names the failed check: {replies}")
    files = session.run("git fetch --quiet && git ls-tree --name-only origin/main").split()
    require("one" in files and "two" not in files, f"the default branch has {files}")


@page("docs/guides/workspaces.md")
def workspaces(session: Session) -> None:
    session.start_dev()
    session.follow()


@page("docs/guides/secrets.md")
def secrets(session: Session) -> None:
    requests = start_mock_service(session.sandbox)
    session.sandbox.stub("./deploy.sh")
    session.sandbox.environment |= SECRETS
    session.start("orc dev --workdir .")
    session.follow()
    session.run_workflow("Deploy")
    require(f"Bearer {SECRETS['DEPLOY_TOKEN']}" in "".join(requests), f"the token is missing from {requests}")


@page("docs/guides/state.md")
def state(session: Session) -> None:
    session.start_dev()
    session.follow()
    session.run("orc state get owner", "me")
    session.run_workflow("Count", prints='{"done":3}')

    def watch_shows_a_change() -> None:
        session.run("orc state set config.probe $RANDOM")
        require("config.probe" in session.background[-1].output(), "`orc state watch` shows no change")

    eventually(watch_shows_a_change)


@page("docs/guides/workers.md")
def workers(session: Session) -> None:
    session.sandbox.stub("codex")
    session.start_dev("--no-worker")
    session.follow()
    session.run("orc task list --status completed", "train_model")
    session.sandbox.save("agent.yaml", "name: Agent\nsteps: [{ agent: { provider: codex, prompt: ping } }]")
    session.run("orc run agent.yaml --watch", "ping")


@page("docs/guides/workflows.md")
def workflows(session: Session) -> None:
    session.start_dev()
    session.follow()
    session.run("orc runs logs @last", "reporting")


@page("docs/integrations/opentelemetry.md")
def opentelemetry(session: Session) -> None:
    requests = start_mock_service(session.sandbox)
    session.sandbox.addresses["127.0.0.1:4318"] = session.sandbox.addresses["localhost:9000"]
    session.follow()
    eventually(lambda: require("application/x-protobuf" in "".join(requests), "no spans have arrived"))


@page("docs/integrations/prometheus.md")
def prometheus(session: Session) -> None:
    session.sandbox.copy_examples()


@page("docs/libraries/javascript.md")
def javascript_library(session: Session) -> None:
    session.sandbox.provide_javascript_library()
    session.start_dev()


@page("docs/libraries/python.md")
def python_library(session: Session) -> None:
    session.sandbox.provide_python_library()
    session.start_dev()


@page("docs/operations/backup.md")
def backup(session: Session) -> None:
    old_node = session.start_node(1, "--bootstrap")
    session.run("orc state set marker saved")
    session.follow(before="orc cluster restore")
    old_node.stop()
    session.follow()
    session.wait_for("orc state get marker --addr 10.0.0.2:7420", "saved")


@page("docs/operations/deploy.md")
def deploy(session: Session) -> None:
    start_three_machines(session)
    session.follow(before="orc cluster status")
    session.run("""echo "oauth2-bearer = $ORC_TOKEN" >> "$HOME/.curlrc" """)
    session.follow(before="until orc healthcheck")
    session.run(". ./ann.env && ORC_ADDR=$NODES")

    # This replaces `systemctl restart orc` on the second machine.
    session.background[1].stop()
    session.start_node(2, JOIN)
    session.follow(before="transfer-leader --to")
    session.wait_for_voters(3)
    session.follow(before="orc cluster add")

    printed = session.find("orc cluster add").shown_output.splitlines()[0]
    session.follow(before="orc cluster remove")
    session.start(printed.replace("DIR", "/var/lib/orc") + " --invite " + invitation(session, "orc cluster invite"))
    session.wait_for_voters(4)
    session.run_inline("orc cluster config")
    session.follow()
    # The removed node exits by itself.
    session.background[0].kill()


@page("docs/operations/disaster.md")
def disaster(session: Session) -> None:
    session.start_node(1, "--bootstrap")
    session.sandbox.allow("rm")
    session.run("orc cluster backup newest.backup")


@page("docs/operations/founding.md")
def founding(session: Session) -> None:
    session.follow(before="--bootstrap-expect")
    first = session.take("--bootstrap-expect")
    commands = [first.replace("listen 10.0.0.1", f"listen 10.0.0.{number}") for number in (1, 2, 3)]
    # No node is ready before all have started.
    session.background += [session.sandbox.spawn(f"exec {command}") for command in commands[1:]]
    session.start(commands[0])
    session.follow()
    session.wait_for("orc cluster status --cluster-key cluster.pem --addr https://10.0.0.2:7420", "3/3 voters up")


@page("docs/operations/lost-node.md")
def lost_node(session: Session) -> None:
    first = session.start_node(1, "--bootstrap")
    second = session.start_node(2, JOIN)
    session.start_node(3, JOIN)
    session.wait_for_voters(3)
    second.kill()
    shutil.rmtree(session.sandbox.root / "machine-2")
    session.follow(before="--stale")
    session.wait_for_voters(3)
    first.kill()
    session.background[-1].kill()
    session.follow()
    session.run("orc cluster restore rescue.backup --data-dir rescued --node-id 1")


@page("docs/operations/monitoring.md")
def monitoring(session: Session) -> None:
    session.start_dev("--nodes 3 --set cluster.healthCheckInterval=1s")


@page("docs/operations/secure-a-cluster.md")
def secure_a_cluster(session: Session) -> None:
    session.sandbox.allow("install")
    session.follow(before="key new")
    session.background[0].stop()
    shutil.rmtree(session.sandbox.root / "machine-1")
    session.run("unset ORC_TOKEN ORC_CA; ORC_ADDR=10.0.0.1:7420")

    open_node = session.start_node(1, "--bootstrap --set rules=3")
    session.follow(before="token create")
    open_node.stop()
    session.start_node(1, "")
    session.follow()
    session.run(f"curl --no-fail {API}/runs", "UNAUTHENTICATED")
    session.run(". ./ci.env && orc runs list")


@page("docs/operations/upgrade.md")
def upgrade(session: Session) -> None:
    # A node that is limited to the old rules stands in for the old program.
    old_node = session.start_node(1, "--bootstrap --set rules=6")
    session.run_inline("orc cluster backup")
    old_node.stop()
    session.start_node(1, "")


@page("docs/reference/command-line.md")
def command_line(session: Session) -> None:
    known = re.findall(r"--[\w-]+", source("docs/reference/commands.md") + session.run("orc options"))
    unknown = set(re.findall(r"--[\w-]+", " ".join(session.page.code_spans))) - set(known)
    require(not unknown, f"no command has the options {unknown}")


@page("docs/reference/errors.md")
def errors(session: Session) -> None:
    session.start_dev()
    shown = json.loads(session.take("STATE_VERSION_CONFLICT"))
    session.run("for value in 1 2 3; do orc state set config.workers $value; done")
    request = shlex.join(["-H", 'If-Match: "2"', "-H", "content-type: application/json", "-d", '{"value": 4}'])
    actual = json.loads(session.run(f"curl --no-fail -X PUT {request} {API}/state/keys/config.workers"))
    require(shown | {"requestId": actual["requestId"]} == actual, f"the node sent {actual}")


@page("docs/reference/events.md")
def event_reference(session: Session) -> None:
    session.start_dev()
    session.apply_stub_workflow("build")
    session.run("orc run build")
    session.wait_for_event("workflow.completed")
    require_shape(json.loads(session.take('"seq"')), session.get("/events?types=workflow.completed")["items"][0])
    session.run_inline("orc event list")


@page("docs/reference/expressions.md")
def expressions(session: Session) -> None:
    session.start_dev()
    session.run_workflow("Report", prints='{"good":true,"text":"accuracy is 0.91"}')


@page("docs/reference/http-api.md")
def http_api(session: Session) -> None:
    session.sandbox.copy_examples()
    session.start_node(1, "--bootstrap")
    session.start("orc worker --allow echo,run")
    session.follow()
    session.wait_for_completed_runs("data-processing-pipeline")

    call = session.take('"method":"PUT"').replace("…", "key-1")
    reply = websocket_exchange(session.sandbox, "/calls", BINARY, call.strip())
    for shown, actual in zip(session.take('"status":200').splitlines(), reply.splitlines(), strict=True):
        require_shape(json.loads(shown), json.loads(actual))

    # The example of a log page has a missing node.
    session.start_node(2, JOIN)
    third = session.start_node(3, JOIN)
    session.wait_for_voters(3)
    session.sandbox.save("train.yaml", "name: Train\nsteps: [{ id: train, run: echo epoch 3 }]")
    run_id = session.run("orc run train.yaml --quiet").strip()
    session.run(f"orc runs watch {run_id}")
    third.kill()
    log_page = json.loads(session.take('"missing"'))
    eventually(lambda: require_shape(log_page, session.get(f"/runs/{run_id}/logs")))


@page("docs/reference/journal.md")
def journal(session: Session) -> None:
    """Acts as a worker that polls, and writes the journal that the page shows."""

    def post(path: str, body: object, method: str = "POST") -> Any:
        request = ["-X", method, "-H", "content-type: application/json", "-d", json.dumps(body), API + path]
        return json.loads(session.run(f"curl {shlex.join(request)}") or "null")

    session.start_dev()
    session.sandbox.save("order.yaml", "name: Order\nsteps: [{ id: main, action: order }]")
    session.run("orc run order.yaml")
    post("/components/orders", {"type": "worker", "capabilities": ["order"], "slots": 1}, "PUT")
    (order,) = post("/components/orders/poll", {})["tasks"]
    task, token = f"/tasks/{order['taskId']}", order["token"]

    write = json.loads(session.take('"entries"')) | {"token": token}
    started = {"key": "charge#0", "kind": "step", "state": "started", "digest": write["entries"][0]["digest"]}
    wait = {"key": "shipped#0", "kind": "signal", "state": "waiting", "name": "shipped", "begunAfter": 2}
    post(f"{task}/journal", {"token": token, "after": 0, "entries": [started]})
    post(f"{task}/journal", write)
    post(f"{task}/journal", {"token": token, "after": 2, "entries": [wait]})
    post(f"{task}/fail?wait=journal&seen=3", {"token": token, "error": {"code": "TASK_PARKED", "message": "waits"}})
    session.run("""orc runs signal @last shipped '{"by": "post"}'""")

    (order,) = post("/components/orders/poll", {})["tasks"]
    entries = post(f"{task}/journal", {"token": order["token"], "after": 0})["entries"]
    shown = [line.split()[:4] for line in session.take("1 charge#0").splitlines()]
    actual = [[str(entry[field]) for field in ("number", "key", "kind", "state")] for entry in entries]
    require(actual == shown and order["journalLength"] == len(shown), f"the node sent {order} and {entries}")


@page("docs/reference/repository-file.md")
def repository_file(session: Session) -> None:
    session.sandbox.allow("cp", "make", "echo")
    session.start_dev()
    file = session.save_workflow("CI")
    session.run(f"git init -q clone && mkdir clone/.orc && cp {file} clone/.orc/ci.yaml")
    session.run("git -C clone -c user.name=Ann -c user.email=ann@example.test commit -q --allow-empty -m First")
    session.run("git -C clone tag v1 && git -C clone checkout -q v1")
    (session.sandbox.folder / "clone/Makefile").write_text("test package:\n\t@echo $@ $(VERSION)\n", encoding="utf-8")
    session.run("orc workflow validate clone/.orc")
    session.run("orc run clone/.orc/ci.yaml --watch", "package v1")


@page("docs/reference/settings.md")
def settings(session: Session) -> None:
    session.start_node(2, "--bootstrap")
    session.sandbox.save("orc.toml", session.take("node-id = 1"))
    session.start("orc server --config orc.toml")
    session.wait_for_voters(2)


@page("docs/guides/rate-limits.md")
def rate_limits(session: Session) -> None:
    session.start_dev()


@page("docs/reference/triggers.md")
def triggers(session: Session) -> None:
    session.sandbox.stub("./evaluate.sh")
    session.start_dev()
    session.run(f"orc workflow apply {session.save_workflow('Evaluate')}")
    session.apply_stub_workflow("build")
    session.run("orc schedule trigger evaluate.cron-1")
    session.run(f"curl -X POST -H 'x-gitlab-token: {SECRETS['GITHUB_HOOK']}' {API}/hooks/evaluate/github")
    session.run("orc event post model.trained")
    session.run("orc run build")
    session.wait_for_completed_runs("evaluate", 4)

    session.run(f"orc workflow apply {session.save_workflow('Rebuild')}")
    session.run("orc event post page.edited")
    session.wait_for_event("trigger.debounced")
    session.run("orc workflow get rebuild", "# debounced: event-1")


@page("docs/reference/worker-protocol.md")
def worker_protocol(session: Session) -> None:
    session.start_dev()
    task_id = session.run("orc task schedule Earlier --quiet").strip()
    hello = session.take('"hello"').replace("\n", "").replace("task_…", task_id)
    reply = websocket_exchange(session.sandbox, "/components/trainer-1/connect", TEXT, hello)
    require_shape(json.loads(session.take('"welcome"')), json.loads(reply.splitlines()[0]))
    session.run("orc component register pool --capability pod")
    reports = session.take('"reports"').strip()
    session.run(f"curl --json '{reports}' {API}/components/pool/claims", '"items":[]')


@page("docs/guides/templates.md")
def templates(session: Session) -> None:
    session.start_dev()
    session.follow()
    session.run("orc runs get @last", "smoke passed")


@page("docs/integrations/claude-code.md")
def claude_code(session: Session) -> None:
    session.sandbox.stub("claude", "npm", "git")
    session.start_dev()
    session.follow()
    session.run("orc budget list", "0.25")


@page("docs/agents/budgets.md")
def budgets(session: Session) -> None:
    session.sandbox.stub("claude")
    session.start_dev()
    session.follow()
    session.run("orc budget list", "119.75")


@page("docs/reference/workflow-file.md")
def workflow_file(session: Session) -> None:
    start_mock_service(session.sandbox)
    session.sandbox.stub("make", "./list-shards", "./test.sh")
    session.sandbox.stub("./checkout.sh", "./publish.sh", "./report.sh", "./tidy.sh", "./deploy.sh")
    session.start_dev()
    session.offer("evaluate_shard", "score", "deploy", "roll_out")
    for revision in (1, 2, 3):
        session.apply_stub_workflow("publish-model", revision)

    session.run_workflow("Build and test", "-i sha=6063e25", prints='{"built":true}')
    session.run_workflow("Evaluate shards", prints='"id":"a"}},null]')
    session.run_workflow("Test all versions")
    session.run_workflow("Deploy good models", "-i score=0.5", prints="✓ report")
    session.run_workflow("Release", "-i version=1.0")
    session.run_workflow("Roll out", "-i region=eu", prints='{"region":"eu"}')
    session.run_workflow("Nightly", prints='{"n":3}')
    for name in ("Graph", "Shared settings", "Report a failure", "Publish", "Checks", "Deploy"):
        session.run_workflow(name)

    # This run would take years, so it is only followed to its first wait.
    session.run(f"orc run {session.save_workflow('Wait')}")
    session.wait_for_event("workflow.waiting")
