//! Tests of the action `run` with real scripts.

use std::time::Instant;

use tokio::fs::read_to_string;

use super::*;
use crate::masks::tests::of_new_run;
use crate::tests::context;

async fn outcome(payload: Value) -> Result<Value, TaskError> {
    outcome_of(context().0, payload).await
}

async fn outcome_of(ctx: TaskCtx, payload: Value) -> Result<Value, TaskError> {
    run(ctx, serde_json::from_value(payload).expect("a payload"), Scripts::default()).await
}

#[tokio::test]
async fn a_script_gives_its_output_and_its_streams() {
    let script = "echo hello $1; echo oops >&2; echo 'rows=10' >> $ORC_OUTPUT; echo \"where=$(pwd) x=y\" >> $ORC_OUTPUT; \
            echo \"version=1.10\" >> $ORC_OUTPUT; echo $JOBS";
    let payload = json!({ "run": script, "args": [2], "env": { "JOBS": 4 } });
    let output = outcome(payload).await.expect("a result");
    assert_eq!((&output["stdout"], &output["stderr"]), (&json!("hello 2\n4\n"), &json!("oops\n")));
    assert_eq!(output["version"], json!("1.10"));
    assert_eq!(
        (&output["rows"], &output["exitCode"], output.get("truncated")),
        (&json!(10), &json!(0), None)
    );
    assert!(output["where"].as_str().is_some_and(|text| text.ends_with("/work x=y")), "{output}");

    let python =
        "import json, os\njson.dump({'a': [os.environ['ORC_TASK_ID']]}, open(os.environ['ORC_OUTPUT'], 'w'))";
    let output = outcome(json!({ "script": python, "shell": "python3" })).await.expect("a result");
    assert_eq!(output["a"], json!(["task_1"]));
}

#[tokio::test]
async fn output_is_logged_while_the_script_runs() {
    let (ctx, stop) = context();
    let payload = serde_json::from_value(json!({ "run": "echo out; echo err >&2; printf half; sleep 600" }));
    let work = tokio::spawn(run(ctx.clone(), payload.expect("a payload"), Scripts::default()));
    while ctx.logged().len() < 2 {
        tokio::task::yield_now().await;
    }
    stop.cancel("enough");
    work.await.expect("no panic").expect_err("cancelled");
    let mut lines: Vec<String> =
        ctx.logged().iter().map(|line| format!("{} {}", line.stream, line.text)).collect();
    lines.truncate(2);
    lines.sort_unstable();
    assert_eq!(lines, ["stderr err", "stdout out"]);
}

#[tokio::test]
async fn failures_have_codes() {
    let failure = outcome(json!({ "run": "echo why >&2; exit 3" })).await.expect_err("exit 3");
    assert_eq!(
        (failure.code.as_str(), failure.message.as_str(), failure.retryable),
        ("EXIT_3", "exit code 3: why", true)
    );
    let failure = outcome(json!({ "run": "kill -9 $$" })).await.expect_err("a signal");
    assert_eq!((failure.code.as_str(), failure.message.as_str()), ("EXIT_137", "exit code 137"));
    let failure = outcome(json!({ "run": "echo nothing > $ORC_OUTPUT" })).await.expect_err("no key");
    assert_eq!((failure.code.as_str(), failure.retryable), ("INVALID_OUTPUT", false));
}

#[tokio::test]
async fn a_spawn_failure_names_its_cause() {
    let check = async |payload: Value, message: &str| {
        let failure = outcome(payload).await.expect_err("not started");
        assert_eq!((failure.code.as_str(), failure.retryable), ("SPAWN_FAILED", false));
        assert!(failure.message.contains(message), "{failure}");
    };
    check(json!({ "run": "true", "workdir": "/nonexistent" }), "no folder /nonexistent").await;
    let here = std::env::current_dir().expect("a folder").join("src/no");
    check(json!({ "run": "true", "workdir": "src/no" }), &format!("no folder {} ", here.display())).await;
    check(
        json!({ "run": "x", "shell": "no-such-shell -x" }),
        "no-such-shell could not be started: there is no such program",
    )
    .await;
    let large = json!({ "run": "true", "env": { "SMALL": "x", "REPORT": "x".repeat(140_000) } });
    check(large, "the variable REPORT has 140000 bytes, and a program takes 128 KiB").await;
}

#[tokio::test]
async fn a_script_reads_large_inputs_from_a_file() {
    let report = "x".repeat(140_000);
    let payload = json!({ "run": "cat $ORC_INPUT > $ORC_OUTPUT", "action": "run", "report": report, "n": 9_007_199_254_740_993_u64 });
    let output = outcome(payload).await.expect("a result");
    assert_eq!((&output["report"], &output["n"]), (&json!(report), &json!(9_007_199_254_740_993_u64)));
    assert_eq!(output.get("action").or(output.get("script")), None);
    let output = outcome(json!({ "run": "cat $ORC_INPUT" })).await.expect("a result");
    assert_eq!(output["stdout"], "{}");
}

#[tokio::test]
async fn a_script_runs_in_the_shell_that_the_step_names() {
    let print = |shell: &str, script: &str| json!({ "run": script, "shell": shell, "errexit": true });
    let output = outcome(print("/usr/bin/env python3 -u", "print(1 + 1)")).await.expect("a result");
    assert_eq!(output["stdout"], "2\n");
    let failure = outcome(print("/bin/bash", "false | true; echo went on")).await.expect_err("pipefail");
    assert_eq!(failure.code, "EXIT_1");
    let output = outcome(print("bash {0}", "false; echo went on"))
        .await
        .expect("the script runs with the given shell");
    assert_eq!(output["stdout"], "went on\n");
}

#[tokio::test]
async fn a_payload_without_errexit_continues_after_a_failure() {
    for shell in [json!(null), json!("sh"), json!("bash")] {
        let output = outcome(json!({ "run": "false; echo went on", "shell": shell }))
            .await
            .expect("the script continues");
        assert_eq!(output["stdout"], "went on\n");
    }
}

#[tokio::test]
async fn a_failed_script_still_reports_its_outputs() {
    let (ctx, _stop) = context();
    let script = "echo renting; echo oops >&2; echo server=s1 >> $ORC_OUTPUT; exit 3";
    outcome_of(ctx.clone(), json!({ "run": script })).await.expect_err("exit 3");
    let left = |ctx: &TaskCtx| {
        let left = ctx.left().expect("a failed script keeps its output");
        serde_json::from_str::<Value>(left.get()).expect("JSON")
    };
    let expected = json!({ "server": "s1", "exitCode": 3, "stdout": "renting\n", "stderr": "oops\n" });
    assert_eq!(left(&ctx), expected);

    let (ctx, _stop) = context();
    outcome_of(ctx.clone(), json!({ "run": "echo half a line >> $ORC_OUTPUT; exit 1" }))
        .await
        .expect_err("exit 1");
    assert_eq!(left(&ctx), json!({ "exitCode": 1, "stdout": "", "stderr": "" }));

    let (ctx, _stop) = context();
    let payload = json!({ "run": "echo server=s1 >> $ORC_OUTPUT; sleep 600", "timeout": 300 });
    let failure = outcome_of(ctx.clone(), payload).await.expect_err("too long");
    assert_eq!((failure.code.as_str(), &left(&ctx)["server"]), ("TASK_TIMEOUT", &json!("s1")));
}

#[tokio::test]
async fn a_masked_value_is_in_no_log_error_stream_or_summary() {
    let (ctx, _stop) = of_new_run();
    let script = "echo ::add-mask::t0ken; echo got t0ken; echo '# t0ken' >>$ORC_SUMMARY; exit 1";
    let failure = outcome_of(ctx.clone(), json!({ "run": script })).await.unwrap_err();
    assert_eq!(failure.message, "exit code 1: got ***");
    let left: Value = serde_json::from_str(ctx.left().unwrap().get()).unwrap();
    assert_eq!(left, json!({ "exitCode": 1, "stdout": "got ***\n", "stderr": "", "summary": "# ***\n" }));
    assert_eq!(ctx.logged()[0].text, "got ***");

    let script = "echo ::add-mask::t0ken >&2; echo t0ken >$ORC_OUTPUT";
    let failure = outcome_of(of_new_run().0, json!({ "run": script })).await.unwrap_err();
    assert_eq!(failure.message, "$ORC_OUTPUT has a line without `=`: ***");
}

#[tokio::test]
async fn a_masked_value_may_have_any_characters_and_follow_an_unfinished_line() {
    let script = r#"printf %s "$BEFORE"; echo "::add-mask::$V"; printf 'got %s\n' "$V"; echo "$V""#;
    for shell in ["sh -u", "bash", "bash -O xpg_echo"] {
        for value in ["t0ken-a\nt0ken-b", r"t0ken-first\nt0ken-second", "t0ken a", "$t0ken'"] {
            for before in ["", "Login..."] {
                let (ctx, _stop) = of_new_run();
                let task = json!({ "run": script, "shell": shell, "env": { "V": value, "BEFORE": before } });
                outcome_of(ctx.clone(), task).await.unwrap();
                let log = String::from_iter(ctx.logged().iter().map(|line| line.text.as_str()));
                assert!(log.contains("got ***") && !log.contains("t0ken"), "{shell}: {log}");
            }
        }
    }
}

#[tokio::test]
async fn a_value_on_the_other_stream_never_overtakes_its_mask() {
    let (ctx, _stop) = of_new_run();
    let script = "for i in $(seq 20); do echo ::add-mask::a$i-value; echo a$i-value >&2; \
                      echo ::add-mask::b$i-value >&2; echo b$i-value; done";
    outcome_of(ctx.clone(), json!({ "run": script })).await.unwrap();
    let printed = ctx.logged().into_iter().filter(|line| line.stream != wire::LogStream::System);
    assert_eq!(printed.map(|line| line.text).collect::<Vec<_>>(), ["***"; 40]);
}

#[tokio::test]
async fn a_short_value_is_hidden_as_a_word_and_fails_nothing() {
    let (ctx, _stop) = of_new_run();
    let script = "for v in ab true xy; do echo ::add-mask::$v; done; echo ab label true; \
                      echo pin=ab >$ORC_OUTPUT; echo ok=true >>$ORC_OUTPUT";
    let output = outcome_of(ctx.clone(), json!({ "run": script })).await.unwrap();
    assert_eq!(ctx.logged()[0].text, "*** label ***");
    assert_eq!((&output["pin"], &output[masks::OUTPUT]), (&json!("ab"), &json!([r#"{"ok":true}"#, "ab"])));
}

#[tokio::test]
async fn a_value_that_cannot_be_hidden_fails_the_script_and_is_shown_nowhere() {
    let (ctx, _stop) = of_new_run();
    masks::tests::fill(&ctx);
    let script = "echo ::add-mask::q7z; echo got q7z; echo got q7z >&2; echo pin=q7z >$ORC_OUTPUT";
    let error = outcome_of(ctx.clone(), json!({ "run": script })).await.unwrap_err();
    assert_eq!(error.code, masks::REFUSED);
    assert!(!error.message.contains("q7z") && ctx.left().is_none(), "{}", error.message);
    assert!(ctx.logged().iter().all(|line| !line.text.contains("q7z")));
    assert!(Masks::in_memory(&ctx).refusal().is_none(), "a later step would fail too");
}

#[tokio::test]
async fn a_mask_changes_no_written_output() {
    let (ctx, _stop) = of_new_run();
    let script = "echo ::add-mask::rejected; echo verdict=rejected >$ORC_OUTPUT";
    assert_eq!(outcome_of(ctx, json!({ "run": script })).await.unwrap()["verdict"], "rejected");
}

#[tokio::test]
async fn an_output_lists_only_the_masked_values_that_the_step_passes_on() {
    let script = r#"for v in 'in"output' in-vars private; do echo "::add-mask::$v"; done
                        echo 'a=Bearer in"output' >$ORC_OUTPUT; echo b=in-vars >$ORC_VARS"#;
    let output = outcome_of(of_new_run().0, json!({ "run": script })).await.unwrap();
    assert_eq!(output[masks::OUTPUT], json!(["in\"output", "in-vars"]));
}

#[tokio::test]
async fn an_output_without_room_for_its_masks_fails_and_is_dropped() {
    let (ctx, _stop) = of_new_run();
    let script = format!(
        "V=$(printf t0ken%01000d 1); echo ::add-mask::$V; echo k=$V >$ORC_OUTPUT; \
             printf pad=x%0{}d 1 >>$ORC_OUTPUT",
        RESULT_BYTES_MAX - 1600
    );
    let error = outcome_of(ctx.clone(), json!({ "run": script })).await.unwrap_err();
    assert_eq!(error.code, "RESULT_TOO_LARGE");
    assert!(!ctx.left().unwrap().get().contains("t0ken"));
}

#[test]
fn the_log_shows_a_script_as_its_author_wrote_it() {
    let key = [("KEY".to_owned(), "sk-0123456789".to_owned())];
    let redaction = Redaction::with_credentials(&context().0, &key);
    let shown = |payload: Value| serde_json::from_value::<Run>(payload).unwrap().shown(&redaction);
    let of_bash =
        shown(json!({ "script": "set -eo pipefail; set -x; a\r\nb sk-0123456789\n", "shell": "bash" }));
    assert_eq!(of_bash, ["::group::Script", "set -x; a", "b ***", "::endgroup::"]);
    assert_eq!(shown(json!({ "script": "set -x; a", "shell": "sh -c x" }))[1], "set -x; a");
    let long = shown(json!({ "script": "a\n".repeat(300) }));
    assert_eq!(long[SHOWN_LINES_MAX + 1..], ["(200 of 300 lines are shown)", "::endgroup::"]);
}

#[tokio::test]
async fn the_environment_is_scrubbed() {
    assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some());
    let output = outcome(json!({ "run": "env", "env": { "MINE": "1" } })).await.expect("a result");
    let text = output["stdout"].as_str().expect("text");
    let mut names: Vec<&str> = text.lines().filter_map(|line| Some(line.split_once('=')?.0)).collect();
    names.retain(|name| !["LANG", "TZ", "TMPDIR", "HOME", "PWD", "SHLVL", "OLDPWD", "_"].contains(name));
    names.sort_unstable();
    assert_eq!(
        names,
        [
            "MINE",
            "ORC_ATTEMPT",
            "ORC_ATTEMPT_TOKEN",
            "ORC_INPUT",
            "ORC_OUTPUT",
            "ORC_RUN_ID",
            "ORC_SUMMARY",
            "ORC_TASK_ID",
            "ORC_TASK_TOKEN",
            "ORC_VARS",
            "PATH"
        ]
    );
    assert!(
        text.contains("ORC_ATTEMPT_TOKEN=17\n")
            && text.contains("ORC_ATTEMPT=2\n")
            && text.contains("ORC_RUN_ID=run_1\n")
    );
}

#[tokio::test]
async fn the_end_of_a_long_output_is_kept() {
    let output =
        outcome(json!({ "run": "head -c 300000 /dev/zero | tr '\\0' x; echo end" })).await.expect("a result");
    let text = output["stdout"].as_str().expect("text");
    assert!(text.len() == TAIL_BYTES && text.ends_with("xend\n"));
    assert_eq!(output["truncated"], json!(true));
    let output = outcome(json!({ "run": "head -c 60000 /dev/zero" })).await.expect("a result");
    assert_eq!(
        (output["stdout"].as_str().map(str::len), &output["truncated"]),
        (Some(SHORT_TAIL_BYTES), &json!(true))
    );
}

/// Builds a script that starts two child processes. Both ignore SIGTERM. One child stays in the process
/// group, and the other starts a new session. After both have written their process ids to `pids`, the
/// script executes `end`.
fn script_with_children(pids: &Path, end: &str) -> Value {
    let (file, stubborn) = (pids.display(), "trap '' TERM; echo $$ >> $0; while true; do sleep 0.1; done");
    let script = format!(
        "sh -c \"$STUBBORN\" {file} & setsid sh -c \"$STUBBORN\" {file} & \
             while [ \"$(wc -l < {file})\" -lt 2 ]; do sleep 0.01; done; {end}"
    );
    json!({ "run": script, "env": { "STUBBORN": stubborn } })
}

async fn both_started(pids: &Path) {
    while read_to_string(pids).await.expect("a file").lines().count() < 2 {
        tokio::task::yield_now().await;
    }
}

async fn survivors(pids: &Path) -> Vec<String> {
    let pids = read_to_string(pids).await.expect("the script wrote them");
    assert_eq!(pids.lines().count(), 2);
    let is_alive =
        |pid: &&str| fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    pids.lines().filter(is_alive).map(str::to_owned).collect()
}

#[tokio::test]
async fn no_descendant_outlives_the_attempt() {
    let folder = tempfile::tempdir().expect("a folder");
    let pids = |name: &str| {
        let path = folder.path().join(name);
        fs::write(&path, "").expect("a file");
        path
    };
    let left_behind = pids("left");
    outcome(script_with_children(&left_behind, "exit 0")).await.expect("a result");
    assert_eq!(survivors(&left_behind).await, [""; 0]);

    let cancelled = pids("cancelled");
    let (ctx, stop) = context();
    let work = tokio::spawn(outcome_of(ctx, script_with_children(&cancelled, "wait")));
    both_started(&cancelled).await;
    stop.cancel("enough");
    let failure = work.await.expect("no panic").expect_err("cancelled");
    assert_eq!(failure.code, "CANCELLED");
    assert_eq!(survivors(&cancelled).await, [""; 0]);

    let dropped = pids("dropped");
    let work = tokio::spawn(outcome(script_with_children(&dropped, "wait")));
    both_started(&dropped).await;
    work.abort();
    assert!(work.await.expect_err("aborted").is_cancelled());
    let begun = Instant::now();
    while !survivors(&dropped).await.is_empty() {
        assert!(begun.elapsed() < Duration::from_secs(10), "the child processes are still running");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_cancelled_script_may_clean_up() {
    let folder = tempfile::tempdir().expect("a folder");
    let (ready, cleaned) = (folder.path().join("ready"), folder.path().join("cleaned"));
    let script = format!(
        "trap 'echo yes > {}; exit 1' TERM; echo > {}; while true; do sleep 0.05; done",
        cleaned.display(),
        ready.display()
    );
    let (ctx, stop) = context();
    let work = tokio::spawn(outcome_of(ctx, json!({ "run": script })));
    while !ready.exists() {
        tokio::task::yield_now().await;
    }
    stop.cancel("enough");
    let failure = work.await.expect("no panic").expect_err("cancelled");
    assert_eq!(failure.code, "CANCELLED");
    assert_eq!(fs::read_to_string(cleaned).expect("cleaned up"), "yes\n");
}

#[tokio::test]
async fn a_named_pipe_as_output_does_not_block_the_worker() {
    let failure = outcome(json!({ "run": "rm $ORC_OUTPUT; mkfifo $ORC_OUTPUT" })).await;
    assert_eq!(failure.expect_err("a pipe").message, "$ORC_OUTPUT is no longer a file");
}

#[tokio::test]
async fn only_a_killed_script_has_its_unfinished_line_marked() {
    for (script, code, line) in [
        ("printf half >&2; kill -9 $$", 137, "half…"),
        ("echo whole >&2; kill -9 $$", 137, "whole"),
        ("printf whole >&2; exit 1", 1, "whole"),
    ] {
        let (ctx, _stop) = context();
        let failure = outcome_of(ctx.clone(), json!({ "run": script })).await.expect_err("a failure");
        assert_eq!(failure.message, format!("exit code {code}: {line}"));
        assert_eq!(ctx.logged()[0].text, line);
    }
}

/// Cancels a script after it has logged a number of lines, and returns the output that it leaves.
async fn cancelled(payload: Value, lines: usize) -> Value {
    let ((ctx, stop), grace) = (context(), Duration::from_secs(60));
    let ctx = ctx.with_grace(Some(wire::setup::Grace::new(grace, grace)));
    let work = tokio::spawn(outcome_of(ctx.clone(), payload));
    while ctx.logged().len() < lines && !work.is_finished() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    stop.cancel("enough");
    assert_eq!(work.await.unwrap().unwrap_err().code, "CANCELLED");
    serde_json::from_str(ctx.left().unwrap().get()).unwrap()
}

#[tokio::test]
async fn each_process_gets_one_sigterm_and_the_grace_of_its_step() {
    let script = r"
import os, signal, time
os.fork(); os.fork()
if os.fork() == 0: os.setsid()
r, w = os.pipe(); os.set_blocking(w, False); signal.set_wakeup_fd(w)
signal.signal(signal.SIGTERM, lambda *_: 0)
os.write(2, b'up\n'); os.read(r, 1); time.sleep(2.2); os.write(w, b'x')
os.write(1, b'%d' % len(os.read(r, 9)))";
    assert_eq!(cancelled(json!({ "run": script, "shell": "python3" }), 8).await["stdout"], "11111111");
}

#[tokio::test]
async fn a_stopped_script_leaves_its_complete_values_and_no_exit_code() {
    let script = r"exec 2>/dev/null; trap 'echo dump; exit 0' TERM; printf 'vm=17\nnotes<<END\nha' >$ORC_OUTPUT
            echo up; while :; do sleep 0.05; done";
    let expected = json!({ "vm": 17, "exitCode": null, "stdout": "up\ndump\n", "stderr": "" });
    assert_eq!(cancelled(json!({ "run": script }), 1).await, expected);
}

#[tokio::test]
async fn the_error_quotes_stdout_if_stderr_is_empty() {
    let failure = outcome(json!({ "run": "echo FAILED test_x; exit 1" })).await.unwrap_err();
    assert_eq!(failure.message, "exit code 1: FAILED test_x");
}
