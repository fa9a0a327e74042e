//! `orc approval`: lists, shows and decides pending approvals. `orc runs approve|reject` decides them too, but
//! takes the id of a run.

mod details;

use clap::{Args, Subcommand};
use orc_client::{
    Client,
    wire::{ApprovalView, Decide, ItemsQuery, LinkedApproval, PageQuery, RunView},
};

use serde_json::Value;

use crate::{
    Failure, Global, Out,
    args::{PageArgs, values},
    connect::{client, with_timeout},
    output::{
        Column, column, spare_column, style, text_column,
        watch::{WatchArg, show_or_watch},
        wide,
    },
};

#[derive(Debug, Subcommand)]
pub enum ApprovalCommand {
    /// Lists pending approvals, oldest run first
    #[command(visible_alias = "ls", after_help = "Example:\n  orc approval list -o wide")]
    List(ListArgs),
    /// Shows a whole request, with the diff, checks, reviews and cost of a change
    #[command(after_help = "Example:\n  orc approval get appr_01JD2…-3")]
    Get {
        /// The approval's id
        id: String,
    },
    /// Answers the question of an agent or another task
    #[command(after_help = "Example:\n  orc approval answer appr_01JD2…-3-1 'Keep the old name'")]
    Answer {
        /// The question's id
        id: String,
        /// The answer
        text: String,
        /// Name of the person who answers [default: the token's name]
        #[arg(long, env = "ORC_USER", value_name = "NAME")]
        by: Option<String>,
    },
    /// Approves a request
    #[command(
        alias = "a",
        after_help = "Example:\n  orc approval approve appr_01JD2…-3 --comment 'go ahead'"
    )]
    Approve {
        /// The approval's id
        id: String,
        #[command(flatten)]
        decision: DecisionArgs,
    },
    /// Rejects a request
    #[command(after_help = "Example:\n  orc approval reject appr_01JD2…-3 --comment 'not on a Friday'")]
    Reject {
        /// The approval's id
        id: String,
        #[command(flatten)]
        decision: DecisionArgs,
    },
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Lists only the approvals of this stored workflow
    #[arg(long, value_name = "ID")]
    workflow: Option<String>,
    #[command(flatten)]
    page: PageArgs,
    #[command(flatten)]
    watch: WatchArg,
}

#[derive(Debug, Clone, Args)]
pub struct DecisionArgs {
    /// Name of the person who decides; with access on, it must be the token's name [default: the token's name]
    #[arg(long, env = "ORC_USER", value_name = "NAME")]
    by: Option<String>,
    /// Reason for the decision
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
    /// Answers to the approval's form: JSON, or plain text if it is not valid JSON
    #[arg(long, value_name = "DATA")]
    data: Option<String>,
    /// Decides only the request with this digest from `orc approval get`; required to approve a subject
    #[arg(long, value_parser = digest)]
    digest: Option<String>,
}

#[derive(Debug, Args)]
pub struct RunDecisionArgs {
    /// Run id, a unique prefix of one, or @last
    pub(crate) run: String,
    /// Step to approve or reject; required only if several steps are waiting
    step: Option<String>,
    #[command(flatten)]
    decision: DecisionArgs,
}

/// A digest may be abbreviated.
const DIGEST_DIGITS: std::ops::RangeInclusive<usize> = 12..=64;

fn digest(text: &str) -> Result<String, String> {
    if DIGEST_DIGITS.contains(&text.len()) && text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Ok(text.to_ascii_lowercase());
    }
    Err("expected the digest from `orc approval get`, or at least its first 12 digits".to_owned())
}

/// The maximum number of characters in the REQUEST column.
const REQUEST_MAX: usize = 60;

/// The maximum number of running items that are searched for an approval.
const ITEMS_MAX: u32 = 500;

const COLUMNS: [Column<LinkedApproval>; 7] = [
    column("APPROVAL", |row, _| row.approval.id.clone()),
    text_column("WORKFLOW", |row, _| row.approval.workflow.clone()),
    column("STEP", |row, _| row.approval.step.clone()),
    column("SINCE", |row, out| values::time(row.approval.since, out)),
    spare_column("APPROVERS", |row, _| {
        if row.approval.approvers.is_empty() { "-".to_owned() } else { row.approval.approvers.join(",") }
    }),
    text_column("REQUEST", |row, _| request(&row.approval)),
    wide("RUN", |row, _| row.approval.run_id.clone()),
];

/// Returns the prompt of an approval request. If there is no prompt, returns the whole request as JSON.
fn request(approval: &ApprovalView) -> String {
    let request: Value = serde_json::from_str(approval.request.get()).unwrap_or_default();
    match request["prompt"].as_str() {
        Some(prompt) => values::cut(prompt, REQUEST_MAX),
        None => values::short_json(Some(&approval.request), REQUEST_MAX),
    }
}

pub(crate) async fn run(global: &Global, out: &Out, command: ApprovalCommand) -> Result<(), Failure> {
    let client = client(global)?;
    match command {
        ApprovalCommand::List(ListArgs { workflow, page: PageArgs { limit, cursor }, watch }) => {
            let query = PageQuery { limit: Some(limit), cursor };
            show_or_watch(global, out, watch, async |out| {
                let page = client.approvals().list_linked(workflow.as_deref(), &query).await?;
                out.page(&page, &COLUMNS, |row| row.approval.id.clone())
            })
            .await
        }
        ApprovalCommand::Get { id } => with_timeout(global, Box::pin(details::show(out, &client, &id))).await,
        ApprovalCommand::Answer { id, text, by } => {
            with_timeout(global, Box::pin(answer(out, &client, &id, text, by))).await
        }
        ApprovalCommand::Approve { id, decision } => {
            with_timeout(global, decide(out, &client, &id, decision, true)).await
        }
        ApprovalCommand::Reject { id, decision } => {
            with_timeout(global, decide(out, &client, &id, decision, false)).await
        }
    }
}

/// Refuses a request that needs a decision, because the answer "no" would grant it.
async fn answer(
    out: &Out,
    client: &Client,
    id: &str,
    text: String,
    by: Option<String>,
) -> Result<(), Failure> {
    let LinkedApproval { approval, digest, .. } = client.approvals().get(id).await?;
    if !details::needs_text(&serde_json::from_str(approval.request.get()).unwrap_or_default()) {
        return Err(Failure::Usage(format!(
            "{id} needs a decision: use `orc approval approve` or `orc approval reject`"
        )));
    }
    let verdict = Decide { by, comment: Some(text), data: None }.with_digest(digest);
    let decided = client.approvals().decide(id, true, &verdict).await?;
    out.item(&decided, id, || format!("answered by {}", decided.by))
}

/// Approves or rejects the pending approval of a run.
pub(crate) async fn decide_for_run(
    out: &Out,
    client: &Client,
    run: &str,
    args: RunDecisionArgs,
    approved: bool,
) -> Result<(), Failure> {
    let found = pending(client, run, args.step.as_deref()).await?;
    match found.as_slice() {
        // The id of a question has a second number. By now, the task may be asking for another permission.
        [(_, id)] if approved && id.matches('-').count() > 1 && args.decision.digest.is_none() => {
            Err(Failure::Usage(format!("a task's question is answered by its id: orc approval get {id}")))
        }
        [(_, id)] => decide(out, client, id, args.decision, approved).await,
        [] => Err(Failure::Conflict(format!("no step of {run} awaits this decision: orc approval list"))),
        many => {
            let steps: Vec<&str> = many.iter().map(|(step, _)| step.as_str()).collect();
            Err(Failure::Usage(format!("several steps wait, name one: {}", steps.join(", "))))
        }
    }
}

/// Returns the path and the id of each matching approval. Searches items and called workflows only if no other
/// step matches.
async fn pending(client: &Client, run: &str, wanted: Option<&str>) -> Result<Vec<(String, String)>, Failure> {
    let (mut found, mut item_count) = (Vec::new(), 0);
    let mut open = vec![(run.to_owned(), String::new())];
    while let Some((run, item)) = open.pop() {
        let report = client.runs().report(&run).await?;
        let waiting =
            report.steps().filter_map(|step| Some((path_in(&item, &step.id), step.approval_id.clone()?)));
        found.extend(waiting.filter(|(path, _)| {
            wanted.is_none_or(|wanted| wanted == path || wanted == without_indexes(path))
        }));
        if item.is_empty() && !found.is_empty() {
            break;
        }
        let calls = report.steps().filter(|step| step.kind == "workflow" && !step.status.is_terminal());
        open.extend(calls.filter_map(|step| Some((step.child_run_id.clone()?, path_in(&item, &step.id)))));
        for step in report.steps().filter(|step| step.items.is_some() && !step.status.is_terminal()) {
            let query =
                ItemsQuery { status: Some("running".to_owned()), limit: Some(ITEMS_MAX), cursor: None };
            let items = client.runs().handle(&run).items(&step.id, &query).await?.items;
            item_count += items.len();
            if item_count >= ITEMS_MAX as usize {
                let text = "too many items are running to search them: find the id with `orc approval list`";
                return Err(Failure::Conflict(text.to_owned()));
            }
            let path = path_in(&item, &step.id);
            open.extend(
                items
                    .into_iter()
                    .rev()
                    .filter_map(|item| Some((item.run_id?, format!("{path}[{}]", item.index)))),
            );
        }
    }
    Ok(found)
}

/// The path of a step inside an item or a call. An item's body has the id of its `foreach`, which is not
/// repeated.
fn path_in(item: &str, step: &str) -> String {
    let (first, rest) = step.split_at(step.find('.').unwrap_or(step.len()));
    match without_indexes(item).rsplit('.').next() {
        Some("") => step.to_owned(),
        Some(each) if each == first && item.ends_with(']') => format!("{item}{rest}"),
        _ => format!("{item}.{step}"),
    }
}

fn without_indexes(path: &str) -> String {
    path.split(['[', ']']).step_by(2).collect()
}

/// Reads the run that the user started, if `run` is a part of it.
async fn top_run(client: &Client, run: &str) -> Option<RunView> {
    let mut parent = client.runs().handle(run).get().await.ok()?.parent?;
    loop {
        let view = client.runs().handle(&parent.run_id).get().await.ok()?;
        let Some(outer) = &view.parent else { return Some(view) };
        parent = outer.clone();
    }
}

async fn decide(
    out: &Out,
    client: &Client,
    id: &str,
    decision: DecisionArgs,
    approved: bool,
) -> Result<(), Failure> {
    let data = decision.data.as_deref().map(values::exact_json_or_text);
    let data = data.map(|data| orc_client::wire::raw(&data)).transpose().map_err(Failure::serialization)?;
    let mut digest = decision.digest;
    if let Some(start) = digest.clone().filter(|given| given.len() < *DIGEST_DIGITS.end()) {
        digest =
            client.approvals().get(id).await?.digest.filter(|whole| whole.starts_with(&start)).or(digest);
    }
    let verdict = Decide { by: decision.by, comment: decision.comment, data }.with_digest(digest);
    let decided = client.approvals().decide(id, approved, &verdict).await?;
    let top = if out.is_human_readable() { top_run(client, &decided.run_id).await } else { None };
    let (run, status) = top.as_ref().map_or((&decided.run_id, &decided.status), |top| (&top.id, &top.status));
    out.item(&decided, &decided.id, || {
        let word = if approved { "approved" } else { "rejected" };
        format!("{word} by {}; run {run} is {}", decided.by, style::status(status.as_str()))
    })
}
