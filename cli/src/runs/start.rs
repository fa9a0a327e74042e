//! `orc run`: starts a run from a workflow file or a stored workflow, and optionally watches the run until it
//! ends. A file is validated before it is sent.

use std::path::Path;

use clap::Args;
use orc_client::{
    Client, RunHandle, RunStatus, Start, Workflow,
    wire::{LinkedRun, Priority, RunStarted, RunView, codes, trace::TraceContext},
};
use orc_domain::{ClusterConfig, Labels};
use serde_json::{Map, Value, json};

use super::{
    trial::{self, TriggerArgs},
    watch::{WatchOptions, watch_run},
};
use crate::{
    Failure, Global, Out,
    args::{
        ids,
        inputs::{InputArgs, Inputs, Types},
        suggestion, values,
    },
    connect::{client, with_timeout},
    failure::headline,
    interrupted,
    output::{
        note,
        style::{bold, status_style},
    },
    workflow::{
        self,
        stored::{is_file, name_and_version},
    },
};
use orc_workflow::definition::{Compiled, Compiler, duration::format_duration};

/// Starts a run from a workflow file or a stored workflow.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  orc run .orc/ci.yaml --watch\n  orc run pipeline.yaml --input-file inputs.json --label team=ml --priority high\n  cat pipeline.yaml | orc run - --dry-run\n  orc run .orc/ci.yaml --step test --watch\n  orc run nightly-eval@3 -i depth=2\n  orc run pr-pipeline --trigger-event push --trigger-file push.json"
)]
pub struct RunArgs {
    /// YAML or JSON file (- for stdin), or a stored workflow as NAME or NAME@VERSION
    workflow: String,
    #[command(flatten)]
    inputs: InputArgs,
    #[command(flatten)]
    trigger: TriggerArgs,
    /// Runs only this step of a file, such as `test` or `test[3.12]`, after the steps that it needs
    #[arg(long, value_name = "STEP")]
    step: Option<String>,
    /// Watches the run until it ends
    #[arg(short, long, conflicts_with = "detach")]
    watch: bool,
    /// With --watch, shows the steps without their log
    #[arg(long, requires = "watch")]
    no_logs: bool,
    /// Returns when the run is accepted (the default)
    #[arg(short, long)]
    detach: bool,
    /// Label for finding the run later
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = values::label)]
    label: Vec<(String, String)>,
    /// Priority: LOW, NORMAL, HIGH, CRITICAL, URGENT or 1 to 5
    #[arg(long)]
    priority: Option<Priority>,
    /// Repeating the command with the same key does not start a second run
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// Reuses the workflow's active run with this dedupe value, if there is one
    #[arg(long, value_name = "WORD")]
    dedupe: Option<String>,
    /// Sends this signal to the run with the dedupe value, in the same call that starts it if necessary
    #[arg(long, value_name = "NAME", requires = "dedupe")]
    signal: Option<String>,
    /// Data of the signal: JSON, or plain text if it is not valid JSON
    #[arg(long, value_name = "DATA", requires = "signal")]
    signal_data: Option<String>,
    /// Overrides the concurrency group that the workflow defines
    #[arg(long, value_name = "NAME")]
    concurrency_key: Option<String>,
    /// Checks the file and the inputs and shows the plan, but starts nothing. With a trigger, also evaluates
    /// the filters of the hooks
    #[arg(long)]
    dry_run: bool,
    /// Exits with 0 even if the watched run fails
    #[arg(long)]
    no_exit_status: bool,
}

pub(crate) async fn run(global: &Global, out: &Out, args: RunArgs) -> Result<(), Failure> {
    let mut trigger = args.trigger.read()?;
    let client = client(global)?;
    if args.step.is_some() && !is_file(&args.workflow) {
        return Err(Failure::Usage("--step is for files, and not for stored workflows".to_owned()));
    }
    let (title, workflow, inputs, file_labels) = match is_file(&args.workflow) {
        true => {
            let (compiled, inputs) = compile_with_inputs(&args)?;
            if args.dry_run {
                return dry_run(out, &client, &compiled, &trigger).await;
            }
            if compiled.is_of_repository {
                out.hint(&super::clone::describe(Path::new(&args.workflow), &mut trigger)?);
            }
            let source = source_of(&compiled)?;
            (compiled.definition.name.to_string(), Workflow::definition(source), inputs, compiled.labels)
        }
        false => {
            let (name, version) = name_and_version(&args.workflow)?;
            if args.dry_run {
                let message = "--dry-run is for files; orc workflow graph NAME shows a stored workflow";
                return Err(Failure::Usage(message.to_owned()));
            }
            let workflow = match version {
                Some(version) => Workflow::version(name, version),
                None => Workflow::named(name),
            };
            let types = with_timeout(global, args.inputs.types_of_stored(&client, &args.workflow)).await;
            let inputs =
                args.inputs.read(&types.map_err(|failure| suggest_runs_command(failure, &args.workflow))?)?;
            (args.workflow.clone(), workflow, inputs, Labels::new())
        }
    };
    let mut start = client.runs().start(workflow).started_by("cli").trace(TraceContext::from_env());
    for (name, value) in inputs {
        start = start.input(name, value);
    }
    let file_labels = file_labels.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    for (name, value) in file_labels.chain(args.label) {
        start = start.label(name, value);
    }
    if let Some(priority) = args.priority {
        start = start.priority(priority);
    }
    if let Some(key) = args.idempotency_key {
        start = start.idempotency_key(key);
    }
    if let Some(word) = args.dedupe {
        start = start.dedupe(word);
    }
    if let Some(name) = args.concurrency_key {
        start = start.concurrency_key(name);
    }
    if !trigger.is_empty() {
        start = start.trigger(Value::Object(trigger));
    }
    let sent = with_timeout(global, send(start, args.signal.as_deref(), args.signal_data.as_deref())).await;
    let (handle, started) = sent.map_err(|failure| suggest_runs_command(failure, &args.workflow))?;
    ids::remember(&client, handle.id());
    let stop = args.watch.then(interrupted);
    show_started(out, &client, &title, started, args.watch).await?;
    if let Some(stop) = stop {
        let options =
            WatchOptions { no_exit_status: args.no_exit_status, no_logs: args.no_logs, is_under_way: false };
        return watch_run(global, out, &client, handle.id(), options, stop).await;
    }
    out.hint(&format!("watch it: orc runs watch {}", handle.id()));
    Ok(())
}

async fn send(
    start: Start,
    signal: Option<&str>,
    data: Option<&str>,
) -> Result<(RunHandle, RunStarted), Failure> {
    Ok(match signal {
        Some(name) => start.signal(name, &values::exact_json_or_text(data.unwrap_or("null"))).await?,
        None => start.send_told().await?,
    })
}

async fn dry_run(
    out: &Out,
    client: &Client,
    compiled: &Compiled,
    trigger: &Map<String, Value>,
) -> Result<(), Failure> {
    let filters = trial::filters(compiled, trigger);
    if out.is_structured() && !filters.is_empty() {
        let mut plan = workflow::plan(compiled);
        plan["filters"] = json!(filters);
        out.document(&plan)?;
    } else {
        workflow::show_plan(out, compiled)?;
        filters.iter().for_each(|filter| note(&filter.line()));
    }
    workflow::check_rules(client, compiled).await?;
    crate::secret::check_declared(client, compiled).await
}

/// Prints the run with its link. For a watched run, the line is only a heading.
pub(super) async fn show_started(
    out: &Out,
    client: &Client,
    title: &str,
    started: RunStarted,
    is_watched: bool,
) -> Result<(), Failure> {
    let id = started.run_id.clone();
    let (status, url) = match client.runs().report(&id).await {
        Ok(report) => (report.run.status, report.url),
        Err(_) => (started.status, None),
    };
    let duplicate_note = if started.deduplicated { ", which was active already" } else { "" };
    if is_watched {
        let link = url.map(|url| format!(" · {url}")).unwrap_or_default();
        out.hint(&format!("Run {} of {title}{duplicate_note}{link}", bold(&id)));
        return Ok(());
    }
    let line = format!("Run {id} of {title}{duplicate_note} is {status}");
    out.item(&LinkedRun::new(RunStarted { status, ..started }, url.clone()), &id, || line)?;
    if let Some(url) = url {
        out.hint(&format!("open it: {url}"));
    }
    Ok(())
}

/// Adds a hint for mistakes such as `orc run list`, where the user meant `orc runs list`. The hint appears
/// only if no workflow has the name of the subcommand.
fn suggest_runs_command(failure: Failure, word: &str) -> Failure {
    let is_unknown = matches!(&failure, Failure::Call(error) if error.code() == codes::NOT_FOUND);
    match suggestion(&["orc", "run", word].map(Into::into)).filter(|_| is_unknown) {
        Some(command) => failure.advise(format!("did you mean `{command}`?")),
        None => failure,
    }
}

/// Compiles a workflow file, or only the part that one of its steps needs.
pub(super) fn compile(file: &str, step: Option<&str>) -> Result<Compiled, Failure> {
    let compiled = workflow::compile_or_print_errors(file, values::read_bytes(Path::new(file))?)?;
    let Some(step) = step else { return Ok(compiled) };
    let selection = Compiler::new(&ClusterConfig::default()).select(&compiled, step);
    let selection = selection.map_err(|error| Failure::Usage(format!("{file}: {error}")))?;
    if selection.runs_all_items {
        note(&format!("warning: `{step}` is not an item of a fixed list, so the whole step runs"));
    }
    Ok(selection.compiled)
}

pub(super) fn source_of(compiled: &Compiled) -> Result<Value, Failure> {
    serde_json::from_str(compiled.definition.source.as_str()).map_err(Failure::serialization)
}

/// Compiles the workflow file and validates the inputs.
fn compile_with_inputs(args: &RunArgs) -> Result<(Compiled, Inputs), Failure> {
    let compiled = compile(&args.workflow, args.step.as_deref())?;
    let inputs = args.inputs.read(&Types::Declared(compiled.inputs.clone()))?;
    if let Err(errors) = compiled.inputs.resolve(&Value::Object(inputs.clone())) {
        errors.0.iter().for_each(|error| headline("INPUT", &error.message));
        return Err(Failure::Definition);
    }
    Ok((compiled, inputs))
}

/// The result of a run: its conclusion, followed by the error or the outputs. With `has_log`, the
/// streams of scripts have been shown already.
pub(crate) fn result_text(view: &RunView, has_log: bool) -> String {
    let status = view.status.as_str();
    let mut word: String = status.replace('_', " ");
    if let Some(first) = word.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    let conclusion = match view.conclusion.as_deref() {
        Some(conclusion) if conclusion != status && !matches!(conclusion, "success" | "failure") => {
            format!(" ({conclusion})")
        }
        Some(_) | None => String::new(),
    };
    let took = view
        .duration_ms
        .map(|millis| format!(" in {}", format_duration(std::time::Duration::from_millis(millis))));
    let mut text = format!("{} {word}{conclusion}{}", status_style(status).glyph(), took.unwrap_or_default());
    if let Some(error) = &view.error {
        text.push_str(&format!("\n  {}: {}", error.code, error.message.replace('\n', "\n    ")));
    }
    let mut outputs = view.outputs.as_ref().map_or("null", |raw| raw.get()).to_owned();
    if has_log
        && outputs.contains("\"stdout\"")
        && let Ok(mut value) = orc_workflow::json::parse(&outputs)
    {
        outputs = if remove_streams(&mut value) { value.to_string() } else { "null".to_owned() };
    }
    if view.status == RunStatus::Completed && !["null", "{}"].contains(&outputs.as_str()) {
        text.push_str(&format!("\n  outputs {}", values::cut(&outputs, 2_000)));
    }
    text
}

/// Removes the fields that every script has from its output, also inside a block or a list of items. Returns whether
/// anything else is left.
fn remove_streams(output: &mut Value) -> bool {
    const OF_SCRIPT: [&str; 6] = ["exitCode", "stdout", "stderr", "truncated", "testReport", "cacheHit"];
    match output {
        Value::Object(fields) if OF_SCRIPT[..3].iter().all(|name| fields.contains_key(*name)) => {
            fields.retain(|name, _| !OF_SCRIPT.contains(&name.as_str()));
            !fields.is_empty()
        }
        Value::Object(fields) if !fields.is_empty() => {
            fields.retain(|_, inner| remove_streams(inner));
            !fields.is_empty()
        }
        Value::Array(items) if !items.is_empty() => {
            items.iter_mut().map(remove_streams).filter(|is_left| *is_left).count() > 0
        }
        _ => true,
    }
}
