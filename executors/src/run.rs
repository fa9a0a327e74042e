//! The `run` action executes a script in a separate folder. The script inherits only a few of the worker's
//! environment variables. It writes the task's output to the file `$ORC_OUTPUT`. Standard output and standard
//! error are logged.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use orc_api::abilities::{self, Ability};
use orc_client::wire::{self, Millis, Raw, codes};
use orc_client::{TaskCtx, TaskError, TaskHandler};
use orc_internal::redaction::End;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::checkpoint::effects::before_script;
use crate::exports::Exports;
use crate::faults::before_start;
use crate::masks::{self, Masks};
use crate::place::Place;
use crate::process::{Finished, Folder, OutputLog, Program, Stopped, TAIL_BYTES};
use crate::redaction::Redaction;
use crate::setup::{ExpectedReports, Prepared, unless_cancelled};
use crate::shell::Shell;
use crate::{RESULT_BYTES_MAX, Workdir, cut, output, summary, too_large};

/// The path at which a container or a sandbox sees its workspace.
pub(crate) const MOUNT: &str = "/workspace";

/// How many bytes of stdout and of stderr are kept if the task's result would otherwise be too large.
const SHORT_TAIL_BYTES: usize = 4 * 1024;
/// How much of a script its log shows.
const SHOWN_LINES_MAX: usize = 200;
const SHOWN_LINE_BYTES_MAX: usize = 500;

/// The handler of the `run` action.
#[derive(Clone, Default)]
pub(crate) struct Scripts {
    pub(crate) workdir: Workdir,
}

impl TaskHandler for Scripts {
    fn run(&self, ctx: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        let scripts = self.clone();
        async move {
            let task = serde_json::from_str(payload.get()).map_err(|error| {
                let message = format!("the payload does not match the type of the handler: {error}");
                TaskError::permanent(codes::INVALID_PAYLOAD, message)
            })?;
            let output = run(ctx.clone(), task, scripts).await.inspect_err(|error| {
                if is_stop(error) && ctx.left().is_none() {
                    leave(&ctx, None, true, &Map::new());
                }
            })?;
            Ok(wire::raw(&output).expect("JSON values serialize"))
        }
        .boxed()
    }

    fn worker_labels(&self) -> Vec<(String, String)> {
        [
            abilities::SETUP,
            abilities::SCRIPT,
            abilities::REPORTS,
            abilities::STRICT_REPORTS,
            abilities::CACHE,
            abilities::CHECKOUT,
            abilities::MERGE,
            abilities::REVIEW,
            abilities::SERVICES,
        ]
        .map(Ability::pair)
        .into()
    }
}

#[derive(Debug, Deserialize)]
struct Run {
    #[serde(alias = "run")]
    script: String,
    /// The program that executes the script, with its arguments.
    #[serde(default)]
    shell: Option<String>,
    /// Makes the shell stop at the first failing command, unless `shell` has its own arguments. The server
    /// sets this flag for workflow scripts if the shell supports it. Workflows stored by older releases lack
    /// the flag, so their scripts continue after a failure.
    #[serde(default)]
    errexit: bool,
    /// The script's working directory. Defaults to a temporary folder.
    #[serde(default)]
    workdir: Option<PathBuf>,
    #[serde(default, deserialize_with = "crate::texts")]
    env: BTreeMap<String, String>,
    #[serde(default)]
    args: Vec<Value>,
    #[serde(default)]
    timeout: Option<Millis>,
    /// The remaining fields of the payload, which are passed to the script as its input.
    #[serde(flatten)]
    input: Map<String, Value>,
}

impl Run {
    /// The lines that show the script in its log.
    fn shown(&self, redaction: &Redaction) -> Vec<String> {
        // The compiler puts one `set` command before each script for these shells.
        let has_prefix = !self.errexit && matches!(self.shell.as_deref(), None | Some("sh" | "bash"));
        let parts =
            self.script.split_once("; ").filter(|(first, _)| has_prefix && first.starts_with("set -"));
        let script = redaction.line(parts.map_or(self.script.as_str(), |(_, own)| own), End::Complete);
        let mut lines = vec!["::group::Script".to_owned()];
        lines.extend(script.lines().take(SHOWN_LINES_MAX).map(|line| cut::head(line, SHOWN_LINE_BYTES_MAX)));
        let count = script.lines().count();
        lines.extend(
            (count > SHOWN_LINES_MAX).then(|| format!("({SHOWN_LINES_MAX} of {count} lines are shown)")),
        );
        lines.push("::endgroup::".to_owned());
        lines
    }
}

/// The files for a script.
struct Files {
    script: PathBuf,
    /// The path in `$ORC_INPUT`.
    input: PathBuf,
    /// The path in `$ORC_OUTPUT`.
    output: PathBuf,
    /// The path in `$ORC_VARS`.
    vars: PathBuf,
    /// The path in `$ORC_SUMMARY`.
    summary: PathBuf,
    /// The default working directory.
    work: PathBuf,
}

impl Files {
    fn write(folder: &Path, run: &Run, shell: &Shell) -> Result<Self, TaskError> {
        let [input, output, vars, summary, work] =
            ["input", "output", "vars", "summary", "work"].map(|name| folder.join(name));
        let files = Self { script: folder.join(shell.file_name()), input, output, vars, summary, work };
        let given = serde_json::to_vec(&run.input).expect("JSON values serialize");
        fs::write(&files.script, shell.source(&run.script).as_bytes())
            .and_then(|()| fs::write(&files.input, given))
            .and_then(|()| fs::write(&files.output, ""))
            .and_then(|()| fs::write(&files.vars, ""))
            .and_then(|()| fs::write(&files.summary, ""))
            .and_then(|()| fs::create_dir_all(&files.work))
            .map_err(|error| {
                TaskError::new("NO_FOLDER", format!("the script's folder cannot be written: {error}"))
            })?;
        Ok(files)
    }

    /// Adds the variables that name these files.
    fn added_to(&self, env: BTreeMap<String, String>) -> Vec<(OsString, OsString)> {
        let mut env: Vec<(OsString, OsString)> =
            env.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        env.push(("ORC_INPUT".into(), self.input.clone().into()));
        env.push(("ORC_OUTPUT".into(), self.output.clone().into()));
        env.push(("ORC_VARS".into(), self.vars.clone().into()));
        env.push(("ORC_SUMMARY".into(), self.summary.clone().into()));
        env
    }
}

async fn run(ctx: TaskCtx, mut run: Run, scripts: Scripts) -> Result<Value, TaskError> {
    let mut setup = scripts.workdir.setup_of(&ctx)?;
    let _services = scripts.workdir.services.hold(&ctx).await;
    run.input.remove("action");
    let shell = Shell::new(run.shell.as_deref().unwrap_or("sh"), run.errexit)?;
    let folder = Folder::new().map_err(before_start)?;
    let files = Files::write(folder.path(), &run, &shell).map_err(before_start)?;
    let dir = scripts.workdir.enter(&ctx, run.workdir.take(), &files.work).await?;
    crate::reserve::add_folders(folder.path(), &dir);
    let (exports, mut path_front) = (Exports::of(&ctx, &dir, &setup), String::new());
    if let Some(exports) = &exports {
        path_front = exports.apply(&ctx, &mut run.env)?;
        Exports::offer(folder.path(), &mut run.env);
    }
    let _tools = Box::pin(crate::toolchains::install(&ctx, &scripts.workdir, &mut setup, &dir))
        .await
        .map_err(before_start)?;
    crate::toolchains::add_variables(&setup.toolchains, &mut run.env);
    let credentials = if setup.confined { Vec::new() } else { scripts.workdir.pass_env(&mut run.env) };
    let masks = Masks::of(&ctx, &dir);
    let redaction = Redaction::with_credentials(&ctx, &credentials).with_masks(Some(masks.clone()));
    show_script(&ctx, &run, &redaction);
    let _temp = crate::job::add_variables(&ctx, &scripts.workdir, &setup, &dir, &mut run.env)
        .map_err(before_start)?;
    let home = setup.home(&dir, folder.path(), &mut run.env);
    let prepared = setup.prepare(&ctx, &dir, home).await.map_err(before_start)?;
    let baseline =
        unless_cancelled(&ctx, before_script(&ctx, dir.workspace.as_ref(), folder.path())).await??;
    let reports = prepared.expect_reports(&redaction).await;
    let program = Program {
        argv: shell.argv(&files.script, run.args.into_iter().map(crate::text)),
        dir: Some(dir.path.clone()),
        scrubbed: true,
        env: files.added_to(run.env),
        credentials,
        masks: Some(masks.clone()),
        timeout: run.timeout.map(Duration::from),
        output_bytes: TAIL_BYTES,
        output_log: OutputLog::Lines,
        merges_streams: setup.merge_streams,
        ..Program::default()
    };
    let place = Place {
        ctx: &ctx,
        workdir: &scripts.workdir,
        setup: &setup,
        dir: &dir,
        folder: &folder,
        path_front: &path_front,
    };
    let on_stop = |partial: Option<&Finished>| leave_so_far(&ctx, partial, &files, &redaction);
    let ended =
        Box::pin(place.run_reporting_stop(program, None, |_closed| std::future::ready(Ok(())), &on_stop))
            .await;
    // After a refused mask, all that the script has written may have the value.
    masks.check(ended.as_ref().err().map(|stopped| &stopped.error))?;
    if let Some(baseline) = baseline.filter(|_| ended.is_ok()) {
        Box::pin(baseline.store_changes(&ctx, folder.path())).await;
    }
    let export_error = exports.and_then(|exports| exports.collect(folder.path()).err());
    conclude(&ctx, ended, &files, &prepared, reports, export_error, &redaction).await
}

/// Begins the log with the script, if the step has a checkout. Programs read the logs of other steps as they are.
fn show_script(ctx: &TaskCtx, run: &Run, redaction: &Redaction) {
    // The node puts `:` in place of a script whose effects it only restores.
    if ctx.setup().is_some_and(|setup| setup.step.contains_key("checkout")) && run.script != ":" {
        run.shown(redaction).iter().for_each(|line| ctx.log_to(&wire::LogStream::System, line));
    }
}

/// Keeps the results of a script that is being stopped.
fn leave_so_far(ctx: &TaskCtx, partial: Option<&Finished>, files: &Files, redaction: &Redaction) {
    if redaction.masks().and_then(Masks::refusal).is_some() {
        return;
    }
    let mut output = output::read_so_far(&files.output);
    if let Some(masks) = redaction.masks() {
        masks.mark("", &mut output);
    }
    summary::add(&files.summary, redaction, &mut output).ok();
    leave(ctx, partial, true, &output);
}

/// Reads what the script has written, and stores its files.
async fn conclude(
    ctx: &TaskCtx,
    ended: Result<Finished, Stopped>,
    files: &Files,
    prepared: &Prepared<'_>,
    reports: Option<ExpectedReports>,
    export_error: Option<TaskError>,
    redaction: &Redaction,
) -> Result<Value, TaskError> {
    let (finished, failure) = match ended {
        Ok(finished) => {
            let failure = finished.failure();
            (finished, failure)
        }
        Err(Stopped { error, partial: Some(finished) }) => (finished, Some(error)),
        Err(Stopped { error, partial: None }) => return Err(error),
    };
    let is_stopped = failure.as_ref().is_some_and(is_stop);
    let output = output::read("$ORC_OUTPUT", &files.output);
    // A failed script may have left an incomplete line in `$ORC_OUTPUT`. The script's own failure comes
    // first, because it explains more than the error from parsing that file.
    let mut failure = failure
        .or(export_error)
        .or_else(|| output.as_ref().err().cloned())
        .or_else(|| output::set_vars(ctx, &files.vars).err());
    let mut output = output.unwrap_or_else(|_| output::read_so_far(&files.output));
    check_masks(ctx, redaction, &finished, &mut output, &mut failure);
    if let Err(why) = summary::add(&files.summary, redaction, &mut output) {
        ctx.log_to(&wire::LogStream::System, format!("Warning: {why}"));
    }
    let keep = |output: &Map<String, Value>| {
        // A failed step sets no variables, so its output must not list their masked values.
        let mut output = output.clone();
        if output.remove(masks::OUTPUT).is_some()
            && let Some(masks) = redaction.masks()
        {
            masks.mark("", &mut output);
        }
        leave(ctx, Some(&finished), is_stopped, &output);
    };
    if let Some(reports) = reports {
        keep(&output);
        prepared.add_reports(reports, &mut output, &mut failure).await;
        if result(&finished, &output).is_err() {
            ctx.log_to(
                &wire::LogStream::System,
                "Warning: the output is too large to include the test report",
            );
            output.remove(wire::TestReport::OUTPUT);
        }
    }
    let failure = prepared.finish(&mut output, failure, &keep).await;
    failure.map_or_else(|| result(&finished, &output), Err).inspect_err(|_| keep(&output))
}

/// Hides masks in an error, which may quote a file. Outputs keep them, so that a printed line cannot change a result.
/// An output without room for the list of its masks is dropped, and the step fails.
fn check_masks(
    ctx: &TaskCtx,
    redaction: &Redaction,
    finished: &Finished,
    output: &mut Map<String, Value>,
    failure: &mut Option<TaskError>,
) {
    let Some(masks) = redaction.masks().filter(|masks| !masks.values().is_empty()) else { return };
    if let Some(error) = failure.as_mut() {
        error.message = redaction.line(&error.message, End::Complete).into_owned();
    }
    let vars = ctx.vars().map(|vars| vars.get().to_owned()).unwrap_or_default();
    if masks.mark(&vars, output) && result(finished, output).is_err() {
        output.clear();
        let message = format!(
            "the output and its list of masked values are larger than {RESULT_BYTES_MAX} bytes: write less to \
             $ORC_OUTPUT"
        );
        *failure = failure.take().or(Some(TaskError::permanent("RESULT_TOO_LARGE", message)));
    }
}

fn is_stop(error: &TaskError) -> bool {
    error.code == codes::CANCELLED || error.code == codes::TASK_TIMEOUT
}

/// Sets the output of an unsuccessful attempt. A stopped script has no exit code: its trap may exit with 0.
fn leave(ctx: &TaskCtx, finished: Option<&Finished>, is_stopped: bool, output: &Map<String, Value>) {
    let left = finished
        .and_then(|finished| result(finished, output).or_else(|_| result(finished, &Map::new())).ok());
    let mut left = left.unwrap_or_else(|| json!({ "stdout": "", "stderr": "" }));
    if is_stopped {
        left["exitCode"] = Value::Null;
    }
    ctx.leave(&left);
}

/// Adds the exit code and the tails of stdout and stderr to the script's output. The tails are shortened if
/// the result would be too large.
fn result(finished: &Finished, output: &Map<String, Value>) -> Result<Value, TaskError> {
    for bytes in [TAIL_BYTES, SHORT_TAIL_BYTES] {
        let mut result = output.clone();
        let (stdout, stderr) = (finished.stdout.last(bytes), finished.stderr.last(bytes));
        if finished.stdout.is_longer_than(bytes) || finished.stderr.is_longer_than(bytes) {
            result.insert("truncated".to_owned(), true.into());
        }
        result.insert("exitCode".to_owned(), finished.exit_code().into());
        result.insert("stdout".to_owned(), stdout.into());
        result.insert("stderr".to_owned(), stderr.into());
        let result = Value::Object(result);
        if result.to_string().len() <= RESULT_BYTES_MAX {
            return Ok(result);
        }
    }
    Err(too_large())
}

#[cfg(test)]
mod tests {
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

        let python = "import json, os\njson.dump({'a': [os.environ['ORC_TASK_ID']]}, open(os.environ['ORC_OUTPUT'], 'w'))";
        let output = outcome(json!({ "script": python, "shell": "python3" })).await.expect("a result");
        assert_eq!(output["a"], json!(["task_1"]));
    }

    #[tokio::test]
    async fn output_is_logged_while_the_script_runs() {
        let (ctx, stop) = context();
        let payload =
            serde_json::from_value(json!({ "run": "echo out; echo err >&2; printf half; sleep 600" }));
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
                    let task =
                        json!({ "run": script, "shell": shell, "env": { "V": value, "BEFORE": before } });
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
        assert_eq!(
            (&output["pin"], &output[masks::OUTPUT]),
            (&json!("ab"), &json!([r#"{"ok":true}"#, "ab"]))
        );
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
        let output = outcome(json!({ "run": "head -c 300000 /dev/zero | tr '\\0' x; echo end" }))
            .await
            .expect("a result");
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
        let (file, stubborn) =
            (pids.display(), "trap '' TERM; echo $$ >> $0; while true; do sleep 0.1; done");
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
        let is_alive = |pid: &&str| {
            fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
        };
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
}
