//! `orc runs play` starts a manual step, and `orc runs set` changes the variables of a run.

use std::collections::BTreeMap;

use clap::Args;
use orc_client::Client;

use super::{handle, print_status};
use crate::{
    Failure, Global, Out,
    args::{ids, values},
};

#[derive(Debug, Args)]
pub struct PlayArgs {
    /// Run id, a unique prefix of one, or @last
    id: String,
    /// The id of the manual step
    step: String,
    /// Lets the step of an ended run replace newer runs of its concurrency groups, and deploy any commit
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
pub struct SetArgs {
    /// Run id, a unique prefix of one, or @last
    id: String,
    /// New values: JSON, or plain text if a value is not valid JSON
    #[arg(required = true, value_name = "NAME=VALUE", value_parser = values::pair)]
    vars: Vec<(String, String)>,
}

pub(super) async fn play(global: &Global, out: &Out, client: &Client, args: PlayArgs) -> Result<(), Failure> {
    let started = handle(global, client, &args.id).await?.force(args.force).play(&args.step).await?;
    let (run, step) = (&started.run_id, &args.step);
    if started.origin.is_some() {
        ids::remember(client, run);
    }
    out.item(&started, run, || match &started.origin {
        Some(origin) => format!("Run {run} executes {step} with the results of {}", origin.run_id),
        None => format!("Run {run} executes {step}"),
    })?;
    out.hint(&format!("watch it: orc runs watch {run}"));
    Ok(())
}

pub(super) async fn set(global: &Global, out: &Out, client: &Client, args: SetArgs) -> Result<(), Failure> {
    let run = handle(global, client, &args.id).await?;
    let vars: BTreeMap<_, _> =
        args.vars.iter().map(|(name, value)| (name, values::exact_json_or_text(value))).collect();
    let status = run.set_vars(&vars).await?;
    print_status(out, run.id().to_owned(), status)
}
