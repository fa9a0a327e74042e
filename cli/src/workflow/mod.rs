//! Defines the subcommands of `orc workflow`. This module also validates workflows and shows their plans, and
//! does both without a cluster.

mod files;
mod hooks;
pub(crate) mod stored;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use orc_client::Client;
use orc_domain::{ClusterConfig, StepKind, StopAs};
use serde_json::{Value, json};

use crate::{
    Failure, Global, Out,
    args::PageArgs,
    output::{
        column, note,
        style::{Color, paint},
        watch::WatchArg,
    },
};
use files::WorkflowFile;
pub(crate) use files::repository_folder;
use orc_workflow::definition::{
    Checked, Compiled, Compiler, DefinitionError, DefinitionErrors, SCHEMA,
    drawing::Drawing,
    duration::format_duration,
    outline::{self, StepOutline},
};

/// Output format of a graph
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum GraphFormat {
    /// Mermaid flowchart
    Mermaid,
    /// Graphviz DOT
    Dot,
    /// Plain text
    Text,
}

impl From<GraphFormat> for Drawing {
    fn from(format: GraphFormat) -> Drawing {
        match format {
            GraphFormat::Mermaid => Drawing::Mermaid,
            GraphFormat::Dot => Drawing::Dot,
            GraphFormat::Text => Drawing::Text,
        }
    }
}

#[derive(Debug, Args)]
pub struct ValidateArgs {
    /// Workflow files (YAML or JSON) or folders; - is stdin [default: the .orc of this repository]
    files: Vec<PathBuf>,
    /// Also exits with 8 if there are only warnings
    #[arg(long)]
    strict: bool,
}

#[derive(Debug, Subcommand)]
pub enum WorkflowCommand {
    /// Reports all errors in workflow files, with line and column
    #[command(
        hide = true,
        after_help = "Examples:\n  orc workflow validate examples/*.yaml\n  orc workflow validate pipeline.yaml -o json"
    )]
    Validate(ValidateArgs),
    /// Stores workflows by name; a changed workflow becomes a new version
    #[command(
        after_help = "Examples:\n  orc workflow apply workflows/\n  orc workflow apply workflows/ --dry-run\n  orc workflow apply pipeline.yaml --if-version 3"
    )]
    Apply {
        /// Workflow files (YAML or JSON) or folders; - is stdin
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Only if the stored workflow has this version; 0 means that it must not exist yet
        #[arg(long)]
        if_version: Option<u64>,
        /// Only shows the differences from the stored workflows
        #[arg(long)]
        dry_run: bool,
    },
    /// Lists workflows
    #[command(visible_alias = "ls", after_help = "Example:\n  orc workflow list -o wide")]
    List {
        /// Maximum number of results per page
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=500))]
        limit: u32,
        /// Continues from the cursor that the previous page printed
        #[arg(long)]
        cursor: Option<String>,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Shows a workflow and its definition
    #[command(
        after_help = "Examples:\n  orc workflow get nightly-eval\n  orc workflow get nightly-eval@3 -o yaml"
    )]
    Get {
        /// The workflow's name, or NAME@VERSION
        name: String,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Lists the versions of a workflow, newest first
    #[command(after_help = "Example:\n  orc workflow versions nightly-eval")]
    Versions {
        /// The workflow's name
        name: String,
        #[command(flatten)]
        page: PageArgs,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Shows the differences between two versions of a workflow
    #[command(after_help = "Example:\n  orc workflow diff nightly-eval 2 3")]
    Diff {
        /// The workflow's name
        name: String,
        /// The older version
        from: u64,
        /// The newer version
        to: u64,
    },
    /// Draws the steps of a workflow file or a stored workflow
    #[command(
        after_help = "Examples:\n  orc workflow graph nightly-eval\n  orc workflow graph pipeline.yaml --format mermaid\n  orc workflow graph nightly-eval@2 --format dot | dot -Tsvg > graph.svg"
    )]
    Graph {
        /// File, or a stored workflow as NAME or NAME@VERSION
        workflow: String,
        /// Output format of the graph
        #[arg(long, value_enum, default_value_t = GraphFormat::Text)]
        format: GraphFormat,
    },
    /// Lists hooks with their addresses, or the deliveries of one hook
    #[command(after_help = "Examples:\n  orc workflow hooks\n  orc workflow hooks release gitlab")]
    Hooks(hooks::HooksArgs),
    /// Pauses a workflow, so that it cannot be started by name, schedule or webhook
    #[command(after_help = "Example:\n  orc workflow pause nightly-eval")]
    Pause {
        /// The workflow's name
        name: String,
    },
    /// Resumes a paused workflow
    #[command(alias = "re", after_help = "Example:\n  orc workflow resume nightly-eval")]
    Resume {
        /// The workflow's name
        name: String,
    },
    /// Keeps a version and all older ones from starting runs, for good; active runs continue
    #[command(after_help = "Example:\n  orc workflow retire nightly-eval 3")]
    Retire {
        /// The workflow's name
        name: String,
        /// The newest version to retire
        #[arg(value_name = "VERSION")]
        through: u64,
    },
    /// Deletes a workflow with its versions and schedules; active runs continue
    #[command(visible_alias = "rm", after_help = "Example:\n  orc workflow delete nightly-eval --yes")]
    Delete {
        /// The workflow's name
        name: String,
    },
    /// Prints the JSON Schema of workflow files, for editors
    #[command(after_help = "Example:\n  orc workflow schema > workflow.schema.json")]
    Schema,
}

pub(crate) async fn run(global: &Global, out: &Out, command: WorkflowCommand) -> Result<(), Failure> {
    match command {
        WorkflowCommand::Validate(args) => validate(out, args),
        WorkflowCommand::Schema => Out::raw(SCHEMA.as_bytes()),
        WorkflowCommand::Hooks(args) => hooks::run(global, out, args).await,
        command => stored::run(global, out, command).await,
    }
}

pub(crate) fn validate(out: &Out, args: ValidateArgs) -> Result<(), Failure> {
    let paths = if args.files.is_empty() { vec![repository_folder()?] } else { args.files };
    let mut documents = Vec::new();
    let mut passes = true;
    for WorkflowFile { name: file, text } in files::read(&paths, true)? {
        let Checked { result, warnings } = check(&file, &text);
        let result = result.and_then(check_storable);
        passes &= result.is_ok() && (!args.strict || warnings.is_empty());
        if out.is_structured() {
            documents.push(document(&file, &result, &warnings));
            continue;
        }
        warnings.iter().for_each(|warning| note(&warning.render_as_warning(&file)));
        match result {
            Ok(_) if args.strict && !warnings.is_empty() => {
                let count = crate::args::values::counted(warnings.len(), "warning", "warnings");
                note(&format!("{file}: {count}, which --strict does not accept"));
            }
            Ok(compiled) => {
                Failure::ignoring_closed_stdout(out.line(&format!("{file}: valid, {}", summary(&compiled))))?;
                if compiled
                    .definition
                    .all_steps()
                    .any(|step| step.action().is_some_and(|action| &**action == "run"))
                {
                    out.hint(&kind_hint(&compiled));
                }
                // No edit of the file could silence a warning about this.
                if compiled.triggers.names_tags() && !compiled.secrets.is_empty() {
                    out.hint("  hint: a tag gets secrets only if it is trusted: run `orc repo set REPO --tags PATTERN` once");
                }
                if compiled.definition.all_steps().any(|step| step.facts().is_agent) {
                    out.hint("  hint: an agent needs a fixed worker with `--allow agent`, and never runs in the pod of a pool");
                }
            }
            Err(errors) => note(&colored(&errors.render(&file))),
        }
    }
    Failure::ignoring_closed_stdout(match documents.as_slice() {
        many if !out.wants_one_document() => many.iter().try_for_each(|one| out.json_line(one)),
        [only] => out.document(only),
        many => out.document(&many),
    })?;
    if passes { Ok(()) } else { Err(Failure::Definition) }
}

/// Compiles a document with the files that it uses. Errors are printed on stderr.
pub(crate) fn compile_or_print_errors(file: &str, text: impl AsRef<[u8]>) -> Result<Compiled, Failure> {
    check(file, text.as_ref()).result.map_err(|errors| print_errors(file, &errors))
}

fn print_errors(file: &str, errors: &DefinitionErrors) -> Failure {
    note(&colored(&errors.render(file)));
    Failure::Definition
}

/// Fails a dry run if the cluster's rules are too old for the workflow. A dry run also works without a cluster.
pub(crate) async fn check_rules(client: &Client, compiled: &Compiled) -> Result<(), Failure> {
    let needed = compiled.rules_min().number();
    if needed == 0 {
        return Ok(());
    }
    match tokio::time::timeout(Duration::from_secs(2), client.cluster().status()).await {
        Ok(Ok(status)) if status.rules < needed => Err(Failure::Conflict(format!(
            "`{}` needs version {needed} of the rules, but the cluster uses {}: run `orc cluster upgrade`",
            compiled.workflow, status.rules
        ))),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Shows a workflow's steps and warnings.
pub(crate) fn show_plan(out: &Out, compiled: &Compiled) -> Result<(), Failure> {
    let definition = &compiled.definition;
    if out.is_structured() {
        return out.document(&plan(compiled));
    }
    compiled.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
    out.hint(&format!("{}: {}", definition.name, summary(compiled)));
    let (mut rows, mut outlines) = (Vec::new(), Vec::new());
    outlines.push((None, outline::steps(definition)));
    outlines.extend(outline::handlers(definition).into_iter().map(|(word, steps)| (Some(word), steps)));
    for (handler, steps) in &outlines {
        rows.extend(handler.map(|word| Row { step: word.to_owned(), ..Row::default() }));
        add_rows(&mut rows, steps, usize::from(handler.is_some()));
    }
    out.table(
        &rows,
        &[
            column("STEP", |row: &Row, _| row.step.clone()),
            column("TYPE", |row, _| row.kind.to_owned()),
            column("DOES", |row, _| row.does.clone()),
            column("NEEDS", |row, _| row.needs.clone()),
        ],
    )
}

/// A row of the table: a step, or a heading for the steps below it.
#[derive(Default)]
struct Row {
    step: String,
    kind: &'static str,
    does: String,
    needs: String,
}

/// Adds a row for each step, followed by rows for its nested steps.
fn add_rows(rows: &mut Vec<Row>, steps: &[StepOutline<'_>], depth: usize) {
    let indent = "  ".repeat(depth);
    for outline in steps {
        let needs = if outline.needs.is_empty() { "-".to_owned() } else { outline.needs.join(", ") };
        let step = format!("{indent}{}", outline.id);
        let does = [&[does(&outline.step.kind)], &outline.notes[..]].concat().join(", ");
        rows.push(Row { step, kind: outline.kind, does, needs });
        for (word, inside) in outline.lists() {
            if !inside.is_empty() {
                rows.push(Row { step: format!("{indent}  {word}"), ..Row::default() });
                add_rows(rows, inside, depth + 2);
            }
        }
    }
}

/// Summarizes a workflow in a few words, such as `4 steps, sequence, finally`.
fn summary(compiled: &Compiled) -> String {
    let definition = &compiled.definition;
    let words = [compiled.mode.name()].into_iter().chain(outline::handlers(definition).into_keys());
    let steps = crate::args::values::counted(definition.steps.len(), "step", "steps");
    format!("{steps}, {}", words.collect::<Vec<_>>().join(", "))
}

/// The same steps have other defaults in the file of a repository.
fn kind_hint(compiled: &Compiled) -> String {
    let kind = if compiled.is_of_repository {
        "the file of a repository: by default, scripts run once, in Bash, in one checkout of the commit"
    } else {
        "a workflow without a repository: by default, a script is tried three times, in `sh`, in an empty folder"
    };
    format!("  read as {kind}")
}

fn check(file: &str, text: &[u8]) -> Checked {
    Compiler::new(&ClusterConfig::default()).check_file_of_clone(Path::new(file), text)
}

fn check_storable(compiled: Compiled) -> Result<Compiled, DefinitionErrors> {
    if compiled.is_of_repository { Ok(compiled) } else { compiled.storable().map(|_| compiled) }
}

fn document(file: &str, result: &Result<Compiled, DefinitionErrors>, warnings: &[DefinitionError]) -> Value {
    let mut document = match result {
        Ok(compiled) => plan(compiled),
        Err(errors) => json!({"valid": false, "errors": located(file, &errors.0)}),
    };
    document["file"] = json!(file);
    document["warningDetails"] = located(file, warnings);
    document
}

fn located(file: &str, found: &[DefinitionError]) -> Value {
    found
        .iter()
        .map(|one| {
            json!({"pointer": one.pointer, "line": one.line, "column": one.column, "code": one.code,
                   "detail": one.message, "hint": one.hint, "file": one.file.as_deref().unwrap_or(file)})
        })
        .collect()
}

/// The steps and their dependencies, in the format of the API.
pub(crate) fn graph(compiled: &Compiled) -> Value {
    let definition = &compiled.definition;
    json!({"name": compiled.workflow, "nodes": outline::steps(definition), "handlers": outline::handlers(definition)})
}

pub(crate) fn plan(compiled: &Compiled) -> Value {
    let definition = &compiled.definition;
    json!({"valid": true, "workflow": compiled.workflow, "name": &*definition.name, "mode": compiled.mode.name(),
           "steps": outline::steps(definition), "handlers": outline::handlers(definition),
           "secrets": compiled.secrets, "warnings": compiled.warnings})
}

fn does(kind: &StepKind) -> String {
    match kind {
        StepKind::Task { action, .. } => action.to_string(),
        StepKind::Condition { expression, .. } => expression.to_string(),
        StepKind::Parallel { children } => format!("{} children at once", children.len()),
        StepKind::Delay { duration } => format_duration(*duration),
        StepKind::Until { expression } => format!("until {expression}"),
        StepKind::Signal { name } => format!("signal {name}"),
        StepKind::Event { kind, .. } => format!("event {kind}"),
        StepKind::Approval { approvers, .. } if approvers.is_empty() => "approval by any user".to_owned(),
        StepKind::Approval { approvers, .. } => format!("approval of {}", approvers.join(", ")),
        StepKind::ForEach { items, parallel_max, .. } => format!("each of {items}, {parallel_max} at once"),
        StepKind::Workflow { name, version: None, .. } => name.to_string(),
        StepKind::Workflow { name, version: Some(version), .. } => format!("{name}@{version}"),
        StepKind::State { writes, reads, .. } => {
            let writes = writes.iter().map(|(key, _)| format!("set {key}"));
            writes.chain(reads.iter().map(|key| format!("get {key}"))).collect::<Vec<_>>().join(", ")
        }
        StepKind::Message { request, .. } => {
            let request: Value = serde_json::from_str(request.as_str()).unwrap_or_default();
            let receiver = request["component"].as_str().unwrap_or("all components");
            format!("{} to {receiver}", request["type"].as_str().unwrap_or_default())
        }
        StepKind::Emit { kind, .. } => kind.to_string(),
        StepKind::Block(_) => "the steps below".to_owned(),
        StepKind::Stop(stop) => {
            let verb = match stop.ends_as {
                StopAs::Completed => "completes",
                StopAs::Failed => "fails",
                StopAs::Cancelled => "cancels",
            };
            format!("{verb} the {}", if stop.block == 0 { "run" } else { "block" })
        }
    }
}

fn colored(text: &str) -> String {
    text.trim_end().replace(" error: ", &format!(" {} ", paint(Color::Red, "error:")))
}
