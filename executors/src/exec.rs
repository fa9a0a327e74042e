//! Runs any program as an action. The program reads the payload from standard input and prints its JSON
//! result to standard output. Its standard error is logged.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use orc_client::wire::{LogStream, Raw, codes};
use orc_client::{Client, TaskCtx, TaskError, TaskHandler};
use orc_internal::redaction::Redactor;

use crate::process::{self, Folder, OutputLog, Program};
use crate::redaction::in_outputs;
use crate::{RESULT_BYTES_MAX, Workdir, credentials, output, too_large};

/// The output limit is slightly higher than the result limit, to allow for surrounding white space.
const OUTPUT_BYTES_MAX: usize = RESULT_BYTES_MAX + 1024;
/// A shorter credential stays in results, because a password such as `postgres` also occurs in ordinary data.
const CREDENTIAL_BYTES_MIN: usize = 16;

/// Returns a handler that runs `command` (a program and its arguments) for every attempt. The program reads
/// the payload as JSON from its standard input. It inherits the worker's environment and also gets
/// `ORC_TASK_ID`, `ORC_RUN_ID`, `ORC_ATTEMPT`, `ORC_ATTEMPT_TOKEN` and `ORC_VARS`. The attempt's token
/// replaces the worker's token in `ORC_TOKEN`.
///
/// The result is the standard output, parsed as JSON. If the whole output is not valid JSON, only its last
/// line is parsed. Empty output means `null`. Standard error goes to the attempt's log. A non-zero exit
/// status fails the attempt with `EXIT_<n>`.
///
/// ```no_run
/// # fn example(orc: orc_client::Client) {
/// let train = orc_executors::exec_handler(vec!["python3".into(), "train.py".into()]);
/// let worker = orc_client::Worker::new(orc).handler("train_model", train);
/// # }
/// ```
#[must_use]
pub fn exec_handler(command: Vec<String>) -> Arc<dyn TaskHandler> {
    exec_handler_in(command, Workdir::default())
}

/// Like [`exec_handler`], but the program finds its step's workspace at `$ORC_WORKSPACE`. The program still
/// starts in the worker's current directory, because its command may contain relative paths.
#[must_use]
pub fn exec_handler_in(command: Vec<String>, workdir: Workdir) -> Arc<dyn TaskHandler> {
    crate::faults::guarded(
        &workdir.clone(),
        Exec { argv: command.into_iter().map(OsString::from).collect(), workdir },
    )
}

struct Exec {
    workdir: Workdir,
    argv: Vec<OsString>,
}

impl TaskHandler for Exec {
    fn run(&self, ctx: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        exec(self.argv.clone(), self.workdir.clone(), ctx, payload).boxed()
    }
}

async fn exec(argv: Vec<OsString>, workdir: Workdir, ctx: TaskCtx, payload: Raw) -> Result<Raw, TaskError> {
    if argv.is_empty() {
        return Err(TaskError::permanent("SPAWN_FAILED", "the command is empty"));
    }
    let folder = Folder::new()?;
    let (vars, workspace) = (folder.path().join("vars"), workdir.await_workspace(&ctx).await?);
    let mut env = vec![("ORC_VARS".into(), vars.clone().into())];
    env.extend(workspace.iter().map(|workspace| ("ORC_WORKSPACE".into(), workspace.path().into())));
    let mut program = Program {
        argv,
        dir: None,
        scrubbed: false,
        env,
        input: payload.get().as_bytes().to_vec(),
        timeout: None,
        output_bytes: OUTPUT_BYTES_MAX,
        output_log: OutputLog::Nothing,
        ..Program::default()
    };
    program.add_access(&ctx, &folder)?;
    let finished = process::run(program, &ctx, &folder).await?;
    crate::checkpoint::after_step(&ctx, workspace.as_ref()).await;
    if let Some(failure) = finished.failure() {
        return Err(failure);
    }
    let credentials = inherited_credentials(&ctx);
    set_vars(&ctx, &vars, &credentials)?;
    let text = finished.stdout.untrimmed(OUTPUT_BYTES_MAX);
    let is_cut = finished.stdout.is_longer_than(OUTPUT_BYTES_MAX);
    let output = if is_cut { read_cut_output(&text) } else { read_output(&text) }?;
    let output = hide(&ctx, output, "the result", &credentials);
    if output.get().len() > RESULT_BYTES_MAX { Err(too_large()) } else { Ok(output) }
}

/// Finds the worker's credentials in a result. The node finds the task's secrets.
fn inherited_credentials(ctx: &TaskCtx) -> Redactor {
    let mut inherited = credentials::among(std::env::vars_os());
    inherited.retain(|(name, value)| match name.starts_with(credentials::NODE_SECRET) {
        true => !ctx.client().is_some_and(Client::has_token),
        false => value.len() >= CREDENTIAL_BYTES_MIN,
    });
    Redactor::new(inherited.iter().map(|(name, value)| (name.as_str(), value.as_str())))
}

fn set_vars(ctx: &TaskCtx, path: &Path, credentials: &Redactor) -> Result<(), TaskError> {
    if !path.exists() {
        return Ok(());
    }
    let vars = output::read("$ORC_VARS", path).map_err(|error| {
        match credentials.redact(&error.message, &|_, _| true) {
            Some(redacted) => TaskError { message: redacted.text, ..error },
            None => error,
        }
    })?;
    let vars = hide(ctx, orc_api::raw(&vars).expect("JSON values serialize"), "$ORC_VARS", credentials);
    let vars: BTreeMap<String, Raw> = serde_json::from_str(vars.get()).expect("redaction keeps an object");
    vars.into_iter().try_for_each(|(name, value)| ctx.set_var(name, &value))
}

fn hide(ctx: &TaskCtx, json: Raw, place: &str, credentials: &Redactor) -> Raw {
    let Some(redacted) = credentials.redact_json(json.get(), &in_outputs) else { return json };
    ctx.log_to(&LogStream::System, redacted.notice(place));
    serde_json::from_str(&redacted.text).expect("redaction keeps JSON valid")
}

/// Parses output whose beginning was cut off. The result is taken from the last line, which must be complete.
fn read_cut_output(text: &str) -> Result<Raw, TaskError> {
    let (_, last_line) = text.trim_end().rsplit_once('\n').ok_or_else(too_large)?;
    let ends_document = last_line.ends_with([']', '}']);
    read_output(last_line).map_err(|error| if ends_document { too_large() } else { error })
}

fn read_output(text: &str) -> Result<Raw, TaskError> {
    let text = text.trim();
    let last_line = text.lines().next_back().unwrap_or("null");
    let whole = serde_json::from_str(if text.is_empty() { "null" } else { text });
    whole.or_else(|_| serde_json::from_str(last_line)).map_err(|error| {
        TaskError::permanent(
            codes::INVALID_OUTPUT,
            format!("the last line of the output is not JSON: {error}"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::context;

    async fn outcome(command: &[&str]) -> Result<String, String> {
        let payload = serde_json::from_str("{\"n\": 1}").expect("JSON");
        let handler = exec_handler(command.iter().map(ToString::to_string).collect());
        let result = handler.run(context().0, payload).await;
        result.map(|output| output.get().to_owned()).map_err(|error| error.code)
    }

    #[tokio::test]
    async fn only_stderr_is_logged() {
        let (ctx, _stop) = context();
        let handler = exec_handler(["sh", "-c", "echo working >&2; echo 1"].map(str::to_owned).to_vec());
        handler.run(ctx.clone(), orc_client::wire::raw_null()).await.expect("a result");
        let texts: Vec<String> = ctx.logged().into_iter().map(|line| line.text).collect();
        assert_eq!(texts, ["working"]);
    }

    #[tokio::test]
    async fn a_program_reads_its_payload_and_writes_its_result() {
        assert_eq!(outcome(&["cat"]).await.as_deref(), Ok("{\"n\": 1}"));
        assert_eq!(outcome(&["sh", "-c", "echo log; echo; echo '[2]'"]).await.as_deref(), Ok("[2]"));
        assert_eq!(outcome(&["true"]).await.as_deref(), Ok("null"));
        assert_eq!(outcome(&["echo", "no", "JSON"]).await, Err("INVALID_OUTPUT".to_owned()));
        assert_eq!(outcome(&["false"]).await, Err("EXIT_1".to_owned()));
        assert_eq!(outcome(&["/no/such/program"]).await, Err("SPAWN_FAILED".to_owned()));
        assert_eq!(outcome(&[]).await, Err("SPAWN_FAILED".to_owned()));
    }

    #[tokio::test]
    async fn a_result_that_is_too_large_is_reported_as_such() {
        for (script, expected) in [
            ("echo [$(seq -s, 99999)]", Err("RESULT_TOO_LARGE")),
            ("echo [; seq -f %g, 99999; echo 0; echo ]", Err("RESULT_TOO_LARGE")),
            (r#"printf '"%0262143d"\n' 0"#, Err("RESULT_TOO_LARGE")),
            (r#"seq 9999; printf '"%0262142d"\n' 0"#, Ok(RESULT_BYTES_MAX)),
            ("seq 99999; echo {}", Ok(2)),
            ("seq 99999; echo done", Err("INVALID_OUTPUT")),
        ] {
            let bytes = outcome(&["sh", "-c", script]).await.map(|output| output.len());
            assert_eq!(bytes, expected.map_err(str::to_owned), "{script}");
        }
    }
}
