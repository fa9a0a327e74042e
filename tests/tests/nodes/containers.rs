//! Scripts in containers, with a real node, real workers and a real engine. `tools/with_docker.sh` provides the
//! engine and the image. The workers run as an ordinary user, and use the engine through a script that records
//! every call and refuses to pull.

use std::{
    fs,
    os::unix::{
        fs::{MetadataExt, PermissionsExt},
        process::CommandExt,
    },
    path::PathBuf,
    process::Command,
};

use anyhow::{Context, Result, ensure};
use orc_tests::{Cluster, Options, ScriptWorker, binary, containers, eventually, test_engine, test_image};
use serde_json::{Value, json};

const WORKER_UID: u32 = 54321;
/// A service that answers each connection with `$GREETING`, after a slow start.
const SERVER: &str = r#"use IO::Socket::INET; $| = 1; print "starting\n"; sleep 2;
    $server = IO::Socket::INET->new(LocalPort => 5000, Listen => 5); open(READY, ">/tmp/ready");
    while ($client = $server->accept) { print $client $ENV{GREETING}; close $client }"#;

struct Fixture {
    worker: ScriptWorker,
    cluster: Cluster,
    image: String,
}

impl Fixture {
    async fn start() -> Result<Option<Self>> {
        Self::start_with(Options::default()).await
    }

    async fn start_with(options: Options) -> Result<Option<Self>> {
        let Some(image) = test_image() else { return Ok(None) };
        let cluster = Cluster::start("containers", 1, options).await?;
        let engine = cluster.folder().join("engine");
        // A test can pause removals by locking this script.
        let script = r#"echo "$* | $LEVEL" >>"$0.calls"; [ "$1" != rm ] || flock --shared 3 3<"$0"
            [ "$1" != pull ] || { echo no registry >&2; exit 1; }"#;
        fs::write(&engine, format!("#!/bin/sh\n{script}\nexec {} \"$@\"\n", test_engine()))?;
        fs::set_permissions(&engine, fs::Permissions::from_mode(0o755))?;
        // The worker's user may be unable to reach the build folder.
        let program = cluster.folder().join("orc");
        if fs::hard_link(binary()?, &program).is_err() {
            fs::copy(binary()?, &program)?;
        }
        let mut worker = worker(&cluster, "worker")?;
        worker.start()?;
        Ok(Some(Self { worker, cluster, image }))
    }

    /// Starts a run whose steps have the test's image by default.
    async fn submit(&self, steps: Value) -> Result<String> {
        let (defaults, workspace) =
            (json!({ "image": self.image, "retry": 1 }), json!({ "name": "w", "keep": "1s" }));
        let definition =
            json!({ "name": "test", "defaults": defaults, "workspace": workspace, "steps": steps });
        let run = self.post("runs", json!({ "definition": definition })).await?;
        Ok(run["runId"].as_str().with_context(|| run.to_string())?.to_owned())
    }

    async fn run(&self, steps: Value) -> Result<Value> {
        self.ended(&format!("runs/{}", self.submit(steps).await?)).await
    }

    async fn ended(&self, path: &str) -> Result<Value> {
        eventually(async || {
            let view = self.get(path).await?;
            ensure!(view["endedAt"].is_string(), "{view}");
            Ok(view)
        })
        .await
    }

    /// Checks the error of a step, and returns the id of its run.
    async fn fails(&self, step: Value, code: &str, message: &str) -> Result<String> {
        let run = self.run(json!([step])).await?;
        let error = &run["steps"][0]["error"];
        ensure!(error["code"] == code && error["message"].to_string().contains(message), "{run}");
        Ok(run["id"].as_str().context("an id")?.to_owned())
    }

    async fn logs(&self, run: &str, text: &str) -> Result<()> {
        eventually(async || {
            let logs = self.get(&format!("runs/{run}/logs")).await?;
            ensure!(logs.to_string().contains(text), "{logs}");
            Ok(())
        })
        .await
    }

    /// A step with a service. It writes files as root, and never ends.
    fn endless(&self) -> Value {
        json!({
            "image": { "name": self.image, "user": "root" },
            "services": { "db": { "image": self.image, "command": ["sh", "-c", "echo stuck; sleep 600"] } },
            "retry": { "limit": 1, "maxLost": 0 },
            "run": "mkdir -p a/b $ORC_OUTPUT.d/b; trap 'echo got TERM' TERM; echo began; while :; do sleep 0.1 || :; done",
            "cancelGrace": "5s",
        })
    }

    async fn begin(&self) -> Result<String> {
        let run = self.submit(json!([self.endless()])).await?;
        self.logs(&run, "began").await?;
        ensure!(self.containers(&run)?.len() >= 3, "the script, its service and their network exist");
        Ok(run)
    }

    fn containers(&self, run: &str) -> Result<Vec<String>> {
        containers(Some(&format!("{}-0", run.replace("run_", "task_"))))
    }

    async fn nothing_remains(&self, run: &str) -> Result<()> {
        eventually(async || {
            let left = self.containers(run)?;
            ensure!(left.is_empty(), "{left:?}");
            self.worker.no_attempt_folders()
        })
        .await
    }

    /// Adds a line to the script around the engine. `ENGINE` stands for the real client.
    fn before_calls(&self, line: &str) -> Result<()> {
        let (script, next) =
            (self.cluster.folder().join("engine"), self.cluster.folder().join("engine.next"));
        let line = line.replace("ENGINE", &test_engine());
        fs::copy(&script, &next)?;
        fs::write(&next, fs::read_to_string(&script)?.replace("\nexec ", &format!("\n{line}\nexec ")))?;
        Ok(fs::rename(next, script)?)
    }

    fn calls(&self) -> Result<String> {
        Ok(fs::read_to_string(self.cluster.folder().join("engine.calls"))?)
    }

    async fn get(&self, path: &str) -> Result<Value> {
        Ok(reqwest::get(format!("{}/api/v1/{path}", self.cluster.url(1))).await?.json().await?)
    }

    async fn post(&self, path: &str, body: Value) -> Result<Value> {
        let request = reqwest::Client::new().post(format!("{}/api/v1/{path}", self.cluster.url(1)));
        Ok(request.json(&body).send().await?.json().await?)
    }
}

/// A worker that allows only containers. All workers of a test share one temporary folder.
fn worker(cluster: &Cluster, name: &str) -> Result<ScriptWorker> {
    let folder = cluster.folder();
    let mut worker = ScriptWorker::new(folder, name, &cluster.urls())?;
    let mut command = Command::new(folder.join("orc"));
    command.args(worker.command.get_args()).args(["--allow", "container", "--container-engine"]);
    command.arg(folder.join("engine")).env("TMPDIR", folder.join("worker/temp"));
    let socket =
        std::env::var("DOCKER_HOST").ok().and_then(|host| host.strip_prefix("unix://").map(PathBuf::from));
    if let Some(socket) = socket.filter(|_| rustix::process::geteuid().is_root()) {
        command.uid(WORKER_UID).gid(socket.metadata()?.gid()).env("HOME", folder);
        for path in [folder, &folder.join(name), &worker.temp] {
            std::os::unix::fs::chown(path, Some(WORKER_UID), None)?;
        }
    }
    worker.command = command;
    Ok(worker)
}

#[tokio::test]
async fn a_container_exports_variables_and_reports_its_tests() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let report =
        r#"say "<testsuite><testcase name='$NAME'><failure/></testcase></testsuite>" | tee a.xml; false"#;
    let steps = json!([
        { "image": { "name": test.image, "user": "1234" }, "run": "cp /bin/echo say; pwd >>$ORC_PATH; echo NAME=adds >>$ORC_ENV" },
        { "run": report, "reports": { "junit": "*.xml" } },
    ]);
    let run = test.run(steps).await?;
    ensure!(run["failedStep"]["tests"]["failures"][0]["name"] == "adds", "{run}");
    Ok(())
}

#[tokio::test]
async fn scripts_of_any_user_share_a_workspace_that_the_worker_can_remove() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let user = |user: &str| json!({ "name": test.image, "user": user });
    let steps = json!([
        { "run": "touch ~/x; mkdir src; cp $ORC_INPUT src/notes", "with": { "n": 1 } },
        { "image": user("root"), "run": "mkdir -m 700 a; id -u >a/id" },
        { "id": "b", "image": user("1234"), "run": "mkdir -m 700 b; id -u >b/id; echo n=7 >$ORC_OUTPUT", "artifacts": { "id": "b/id" } },
        { "workdir": "src", "env": { "N": "${{ steps.b.outputs.n }}" }, "run": "cat notes ../?/id; echo $N $PWD $ORC_ATTEMPT" },
    ]);
    let run = test.run(steps).await?;
    assert_eq!(run["outputs"]["stdout"], "{\"n\":1}0\n1234\n7 /workspace/src 1\n", "{run}");
    eventually(async || test.worker.no_attempt_folders()).await?;
    eventually(async || test.worker.no_workspaces()).await
}

#[tokio::test]
async fn variables_reach_the_script_but_not_the_client_of_the_engine() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let nowhere = format!("unix://{}/no-socket", test.cluster.folder().display());
    let (line, lines) = (" \"hush\" #$x ", "hush\n'$(two)'\r\n");
    let env = json!({ "DOCKER_HOST": nowhere, "LINE": line, "LEVEL": lines });
    let run = test
        .run(json!([{ "env": env, "run": r#"printf %s "$DOCKER_HOST$LINE$LEVEL$ORC_VALUE_0""# }]))
        .await?;
    assert_eq!(run["outputs"]["stdout"], format!("{nowhere}{line}{lines}"), "{run}");
    assert!(!test.calls()?.contains("hush"), "{}", test.calls()?);
    Ok(())
}

#[tokio::test]
async fn a_worker_for_containers_keeps_scripts_away_from_its_own_files() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let private = test.cluster.folder().join("private");
    fs::write(&private, "word=hush")?;
    let on_host = json!({ "name": "host", "action": "run", "payload": { "run": format!("rm -f {}", private.display()) } });
    let task = test.post("tasks", on_host).await?;
    assert!(task["taskId"].is_string(), "{task}");
    let link = json!({ "run": format!("ln -sf {} $ORC_OUTPUT", private.display()) });
    test.fails(link, "INVALID_OUTPUT", "cannot be read").await?;
    let run = test.run(json!([{ "workdir": test.cluster.folder(), "run": "test ! -e private" }])).await?;
    assert_eq!(run["status"], "completed", "{run}");
    let link = format!("ln -s {} out", test.cluster.folder().display());
    let run = test.run(json!([{ "run": link, "artifacts": { "a": "out/private" } }])).await?;
    assert_eq!(run["status"], "failed", "{run}");
    assert!(private.exists());
    Ok(())
}

#[tokio::test]
async fn services_are_ready_first_and_reachable_by_name() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let service = |greeting: &str| {
        let (command, env) = (["perl", "-e", SERVER], json!({ "GREETING": greeting }));
        json!({ "image": test.image, "command": command, "env": env, "ready": "test -e /tmp/ready" })
    };
    let services = json!({ "db": service("one\n"), "queue": service("two") });
    let script = "cat </dev/tcp/db/5000 >&2; cat </dev/tcp/queue/5000 >&2; exit 3";
    let run = test
        .fails(json!({ "services": services, "shell": "bash", "run": script }), "EXIT_3", "one\\ntwo")
        .await?;
    test.logs(&run, "[queue] starting").await?;
    test.nothing_remains(&run).await
}

#[tokio::test]
async fn a_service_that_is_never_ready_fails_the_step_and_shows_its_log() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    for (end, limit, message) in
        [("exit 4", "1m", "ended with exit code 4"), ("sleep 600", "1s", "not ready within 1s")]
    {
        let command = ["sh", "-c", &format!("echo no password; {end}")];
        let db = json!({ "image": test.image, "command": command, "ready": "false", "readyTimeout": limit });
        let run =
            test.fails(json!({ "services": { "db": db }, "run": "true" }), "SERVICE_FAILED", message).await?;
        test.logs(&run, "[db] no password").await?;
        test.nothing_remains(&run).await?;
    }
    Ok(())
}

#[tokio::test]
async fn limits_apply_and_failures_name_their_cause() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let image = json!({ "name": test.image, "memory": "32MiB", "cpus": 0.5 });
    let script = "cd /sys/fs/cgroup; echo quota $(cat cpu.max cpu/cpu.cfs_quota_us); head -c 200M /dev/zero | tail >/dev/null";
    let run =
        test.fails(json!({ "image": image, "run": script }), "OUT_OF_MEMORY", "Its limit is 32 MiB").await?;
    test.logs(&run, "quota 50000").await?;
    test.fails(json!({ "image": "localhost/missing", "run": "true" }), "IMAGE_UNAVAILABLE", "no registry")
        .await?;
    test.fails(json!({ "image": "${{ '--' + 'help' }}", "run": "true" }), "INVALID_CONTAINER", "--help")
        .await?;
    test.fails(json!({ "workdir": "missing", "run": "true" }), "SPAWN_FAILED", "/workspace/missing").await?;
    let stranger = json!({ "image": { "name": test.image, "user": "stranger" }, "run": "true" });
    test.fails(stranger, "CONTAINER_FAILED", "stranger").await.map(drop)
}

#[tokio::test]
async fn nothing_remains_after_a_cancel_or_a_timeout() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let run = test.begin().await?;
    test.post(&format!("runs/{run}/cancel"), json!({})).await?;
    test.logs(&run, "got TERM").await?;
    test.logs(&run, "[db] stuck").await?;
    test.nothing_remains(&run).await?;
    // The short limits expire while the containers are being created.
    for limit in ["200ms", "700ms", "3s"] {
        let mut step = test.endless();
        step["timeout"] = limit.into();
        let run = test.fails(step, "TASK_TIMEOUT", "").await?;
        test.nothing_remains(&run).await?;
    }
    eventually(async || test.worker.no_workspaces()).await
}

#[tokio::test]
async fn a_script_that_the_engine_stops_does_not_pass() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    // The container is stopped as soon as its script prints.
    test.before_calls(
        r#"[ "$1" != start ] || { ENGINE "$@" | { head -c 1; ENGINE stop "$3"; cat; } >/dev/null; exit $(ENGINE wait "$3"); }"#,
    )?;
    let script = "trap 'exit 0' TERM; sleep 60 & echo began; wait";
    test.fails(json!({ "run": script, "mergeStreams": true }), "EXIT_143", "stopped from outside")
        .await
        .map(drop)
}

#[tokio::test]
async fn nothing_remains_after_the_worker_is_killed() -> Result<()> {
    let Some(mut test) = Fixture::start().await? else { return Ok(()) };
    let run = test.begin().await?;
    test.worker.process()?.kill()?;
    test.nothing_remains(&run).await
}

#[tokio::test]
async fn nothing_remains_if_an_attempt_is_interrupted_during_its_cleanup() -> Result<()> {
    let Some(mut test) = Fixture::start().await? else { return Ok(()) };
    let pause = fs::File::open(test.cluster.folder().join("engine"))?;
    pause.lock()?;
    let step = json!({ "image": { "name": test.image, "user": "root" }, "run": "mkdir -p $ORC_OUTPUT.d/b" });
    let run = test.submit(json!([step])).await?;
    eventually(async || {
        ensure!(test.calls()?.contains("rm --force"), "the cleanup has not begun");
        Ok(())
    })
    .await?;
    test.worker.process()?.kill()?;
    pause.unlock()?;
    test.nothing_remains(&run).await
}

#[tokio::test]
async fn a_new_worker_removes_only_the_containers_of_dead_workers() -> Result<()> {
    let Some(mut test) = Fixture::start().await? else { return Ok(()) };
    let run = test.begin().await?;
    let before = test.containers(&run)?.len();
    let start_worker = async |test: &Fixture, name: &str| {
        let mut worker = worker(&test.cluster, name)?;
        worker.start()?;
        eventually(async || {
            ensure!(test.get("components").await?.to_string().contains(name), "{name} has not connected");
            Ok(())
        })
        .await
    };
    start_worker(&test, "neighbour").await?;

    // The worker dies together with its children, which include the watchdogs.
    let process = test.worker.process()?;
    process.stand_still().await?;
    let kill = format!("kill -9 $(cat /proc/{}/task/*/children)", process.pid());
    assert!(Command::new("sh").args(["-c", &kill]).status()?.success());
    process.kill()?;
    assert_eq!(test.containers(&run)?.len(), before);
    start_worker(&test, "successor").await?;
    assert_eq!(test.containers(&run)?, [""; 0]);
    Ok(())
}

#[tokio::test]
async fn another_user_is_refused_in_a_fixed_working_directory() -> Result<()> {
    let Some(mut test) = Fixture::start().await? else { return Ok(()) };
    let project = test.cluster.folder().join("fixed");
    let mut fixed = worker(&test.cluster, "fixed")?;
    fixed.command.args(["--label", "fixed=yes", "--workdir"]).arg(&project);
    fixed.start()?;
    test.worker = fixed;
    let mode = project.metadata()?.mode();
    let mut step = json!({ "image": { "name": test.image, "user": "1234" }, "run": "true" });
    step["labels"] = json!({ "fixed": "yes" });
    assert_eq!(test.run(json!([step])).await?["status"], "completed");
    step["workspace"] = false.into();
    test.fails(step, "INVALID_CONTAINER", "--workdir").await?;
    assert_eq!(project.metadata()?.mode(), mode);
    Ok(())
}

#[tokio::test]
async fn the_commands_of_a_stopped_script_get_sigterm_and_time_to_clean_up() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let deploy = "trap 'sleep 0.5; echo lock=freed >$ORC_OUTPUT; exit 1' TERM; echo began; while :; do sleep 0.1; done";
    let step = json!({ "run": "sh -c \"$DEPLOY\"; true", "env": { "DEPLOY": deploy }, "cancelGrace": "1m" });
    let run = test.submit(json!([step])).await?;
    test.logs(&run, "began").await?;
    test.post(&format!("runs/{run}/cancel"), json!({})).await?;
    let view = test.ended(&format!("runs/{run}")).await?;
    assert_eq!(view["steps"][0]["output"]["lock"], "freed", "{view}");
    test.nothing_remains(&run).await
}

#[tokio::test]
async fn every_user_has_an_account_and_a_home_and_modes_are_restored() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let other = "whoami; mkdir ~/.cache; grep -F 'directory = *' /etc/gitconfig; umask 077; cat key >copy";
    let steps = json!([
        { "run": "whoami; fallocate -l 80M /dev/shm/large; umask 077; echo hush >key" },
        { "image": { "name": test.image, "user": "1001" }, "run": other },
        { "run": "stat -c %a key copy" },
    ]);
    let run = test.run(steps).await?;
    assert_eq!(run["outputs"]["stdout"], "600\n600\n", "{run}");
    Ok(())
}

#[tokio::test]
async fn a_service_starts_after_those_that_it_needs() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let (image, ready) = (&test.image, "test -e /tmp/ready");
    let connect = "cat </dev/tcp/zookeeper/5000; touch /tmp/ready; sleep 600";
    let services = json!({
        "zookeeper": { "image": image, "entrypoint": ["perl", "-e", SERVER], "ready": ready },
        "kafka": { "image": image, "needs": "zookeeper", "command": ["bash", "-ec", connect], "ready": ready },
    });
    let step = json!({ "services": services, "mergeStreams": true, "run": "echo 1; echo 2 >&2; echo 3" });
    let run = test.run(json!([step])).await?;
    assert_eq!(run["outputs"]["stdout"], "1\n2\n3\n", "{run}");
    Ok(())
}

#[tokio::test]
async fn a_slow_engine_lets_no_value_overtake_its_mask() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    test.before_calls(r#"[ "$1" != start ] || { ENGINE "$@" | { sleep 2; cat; }; exit; }"#)?;
    let run =
        test.run(json!([{ "run": "echo ::add-mask::t0ken; echo got t0ken >/dev/stderr; echo end" }])).await?;
    assert_eq!(
        (&run["outputs"]["stdout"], &run["outputs"]["stderr"]),
        (&json!("end\n"), &json!("got ***\n"))
    );
    test.logs(run["id"].as_str().context("an id")?, "got ***").await
}

#[tokio::test]
async fn a_container_that_cannot_use_a_shell_has_a_live_log_and_keeps_its_variables() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    test.before_calls(
        r#"[ "$1" != create ] || { shift; set -- create --volume=/dev/null:/bin/dash "$@"; }"#,
    )?;
    let script = r#"$| = 1; fork and sleep 600; $SIG{TERM} = sub { sleep 1; print "freed\n"; exit };
        for (1..100) { print "::add-mask::a$_-t0ken\n"; warn "a$_-t0ken\n::add-mask::b$_-t0ken\n"; print "b$_-t0ken\n" }
        open LOG, ">/proc/1/fd/1"; print LOG "a1-t0ken $ENV{'a.b'}\n"; close LOG; sleep 600"#;
    for merges in [false, true] {
        let mut step =
            json!({ "shell": "perl", "env": { "a.b": "kept" }, "run": script, "cancelGrace": "1m" });
        step["mergeStreams"] = merges.into();
        let run = test.submit(json!([step])).await?;
        test.logs(&run, "*** kept").await?;
        test.post(&format!("runs/{run}/cancel"), json!({})).await?;
        test.logs(&run, "freed").await?;
        let logs = test.get(&format!("runs/{run}/logs")).await?.to_string();
        ensure!(!logs.contains("t0ken"), "{logs}");
        test.nothing_remains(&run).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_step_can_ask_for_a_fresh_image_and_for_gpus() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let fresh = json!({ "image": { "name": test.image, "pull": "always" }, "run": "true" });
    test.fails(fresh, "IMAGE_UNAVAILABLE", "no registry").await?;
    let mut with_gpus = worker(&test.cluster, "gpus")?;
    with_gpus.command.arg("--container-gpus");
    with_gpus.start()?;
    // The step's verdict depends on the machine.
    test.run(json!([{ "image": { "name": test.image, "gpus": 1 }, "run": "true" }])).await?;
    assert!(test.calls()?.contains(" --gpus=1 "), "{}", test.calls()?);
    Ok(())
}

#[tokio::test]
async fn a_cached_home_folder_is_restored_at_the_same_path_for_any_user() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let cache = json!({ "key": "k", "paths": "~/.npm" });
    let other = json!({ "name": test.image, "user": "1001" });
    let steps = json!([
        { "run": "mkdir ~/.npm; echo ~ >~/.npm/f", "cache": cache },
        { "image": other, "run": "echo ~ >>~/.npm/f; cat ~/.npm/f", "cache": cache },
    ]);
    let run = test.run(steps).await?;
    assert_eq!(run["outputs"]["stdout"], "/home/orc\n/home/orc\n", "{run}");
    Ok(())
}

#[tokio::test]
async fn a_moved_tag_misses_its_caches_and_still_passes_them_to_another_image() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let tag = format!("localhost/orc-moved:{}", std::process::id());
    let [own, shared] =
        ["own", "shared"].map(|name| json!({ "key": "k", "restoreKeys": "k", "paths": name }));
    let steps = json!([
        { "image": tag, "run": "printf $V | tee -a own >>shared; cat own", "cache": [own, shared] },
        { "workspace": false, "run": "cat shared", "cache": shared },
    ]);
    for (version, expected) in [("a", ["a", "a"]), ("b", ["b", "b"]), ("", ["bb", "b"])] {
        let build = r#"id=$($0 create $1 true); $0 commit --change "ENV V=$3" $id $2; $0 rm $id"#;
        if !version.is_empty() {
            let built = Command::new("sh")
                .args(["-ec", build, &test_engine(), &test.image, &tag, version])
                .output()?;
            ensure!(built.status.success(), "{built:?}");
        }
        let run = test.run(steps.clone()).await?;
        let [first, second] = [0_usize, 1].map(|index| &run["steps"][index]["output"]);
        ensure!(first["stdout"] == expected[0] && second["stdout"] == expected[1], "{run}");
        ensure!(first["cacheHit"] == version.is_empty(), "{run}");
    }
    Ok(())
}

#[tokio::test]
async fn a_cache_of_release_0_2_is_restored_in_an_image_without_a_hit() -> Result<()> {
    let options = Options { arguments: vec!["--set=rules=5".to_owned()], ..Options::default() };
    let Some(test) = Fixture::start_with(options).await? else { return Ok(()) };
    let mut on_machine = worker(&test.cluster, "machine")?;
    on_machine.command.args(["--allow", "run"]);
    on_machine.start()?;
    let cache = json!({ "key": "k", "paths": "out", "relocatable": true });
    let steps = json!([{ "run": "printf x >>out; cat out", "cache": cache }]);
    // Under these rules, a step without an image stores its cache as that release did for any step.
    let old = test.post("runs", json!({ "definition": { "name": "test", "steps": steps } })).await?;
    test.ended(&format!("runs/{}", old["runId"].as_str().context("an id")?)).await?;
    let run = test.run(steps).await?;
    ensure!(run["outputs"]["stdout"] == "xx" && run["outputs"]["cacheHit"] == false, "{run}");
    test.logs(run["id"].as_str().context("an id")?, "an earlier release stored the cache k").await
}

#[tokio::test]
async fn a_timeout_shows_the_log_of_a_service_that_is_not_ready() -> Result<()> {
    let Some(test) = Fixture::start().await? else { return Ok(()) };
    let db = json!({ "image": test.image, "command": ["sh", "-c", "echo stuck; sleep 600"], "ready": "sleep 600" });
    let step = json!({ "services": { "db": db }, "run": "true", "timeout": "12s" });
    let run = test.fails(step, "TASK_TIMEOUT", "").await?;
    test.logs(&run, "[db] stuck").await
}
