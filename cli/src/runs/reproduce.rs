//! `orc runs reproduce`: repeats the failed job of a repository's run with the files of the user's clone.

use std::{net::SocketAddr, path::Path};

use clap::Args;
use orc_client::{
    Client, Workflow,
    wire::{GitView, Raw},
};
use orc_workflow::definition::repository::{FOLDER, is_workflow_path};
use serde_json::{Map, Value};

use super::{clone, start};
use crate::{
    DEFAULT_ADDRESS, Failure, Global, Out,
    args::ids::{self, Access},
    confirm::confirm,
    connect::{with_time_limits, with_timeout},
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
    let source = start::source_of(&compiled)?;
    if has_effects(&source) {
        confirm(global, &format!("`{step}` or a step that it needs has `effects: true`. Run it?"))?;
    }
    let mut trigger = object_of(report.run.trigger.as_ref());
    out.hint(&use_clone(&file, git, &mut trigger)?);

    let local = local_cluster(global, client, args.on)?;
    let mut request = local.runs().start(Workflow::definition(source)).started_by("cli");
    for (name, value) in object_of(report.run.inputs.as_ref()) {
        request = request.input(name, value);
    }
    let request = request.trigger(Value::Object(trigger));
    let (handle, started) = with_timeout(global, async { Ok(request.send_told().await?) }).await?;
    ids::remember(&local, handle.id());
    start::show_started(out, &local, &compiled.definition.name, started, true).await?;
    start::watch_run(global, out, &local, handle.id(), true).await
}

fn object_of(raw: Option<&Raw>) -> Map<String, Value> {
    match raw.map(|raw| orc_workflow::json::parse(raw.get())) {
        Some(Ok(Value::Object(fields))) => fields,
        _ => Map::new(),
    }
}

fn has_effects(value: &Value) -> bool {
    match value {
        Value::Object(fields) => {
            fields.get("effects") == Some(&Value::Bool(true)) || fields.values().any(has_effects)
        }
        Value::Array(items) => items.iter().any(has_effects),
        _ => false,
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
    }
    if clone::head_of(file).as_ref() != Some(&git.sha) {
        note(&format!("warning: the run tested another commit. To get it: git checkout {}", git.sha));
    }
    Ok(line)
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
