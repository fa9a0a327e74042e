//! `orc runs reproduce`: repeats the failed job of a repository's run with the files of the user's clone.

use std::{net::SocketAddr, path::Path};

use clap::Args;
use orc_client::{
    Client, Workflow,
    wire::{GitView, Raw, RunReport, StepStatus},
};
use orc_domain::{ClusterConfig, Definition, StepDef, StepKind};
use orc_workflow::definition::{
    Compiler,
    repository::{FOLDER, checkout_has, is_workflow_path},
};
use serde_json::{Map, Value};

use super::{clone, start};
use crate::{
    DEFAULT_ADDRESS, Failure, Global, Out,
    args::ids::{self, Access},
    confirm::confirm,
    connect::{with_time_limits, with_timeout},
    interrupted,
    output::note,
    workflow::repository_folder,
};

/// The fields of `git` that say why the run began. The others describe the commit, and come from the clone.
const CAUSE_FIELDS: [&str; 7] = ["branch", "tag", "pr", "base", "head", "before", "changed"];

#[derive(Debug, Args)]
pub struct ReproduceArgs {
    /// Run id, a unique prefix of one, or @last
    id: String,
    /// Step to repeat, such as `test[3.12]` [default: the step that made the run fail]
    #[arg(long, value_name = "STEP")]
    step: Option<String>,
    /// Address of an open cluster whose worker is on this machine [default: the run's cluster if it is on this
    /// machine, and otherwise that of `orc dev`]
    #[arg(long, value_name = "ADDRESS")]
    on: Option<String>,
}

pub(super) async fn run(
    global: &Global,
    out: &Out,
    client: &Client,
    args: ReproduceArgs,
) -> Result<(), Failure> {
    let id = with_timeout(global, ids::run(client, &args.id, Access::Read)).await?;
    let report = with_timeout(global, async { Ok(client.runs().report(&id).await?) }).await?;
    let refuse = |reason: &str| Failure::Conflict(format!("{id} {reason}"));
    if let Some(parent) = &report.run.parent {
        return Err(refuse(&format!("is a part of another run: use {}", parent.run_id)));
    }
    let git = report.git.as_ref().filter(|git| is_workflow_path(&git.file)).ok_or_else(|| {
        refuse("is not the run of a connected repository: use `orc run FILE --step STEP` or `orc runs rerun`")
    })?;
    let step = args.step.or_else(|| Some(report.failed_step.as_ref()?.path.clone()));
    let step = step.ok_or_else(|| refuse("has no failed step: name one with --step"))?;

    let file = repository_folder()?.join(git.file.trim_start_matches(FOLDER).trim_start_matches('/'));
    let compiled = start::compile(&file.to_string_lossy(), Some(&step))?;
    if let Some(deployment) = deployment_around(&compiled.definition, &step) {
        return Err(Failure::Conflict(format!(
            "`{deployment}` has an `environment`, so a clone would skip it: use `orc runs retry {id}`"
        )));
    }
    if let Some(question) = question(&compiled.definition, git.fork) {
        confirm(global, &question)?;
    }
    let mut trigger = object_of(report.run.trigger.as_ref());
    let line = use_clone(&file, git, &mut trigger)?;
    warn_of_other_tree(&file, git, &compiled.definition);
    out.hint(&line);

    let local = local_cluster(global, client, args.on)?;
    let source = start::source_of(&compiled)?;
    let mut request = local.runs().start(Workflow::definition(source)).started_by("cli");
    for (name, value) in object_of(report.run.inputs.as_ref()) {
        request = request.input(name, value);
    }
    let request = request.trigger(Value::Object(trigger));
    let (handle, started) = with_timeout(global, async { Ok(request.send_told().await?) }).await?;
    ids::remember(&local, handle.id());
    let stop = interrupted();
    start::show_started(out, &local, &compiled.definition.name, started, true).await?;
    super::watch_run(global, out, &local, handle.id(), super::WatchOptions::default(), stop).await?;
    with_timeout(global, require_executed(&local, handle.id(), &step)).await
}

/// Offers this command, unless it would refuse the run's failed step.
pub(super) async fn hint(client: &Client, report: &RunReport) -> Option<String> {
    let (id, step, git) = (&report.run.id, report.failed_step.as_ref()?, report.git.as_ref()?);
    if report.run.parent.is_some() || !is_workflow_path(&git.file) {
        return None;
    }
    let source = client.runs().definition(id).await.ok()?;
    let compiled = Compiler::new(&ClusterConfig::default()).stored(source.get()).ok()?;
    let is_deployment = deployment_around(&compiled.definition, &step.path).is_some();
    (!is_deployment).then(|| format!("\nRepeat it in your clone: orc runs reproduce {id}"))
}

/// The ids in a path such as `tests[3.11].pytest`.
fn ids_in(path: &str) -> impl Iterator<Item = &str> {
    let outside = path.split('[').map(|part| part.split_once(']').map_or(part, |(_, rest)| rest));
    outside.flat_map(|part| part.split('.')).filter(|id| !id.is_empty())
}

fn deployment_around<'p>(definition: &Definition, path: &'p str) -> Option<&'p str> {
    let deploys = |step: &StepDef| step.as_block().is_some_and(|block| block.is_deployment);
    ids_in(path).find(|id| definition.all_steps().any(|step| &*step.id == *id && deploys(step)))
}

/// The new run has the rights of the user, and not the trust and grants of the failed one.
fn question(definition: &Definition, is_of_fork: bool) -> Option<String> {
    let fork = is_of_fork.then(|| {
        "The run came from a fork, but the files of your clone run without a fork's limits, and can use the \
         cluster's secrets. "
            .to_owned()
    });
    let outside = definition.all_steps().find(|step| acts_outside(step));
    let outside = outside.map(|step| format!("Step `{}` can change something outside the run. ", step.id));
    let reasons: String = fork.into_iter().chain(outside).collect();
    (!reasons.is_empty()).then(|| format!("{reasons}Run it?"))
}

/// A script counts only with `effects: true`.
fn acts_outside(step: &StepDef) -> bool {
    step.options.has_effects
        || match &step.kind {
            StepKind::Task { action, .. } => !matches!(&**action, "run" | "echo" | "sleep"),
            StepKind::State { writes, deletes, .. } => !writes.is_empty() || !deletes.is_empty(),
            StepKind::Workflow { .. } | StepKind::Message { .. } | StepKind::Emit { .. } => true,
            _ => false,
        }
}

/// A run whose step was skipped completes, which would look like a repair.
async fn require_executed(client: &Client, run: &str, path: &str) -> Result<(), Failure> {
    let report = client.runs().report(run).await?;
    let id = ids_in(path).next().unwrap_or(path);
    if report.run.steps.iter().any(|step| step.id == id && step.status == StepStatus::Skipped) {
        let text = format!("`{id}` was skipped, so nothing was repeated: `orc runs get {run}` shows why");
        return Err(Failure::Conflict(text));
    }
    Ok(())
}

fn object_of(raw: Option<&Raw>) -> Map<String, Value> {
    match raw.map(|raw| orc_workflow::json::parse(raw.get())) {
        Some(Ok(Value::Object(fields))) => fields,
        _ => Map::new(),
    }
}

/// Replaces the commit in the trigger of the failed run with the files of the clone. Returns a line that names them.
fn use_clone(file: &Path, git: &GitView, trigger: &mut Map<String, Value>) -> Result<String, Failure> {
    let original = trigger.remove("git").unwrap_or_default();
    trigger.insert("event".to_owned(), Value::from(git.event.as_str()));
    let line = clone::describe(file, trigger)?;
    if let Some(local) = trigger.get_mut("git") {
        for field in CAUSE_FIELDS {
            local[field] = original[field].clone();
        }
        local["fork"] = Value::from(git.fork);
    }
    Ok(line)
}

/// A clone with other files can pass, which would look like a repair.
fn warn_of_other_tree(file: &Path, git: &GitView, definition: &Definition) {
    let sha = &git.sha;
    match git.base_sha.as_ref().filter(|_| checkout_has(definition, "merge")) {
        Some(target) if !clone::contains(file, sha) || !clone::contains(file, target) => note(&format!(
            "warning: the run tested the merge with its target. To get it: git checkout {sha} && git merge {target}"
        )),
        None if clone::head_of(file).as_ref() != Some(sha) => {
            note(&format!("warning: the run tested another commit. To get it: git checkout {sha}"));
        }
        Some(_) | None => {}
    }
}

/// The worker reads the clone from the disk. The token of the run's cluster must not reach another one.
fn local_cluster(global: &Global, client: &Client, address: Option<String>) -> Result<Client, Failure> {
    if address.is_none() && client.nodes().iter().all(|node| is_loopback(node)) {
        return Ok(client.clone());
    }
    let builder =
        Client::builder().without_token().nodes([address.unwrap_or_else(|| DEFAULT_ADDRESS.to_owned())]);
    Ok(with_time_limits(global, builder).give_up_when_refused().build()?)
}

fn is_loopback(address: &str) -> bool {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let authority = rest.split('/').next().unwrap_or(rest);
    authority.starts_with("localhost:")
        || authority.parse::<SocketAddr>().is_ok_and(|socket| socket.ip().is_loopback())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn with_step(step: &str) -> Arc<Definition> {
        let text =
            format!("name: CI\ncheckout: true\nsteps: [{{ id: job, steps: [{{ id: inner, {step} }}] }}]");
        Compiler::new(&ClusterConfig::default()).text(&text).unwrap().definition
    }

    #[test]
    fn a_fork_or_a_step_that_acts_outside_needs_a_confirmation() {
        for step in ["run: x, effects: true", "http: 'http://chat.test/'", "workflow: release"] {
            let asked = question(&with_step(step), false).unwrap_or_default();
            assert!(asked.starts_with("Step `inner` can change"), "{step}: {asked}");
        }
        assert_eq!(question(&with_step("run: x"), false), None);
        assert!(question(&with_step("run: x"), true).unwrap().contains("came from a fork"));
    }

    #[test]
    fn a_deployment_is_found_by_its_id_and_not_by_the_name_of_an_item() {
        let definition = with_step("run: x, environment: production");
        let found = ["job[3.12].inner", "job[inner]"].map(|path| deployment_around(&definition, path));
        assert_eq!(found, [Some("inner"), None]);
    }
}
