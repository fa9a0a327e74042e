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

pub(crate) const ABILITIES: [Ability; 10] = [
    abilities::SETUP,
    abilities::SCRIPT,
    abilities::REPORTS,
    abilities::STRICT_REPORTS,
    abilities::MASKS,
    abilities::CACHE,
    abilities::CHECKOUT,
    abilities::MERGE,
    abilities::REVIEW,
    abilities::SERVICES,
];
/// The files in an attempt's folder to which its script writes, besides those of exports.
pub(crate) const RESULT_FILES: [&str; 3] = ["output", "vars", "summary"];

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
        ABILITIES.map(Ability::pair).into()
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
        let [input, work] = ["input", "work"].map(|name| folder.join(name));
        let [output, vars, summary] = RESULT_FILES.map(|name| folder.join(name));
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
    let credentials = scripts.workdir.pass_script_env(&setup, &mut run.env);
    let masks = Masks::of(&ctx, &dir);
    let redaction = Redaction::with_credentials(&ctx, &credentials).with_masks(Some(masks.clone()));
    show_script(&ctx, &run, &redaction);
    let _temp =
        crate::job::add_variables(&scripts.workdir, &setup, &dir, &mut run.env).map_err(before_start)?;
    setup.pin_image(&ctx, &scripts.workdir, &folder).await?;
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
    let has_reports = reports.is_some();
    if let Some(reports) = reports {
        keep(&output);
        prepared.add_reports(reports, &mut output, &mut failure).await;
    }
    if let Some(error) = failure.as_mut().filter(|_| !is_stopped) {
        add_printed_failures(&finished, redaction, &mut output, error);
    }
    if output.contains_key(wire::TestReport::OUTPUT)
        && (has_reports || failure.is_some())
        && result(&finished, &output).is_err()
    {
        ctx.log_to(&wire::LogStream::System, "Warning: the output is too large to include the test report");
        output.remove(wire::TestReport::OUTPUT);
    }
    let failure = prepared.finish(&mut output, failure, &keep).await;
    failure.map_or_else(|| result(&finished, &output), Err).inspect_err(|_| keep(&output))
}

/// Names the failed tests in a script's output, unless it has a report.
fn add_printed_failures(
    finished: &Finished,
    redaction: &Redaction,
    output: &mut Map<String, Value>,
    error: &mut TaskError,
) {
    let has_report = output.get(wire::TestReport::OUTPUT).is_some_and(|report| !report.is_null());
    let Some(mut report) = finished.printed_failures().filter(|_| !has_report) else { return };
    // A mask may be younger than the line.
    for text in report.failures.iter_mut().flat_map(|test| [&mut test.name, &mut test.message]) {
        *text = redaction.line(text, End::Complete).into_owned();
    }
    error.message = format!("test {} failed; {}", report.headline().unwrap_or_default(), error.message);
    output.insert(wire::TestReport::OUTPUT.to_owned(), serde_json::json!(report));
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
mod tests;
