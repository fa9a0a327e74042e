//! `orc runs retry` and `orc runs rerun`. Both start a new run that can reuse the results of an earlier run.

use clap::Args;
use orc_client::{
    Client, RunHandle,
    wire::{RerunRun, RetryRun, RunStarted, StepStatus},
};
use serde_json::{Map, Value};

use super::{
    RunActionArgs,
    watch::{WatchOptions, watch_run},
};
use crate::{
    Failure, Global, Out,
    args::{ids, inputs::Types, values},
    interrupted,
    output::style,
};

#[derive(Debug, Args)]
pub struct RetryArgs {
    #[command(flatten)]
    pub(super) of: RunActionArgs,
    /// Reuses the results of completed steps (the default)
    #[arg(long, hide = true, conflicts_with = "all")]
    failed_only: bool,
    /// Reuses no results of the run; a step with `cache` may still find its output
    #[arg(long, hide = true, conflicts_with = "all_matching")]
    all: bool,
    /// Lets the new run replace newer runs of its concurrency groups, and deploy any commit
    #[arg(long, conflicts_with = "all_matching")]
    force: bool,
    /// Watches the new run until it ends
    #[arg(short, long, conflicts_with = "all_matching")]
    pub(super) watch: bool,
}

#[derive(Debug, Args)]
pub struct RerunArgs {
    /// Run id, a unique prefix of one, or @last
    pub(super) id: String,
    /// Step to start from, or one foreach item such as `evaluate[7]`
    #[arg(long, value_name = "STEP")]
    from_step: Option<String>,
    /// Overrides an input of the original run; the value is converted to its declared type
    #[arg(short = 'i', value_name = "KEY=VALUE", value_parser = values::pair)]
    input_value: Vec<(String, String)>,
    /// Replaces the config of the task step given by --from-step
    #[arg(long, value_name = "JSON", requires = "from_step")]
    step_input: Option<String>,
    /// Lets the new run replace newer runs of its concurrency groups, and deploy any commit
    #[arg(long)]
    force: bool,
    /// Watches the new run until it ends
    #[arg(short, long)]
    pub(super) watch: bool,
}

/// Starts a run that continues from the failed steps.
pub(super) async fn retry(client: &Client, run: &RunHandle, args: &RetryArgs) -> Result<RunStarted, Failure> {
    let started = run.force(args.force).retry(&RetryRun { failed_only: Some(!args.all) }).await?;
    ids::remember(client, &started.run_id);
    Ok(started)
}

/// Starts a run that repeats an earlier one.
pub(super) async fn rerun(
    out: &Out,
    client: &Client,
    run: &RunHandle,
    args: RerunArgs,
) -> Result<RunStarted, Failure> {
    let raw = |value: &Value| orc_client::wire::raw(value).map_err(Failure::serialization);
    let inputs = match args.input_value.is_empty() {
        true => Map::new(),
        false => {
            Types::of_run(client, &run.get().await?, &args.input_value).await?.read_all(&args.input_value)
        }
    };
    let request = RerunRun {
        from_step: args.from_step,
        inputs: if inputs.is_empty() { None } else { Some(raw(&Value::Object(inputs))?) },
        step_input: args.step_input.as_deref().map(values::input_or_text).as_ref().map(raw).transpose()?,
    };
    let started = run.force(args.force).rerun(&request).await?;
    ids::remember(client, &started.run_id);
    if let Some(from) =
        request.from_step.as_deref().filter(|_| out.is_human_readable() && !started.deduplicated)
        && let Some(steps) = repeated_before(client, run, &started.run_id, from).await
    {
        out.hint(&format!("note: these completed steps run again too: {steps}"));
    }
    Ok(started)
}

/// Lists the completed steps above `from` that a rerun does not reuse, usually because their files are gone.
async fn repeated_before(client: &Client, earlier: &RunHandle, rerun: &str, from: &str) -> Option<String> {
    let new = client.runs().report(rerun).await.ok().filter(|report| report.pipeline.is_some())?.run;
    let (old, from) = (earlier.get().await.ok()?, from.split('[').next()?);
    let above = old.steps.iter().zip(&new.steps).take_while(|(old, _)| old.id != from);
    let repeated =
        above.filter(|(old, new)| old.status == StepStatus::Completed && old.ended_at != new.ended_at);
    let ids: Vec<&str> = repeated.map(|(old, _)| old.id.as_str()).collect();
    (!ids.is_empty()).then(|| ids.join(", "))
}

/// Prints the new run, or watches it until it ends.
pub(super) async fn show(
    global: &Global,
    out: &Out,
    client: &Client,
    started: &RunStarted,
    watch: bool,
) -> Result<(), Failure> {
    let of = started.origin.as_ref().map(|origin| format!(", a {} of {}", origin.how, origin.run_id));
    let duplicate_note = if started.deduplicated { ", which was active already" } else { "" };
    let status = style::status(started.status.as_str());
    let line = format!("Run {} is {status}{}{duplicate_note}", started.run_id, of.unwrap_or_default());
    if watch {
        let stop = interrupted();
        out.hint(&line);
        return watch_run(global, out, client, &started.run_id, WatchOptions::default(), stop).await;
    }
    out.item(started, &started.run_id, || line)?;
    out.hint(&format!("watch it: orc runs watch {}", started.run_id));
    Ok(())
}
