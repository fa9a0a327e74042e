//! The commands of `orc workflow` that work with the stored workflows of a cluster.

use std::path::{Path, PathBuf};

use orc_client::{
    Client,
    wire::{Page, WorkflowApplied, WorkflowVersionView, WorkflowView, WorkflowsQuery, codes},
};
use orc_domain::ClusterConfig;
use serde::Serialize;
use serde_json::Value;

use super::{WorkflowCommand, check_rules, check_storable, compile_or_print_errors, files, print_errors};
use crate::{
    Failure, Global, Out,
    args::{PageArgs, values},
    confirm::confirm,
    connect::{client, with_timeout},
    output::{Column, column, note, text_column, watch::show_or_watch, wide},
    repo::files::append_files,
};
use orc_workflow::definition::{
    Compiled, Compiler,
    drawing::{Drawing, draw},
};

const COLUMNS: [Column<WorkflowView>; 7] = [
    text_column("WORKFLOW", |workflow, _| workflow.name.clone()),
    column("VERSION", |workflow, _| workflow.version.to_string()),
    column("STATUS", |workflow, _| if workflow.paused { "paused" } else { "active" }.to_owned()),
    column("STEPS", |workflow, _| workflow.steps.to_string()),
    column("APPLIED", |workflow, out| values::time(Some(workflow.applied_at), out)),
    wide("TITLE", |workflow, _| workflow.title.clone()),
    wide("DIGEST", |workflow, _| workflow.digest.clone()),
];

const VERSIONS: [Column<WorkflowVersionView>; 3] = [
    column("VERSION", |version, _| version.version.to_string()),
    column("APPLIED", |version, out| values::time(Some(version.created_at), out)),
    column("DIGEST", |version, _| version.digest.clone()),
];

pub(crate) async fn run(global: &Global, out: &Out, command: WorkflowCommand) -> Result<(), Failure> {
    if let WorkflowCommand::Graph { workflow, format } = &command
        && is_file(workflow)
    {
        let compiled = compile_or_print_errors(workflow, values::read_bytes(Path::new(workflow))?)?;
        if out.is_structured() {
            return out.document(&super::graph(&compiled));
        }
        return out.text(draw(&compiled.definition, (*format).into()).trim_end());
    }
    if let WorkflowCommand::Delete { name } = &command {
        confirm(global, &format!("Delete the workflow {name} with its versions and schedules?"))?;
    }
    let client = client(global)?;
    let workflows = client.workflows();
    match command {
        WorkflowCommand::List { limit, cursor, watch } => {
            let has_files = out.is_human_readable() && cursor.is_none() && !watch.is_on();
            let query = WorkflowsQuery { limit: Some(limit), cursor };
            show_or_watch(global, out, watch, async |out| {
                out.page(&workflows.list(&query).await?, &COLUMNS, |workflow| workflow.name.clone())?;
                if has_files { append_files(out, &client).await } else { Ok(()) }
            })
            .await
        }
        WorkflowCommand::Versions { name, page: PageArgs { limit, cursor }, watch } => {
            let query = WorkflowsQuery { limit: Some(limit), cursor };
            show_or_watch(global, out, watch, async |out| {
                let page = workflows.versions(&name, &query).await?;
                out.page(&page, &VERSIONS, |version| version.version.to_string())?;
                note_retired(out, &client, &name).await
            })
            .await
        }
        WorkflowCommand::Get { name, watch } => {
            show_or_watch(global, out, watch, async |out| {
                get(out, &client, &name).await?;
                note_retired(out, &client, name_and_version(&name)?.0).await
            })
            .await
        }
        command => with_timeout(global, execute(out, &client, command)).await,
    }
}

async fn note_retired(out: &Out, client: &Client, name: &str) -> Result<(), Failure> {
    if out.is_human_readable()
        && let Some(version) = client.workflows().retired_through(name).await?
    {
        out.footnote(&format!("{name}@{version} and older versions are retired"));
    }
    Ok(())
}

/// Whether an argument refers to a file rather than a stored workflow.
pub(crate) fn is_file(word: &str) -> bool {
    let ending = [".yaml", ".yml", ".json"].iter().any(|ending| word.ends_with(ending));
    word == "-" || word.contains('/') || ending || Path::new(word).is_file()
}

/// Parses `NAME` or `NAME@VERSION`.
pub(crate) fn name_and_version(word: &str) -> Result<(&str, Option<u64>), Failure> {
    let Some((name, version)) = word.split_once('@') else { return Ok((word, None)) };
    match version.parse() {
        Ok(version) => Ok((name, Some(version))),
        Err(_) => Err(Failure::Usage(format!("`{version}` is not a version: write NAME@3"))),
    }
}

async fn execute(out: &Out, client: &Client, command: WorkflowCommand) -> Result<(), Failure> {
    let workflows = client.workflows();
    match command {
        WorkflowCommand::Apply { files, if_version, dry_run } => {
            let compiled = compile(&files)?;
            match dry_run {
                true => compare(out, client, &compiled, if_version).await,
                false => apply(out, client, &compiled, if_version).await,
            }
        }
        WorkflowCommand::Diff { name, from, to } => {
            let diff = workflows.diff(&name, from, to).await?;
            let shown = if diff.same { "no difference".to_owned() } else { diff.diff.trim_end().to_owned() };
            out.item(&diff, &diff.name, || shown)
        }
        WorkflowCommand::Graph { workflow, format } => graph(out, client, &workflow, format.into()).await,
        WorkflowCommand::Pause { name } => print_status(out, &workflows.pause(&name).await?),
        WorkflowCommand::Resume { name } => print_status(out, &workflows.resume(&name).await?),
        WorkflowCommand::Retire { name, through } => {
            workflows.retire(&name, through).await?;
            let retired = serde_json::json!({ "name": name, "retiredThrough": through });
            out.item(&retired, &name, || format!("Workflow {name}@{through} and older versions are retired"))
        }
        WorkflowCommand::Delete { name } => {
            workflows.delete(&name).await?;
            let gone = serde_json::json!({ "name": name, "deleted": true });
            out.item(&gone, &name, || format!("Workflow {name} is deleted"))
        }
        WorkflowCommand::Validate(_)
        | WorkflowCommand::Hooks(_)
        | WorkflowCommand::Schema
        | WorkflowCommand::List { .. }
        | WorkflowCommand::Versions { .. }
        | WorkflowCommand::Get { .. } => unreachable!("the caller handles these commands"),
    }
}

/// Compiles all files up front, so that nothing is sent if any file is invalid.
fn compile(files: &[PathBuf]) -> Result<Vec<Compiled>, Failure> {
    let files = files::read(files, false)?;
    // Collect all results before checking them, so that the errors of every file are printed.
    let compiled: Vec<_> = files
        .iter()
        .map(|file| {
            Compiler::new(&ClusterConfig::default())
                .file(Path::new(&file.name), &file.text)
                .and_then(check_storable)
                .and_then(|compiled| compiled.refuse_repository_file().map(|()| compiled))
                .map_err(|errors| print_errors(&file.name, &errors))
        })
        .collect();
    compiled.into_iter().collect()
}

async fn apply(
    out: &Out,
    client: &Client,
    compiled: &[Compiled],
    version: Option<u64>,
) -> Result<(), Failure> {
    let mut items = Vec::new();
    for one in compiled {
        let document: Value =
            serde_json::from_str(one.definition.source.as_str()).map_err(Failure::serialization)?;
        let applied = client.workflows().apply(&document, version).await?;
        applied.warnings.iter().for_each(|warning| note(&format!("{}: warning: {warning}", applied.name)));
        items.push(applied);
    }
    if let [only] = items.as_slice() {
        return out.item(only, &only.name, || applied_text(only));
    }
    if out.is_structured() {
        return out.page(
            &Page { items, next_cursor: None, total: None, total_is_exact: None },
            &[],
            |applied| applied.name.clone(),
        );
    }
    items.iter().try_for_each(|applied| out.item(applied, &applied.name, || applied_text(applied)))
}

/// The effect that applying a workflow would have.
#[derive(Debug, Serialize)]
struct Comparison {
    name: String,
    /// The version that the workflow would have after it is applied.
    version: u64,
    /// Whether a new version would be created.
    created: bool,
    /// The differences in the format of `diff -u`.
    diff: String,
}

/// Shows how workflows differ from the stored ones, without changing anything.
async fn compare(
    out: &Out,
    client: &Client,
    compiled: &[Compiled],
    wanted: Option<u64>,
) -> Result<(), Failure> {
    let mut comparisons = Vec::new();
    for one in compiled {
        one.warnings.iter().for_each(|warning| note(&format!("{}: warning: {warning}", one.workflow)));
        check_rules(client, one).await?;
        let stored = match client.workflows().get(&one.workflow).await {
            Ok(stored) => Some(stored),
            Err(error) if error.code() == codes::NOT_FOUND => None,
            Err(error) => return Err(error.into()),
        };
        let at = stored.as_ref().map_or(0, |stored| stored.version);
        if let Some(wanted) = wanted.filter(|wanted| *wanted != at) {
            return Err(Failure::Conflict(format!("{} is at version {at}, not {wanted}", one.workflow)));
        }
        let stored = stored.and_then(|stored| stored.definition);
        comparisons.push(Comparison::of(one, at, stored.as_deref().map(|stored| stored.get())));
    }
    if out.is_structured() {
        return out.all(comparisons, &[], |one| one.name.clone());
    }
    comparisons.iter().try_for_each(|one| out.item(one, &one.name, || one.text()))
}

impl Comparison {
    fn of(compiled: &Compiled, at: u64, stored: Option<&str>) -> Comparison {
        let (before, after) =
            (stored.map(yaml).unwrap_or_default(), yaml(compiled.definition.source.as_str()));
        let (name, created) = (compiled.workflow.clone(), before != after);
        let version = if created { at + 1 } else { at };
        let (before, after) = (with_newline(before), with_newline(after));
        let titles = (format!("{name}@{at}"), format!("{name}@{version}"));
        let diff = orc_workflow::diff::unified(&before, &after, (&titles.0, &titles.1));
        Comparison { name, version, created, diff }
    }

    fn text(&self) -> String {
        let Comparison { name, version, created, diff } = self;
        match (created, version) {
            (false, _) => format!("Workflow {name}@{version} would be unchanged"),
            (true, 1) => format!("Workflow {name} would be new"),
            (true, _) => format!("Workflow {name}@{version} would be applied\n{}", diff.trim_end()),
        }
    }
}

/// Appends a line break to a non-empty string.
fn with_newline(text: String) -> String {
    if text.is_empty() { text } else { text + "\n" }
}

fn applied_text(applied: &WorkflowApplied) -> String {
    let what = if applied.created { "applied" } else { "unchanged" };
    format!("Workflow {}@{} is {what}", applied.name, applied.version)
}

async fn get(out: &Out, client: &Client, word: &str) -> Result<(), Failure> {
    let (name, version) = name_and_version(word)?;
    if let Some(version) = version {
        let shown = client.workflows().version(name, version).await?;
        return out.item(&shown, word, || yaml(shown.definition.as_deref().map_or("null", |raw| raw.get())));
    }
    let view = client.workflows().get(name).await?;
    let head = format!(
        "# {}@{}{}, applied {}",
        view.name,
        view.version,
        if view.paused { ", paused" } else { "" },
        values::time(Some(view.applied_at), out)
    );
    let mut hooks: String = view.hooks.iter().map(|path| format!("\n# hook: POST {path}")).collect();
    let text = yaml(view.definition.as_deref().map_or("null", |raw| raw.get()));
    if text.contains("debounce") && !out.is_structured() {
        for run in client.workflows().debounced(name).await?.debounced {
            let source = format!("{} {}", run.trigger, run.key);
            let events = values::counted(run.count, "event", "events");
            hooks += &format!("\n# debounced: {}, {events}, starts at {}", source.trim_end(), run.starts_at);
        }
    }
    out.item(&view, &view.name, || format!("{head}{hooks}\n{text}"))
}

fn yaml(json: &str) -> String {
    let value: Value = serde_json::from_str(json).unwrap_or_default();
    serde_saphyr::to_string(&value).map_or_else(|_| json.to_owned(), |text| text.trim_end().to_owned())
}

async fn graph(out: &Out, client: &Client, word: &str, format: Drawing) -> Result<(), Failure> {
    let (name, version) = name_and_version(word)?;
    if out.is_structured() {
        return out.document(&client.workflows().graph(name, version).await?);
    }
    let text = client.workflows().definition(name, version).await?;
    let compiled = compile_or_print_errors(name, &text)?;
    out.text(draw(&compiled.definition, format).trim_end())
}

fn print_status(out: &Out, view: &WorkflowView) -> Result<(), Failure> {
    let what = if view.paused { "paused" } else { "active" };
    out.item(view, &view.name, || format!("Workflow {} is {what}", view.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_shows_what_would_change() {
        let compiled = |text: &str| compile_or_print_errors("w.yaml", text).expect("the workflow is valid");
        let before = compiled("name: W\nsteps: [{ id: a, delay: 1s }]\n");
        let after = compiled("name: W\nsteps: [{ id: a, delay: 2s }]\n");
        let stored = before.definition.source.as_str();
        assert_eq!(Comparison::of(&before, 3, Some(stored)).text(), "Workflow w@3 would be unchanged");
        assert_eq!(Comparison::of(&before, 0, None).text(), "Workflow w would be new");
        let report = Comparison::of(&after, 3, Some(stored)).text();
        for part in ["w@4 would be applied", "--- w@3", "+++ w@4", "delay: 1s", "delay: 2s"] {
            assert!(report.contains(part), "{part:?} is not in {report}");
        }
    }

    #[test]
    fn files_and_names_are_told_apart() {
        assert!(is_file("-") && is_file("./nightly") && is_file("a.yaml") && !is_file("nightly-eval@3"));
        assert!(matches!(name_and_version("a@3"), Ok(("a", Some(3)))));
        assert!(matches!(name_and_version("a"), Ok(("a", None))));
        assert!(name_and_version("a@new").is_err());
    }
}
