//! `orc approval`: lists, approves and rejects pending approvals. `orc runs approve|reject` does the same,
//! but takes the id of a run.

use clap::{Args, Subcommand};
use orc_client::{
    Client,
    wire::{ApprovalView, Decide, PageQuery, RunView},
};

use serde_json::Value;

use super::{
    Failure, Global, Out,
    connect::{client, in_time},
    output::{Column, column, spare_column, text_column, wide},
    style, values,
    watch::{WatchArg, shown},
};

#[derive(Debug, Subcommand)]
pub enum ApprovalCommand {
    /// Lists pending approvals, oldest run first
    #[command(visible_alias = "ls", after_help = "Example:\n  orc approval list -o wide")]
    List(ListArgs),
    /// Approves a request
    #[command(after_help = "Example:\n  orc approval approve appr_01JD2…-3 --comment 'go ahead'")]
    Approve {
        /// The approval's id
        id: String,
        #[command(flatten)]
        words: Words,
    },
    /// Rejects a request
    #[command(after_help = "Example:\n  orc approval reject appr_01JD2…-3 --comment 'not on a Friday'")]
    Reject {
        /// The approval's id
        id: String,
        #[command(flatten)]
        words: Words,
    },
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Maximum number of results per page
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=500))]
    limit: u32,
    /// Continues from the cursor that the previous page printed
    #[arg(long)]
    cursor: Option<String>,
    #[command(flatten)]
    watch: WatchArg,
}

#[derive(Debug, Clone, Args)]
pub struct Words {
    /// Name of the person who decides
    #[arg(long, env = "ORC_USER", value_name = "NAME")]
    by: Option<String>,
    /// Reason for the decision
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
    /// Answers to the approval's form: JSON, or plain text if it is not valid JSON
    #[arg(long, value_name = "DATA")]
    data: Option<String>,
}

#[derive(Debug, Args)]
pub struct OfRun {
    /// Run id, a unique prefix of one, or @last
    pub(super) run: String,
    /// Step that waits for the decision; required only if several steps are waiting
    step: Option<String>,
    #[command(flatten)]
    words: Words,
}

/// The maximum number of characters in the REQUEST column.
const REQUEST_MAX: usize = 60;

const COLUMNS: [Column<ApprovalView>; 7] = [
    column("APPROVAL", |one, _| one.id.clone()),
    text_column("WORKFLOW", |one, _| one.workflow.clone()),
    column("STEP", |one, _| one.step.clone()),
    column("SINCE", |one, out| values::time(one.since, out)),
    spare_column("APPROVERS", |one, _| {
        if one.approvers.is_empty() { "-".to_owned() } else { one.approvers.join(",") }
    }),
    text_column("REQUEST", |one, _| request(one)),
    wide("RUN", |one, _| one.run_id.clone()),
];

/// The prompt of the request. A request without a prompt is shown as JSON.
fn request(one: &ApprovalView) -> String {
    let request: Value = serde_json::from_str(one.request.get()).unwrap_or_default();
    match request["prompt"].as_str() {
        Some(prompt) => values::cut(prompt, REQUEST_MAX),
        None => values::short_json(Some(&one.request), REQUEST_MAX),
    }
}

pub(super) async fn run(global: &Global, out: &Out, command: ApprovalCommand) -> Result<(), Failure> {
    let client = client(global)?;
    match command {
        ApprovalCommand::List(ListArgs { limit, cursor, watch }) => {
            let query = PageQuery { limit: Some(limit), cursor };
            shown(global, out, watch, async |out| {
                out.page(&client.approvals().list(&query).await?, &COLUMNS, |one| one.id.clone())
            })
            .await
        }
        ApprovalCommand::Approve { id, words } => {
            in_time(global, decide(out, &client, &id, (words, true))).await
        }
        ApprovalCommand::Reject { id, words } => {
            in_time(global, decide(out, &client, &id, (words, false))).await
        }
    }
}

/// Approves or rejects the pending approval of a run.
pub(super) async fn of_run(
    out: &Out,
    client: &Client,
    view: &RunView,
    (args, approved): (OfRun, bool),
) -> Result<(), Failure> {
    let named = |step: &str| args.step.as_deref().is_none_or(|wanted| wanted == step);
    let waiting = view.steps.iter().filter(|step| named(&step.id));
    let found: Vec<(&str, &str)> =
        waiting.filter_map(|step| Some((step.id.as_str(), step.approval_id.as_deref()?))).collect();
    match found.as_slice() {
        [(_, id)] => decide(out, client, id, (args.words, approved)).await,
        [] => {
            Err(Failure::Conflict(format!("no step of {} awaits this decision: orc approval list", view.id)))
        }
        many => {
            let steps: Vec<&str> = many.iter().map(|(step, _)| *step).collect();
            Err(Failure::Usage(format!("several steps wait, name one: {}", steps.join(", "))))
        }
    }
}

async fn decide(
    out: &Out,
    client: &Client,
    id: &str,
    (words, approved): (Words, bool),
) -> Result<(), Failure> {
    let data = words.data.as_deref().map(values::json_or_text);
    let data = data.map(|data| orc_client::wire::raw(&data)).transpose().map_err(Failure::unreadable)?;
    let body = Decide { by: words.by, comment: words.comment, data };
    let approvals = client.approvals();
    let decided =
        if approved { approvals.approve(id, &body).await? } else { approvals.reject(id, &body).await? };
    out.item(&decided, &decided.id, || {
        let word = if approved { "approved" } else { "rejected" };
        format!(
            "{word} by {}; run {} is {}",
            decided.by,
            decided.run_id,
            style::status(decided.status.as_str())
        )
    })
}
