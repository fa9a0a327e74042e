//! `/approvals`: lists the pending approvals of all runs, and approves or rejects them.

use std::sync::Arc;

use orc_api::{self, ApprovalView, ApprovalsQuery, Decide, Decided, Page, Raw, headers};
use orc_domain::{
    AccessRejection, Answer, BadId, Command, Rejection, RunId, State, StepIx, StepStatus, Text, Work,
};
use serde::Serialize;
use uuid::Uuid;

use crate::{
    Gateway,
    http::{
        access::unexpected,
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
    runs::{
        approval_form as form,
        approval_view::{ApprovalId, approval},
        within,
    },
};

/// `GET /approvals`: approvals of older runs come first.
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: ApprovalsQuery = call.query()?;
    let limit = paging::limit(query.limit)?;
    let from = match paging::cursor::<ApprovalId>(query.cursor.as_deref())? {
        Some(ApprovalId(run, step)) => (run, step.saturating_add(1)),
        None => (RunId(Uuid::nil()), 0),
    };
    gateway.await_consistency(&call).await?;
    let mut found = match query.workflow {
        None => gateway.cluster.approvals(from, limit + 1).await?,
        Some(workflows) => {
            let names = paging::words(Some(&workflows));
            let matching = move |state: &State| {
                let mut all = state.approvals(from, usize::MAX);
                all.retain(|(run, _)| {
                    state
                        .enclosing_workflow_runs(*run)
                        .filter_map(|run| run.origin.workflow.as_ref())
                        .any(|stored| names.iter().any(|name| name == stored.name.as_str()))
                });
                all
            };
            gateway.cluster.replica().reader().inspect(matching).await?
        }
    };
    let more = found.len() > limit;
    found.truncate(limit);
    let mut items = Vec::new();
    for (run, step) in &found {
        items.extend(gateway.approval(*run, *step).await?.map(|approval| gateway.links.approval(approval)));
    }
    let last = found.last().filter(|_| more).map(|(run, step)| ApprovalId(*run, *step));
    let next_cursor = last.as_ref().map(ToString::to_string);
    Ok(Reply::json(&Page { items, next_cursor, total: None, total_is_exact: None }))
}

/// `POST /approvals/{id}/approve`
pub async fn approve(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.decide(&call, true).await
}

/// `POST /approvals/{id}/reject`
pub async fn reject(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.decide(&call, false).await
}

/// The output of the approval step.
#[derive(Serialize)]
struct Output<'a> {
    approved: bool,
    by: &'a str,
    comment: Option<&'a str>,
    data: Option<&'a Raw>,
    at: orc_api::Timestamp,
}

impl Gateway {
    /// Returns the approval of a step, or `None` if the step is no longer waiting.
    async fn approval(&self, run: RunId, step: StepIx) -> Result<Option<ApprovalView>, Refusal> {
        let Some(run) = self.cluster.run(&run) else { return Ok(None) };
        let definition = self.cluster.find_definition(run.definition).await?;
        let mut view = definition.and_then(|definition| approval(&run, &definition, step));
        let top = std::iter::successors(Some(run), |run| self.cluster.run(&run.parent.as_ref()?.run)).last();
        if let Some(view) = &mut view
            && top.is_some_and(|top| {
                top.origin.edited_step.is_some() || top.labels.contains_key(super::repeat::MIXED_INPUTS_LABEL)
            })
        {
            view.workflow.push_str(" (edited)");
        }
        Ok(view)
    }

    /// Checks the approver's data against the approval's form. If the step is not waiting for an approval,
    /// the check passes, because the state machine will reject the decision anyway.
    async fn check_form(&self, call: &Call, id: ApprovalId, data: Option<&Raw>) -> Result<(), Refusal> {
        self.await_consistency(call).await?;
        let run = self.cluster.run(&id.0);
        let step = run.as_ref().and_then(|run| run.steps.get(usize::from(id.1)));
        match step.filter(|step| step.status == StepStatus::Waiting).and_then(|step| step.work.as_deref()) {
            Some(Work::Approval(request)) => form::check(request, data),
            Some(
                Work::Signal(_)
                | Work::Message(_)
                | Work::Child(_)
                | Work::ForEach(_)
                | Work::Event(_)
                | Work::Block(_),
            )
            | None => Ok(()),
        }
    }

    async fn decide(&self, call: &Call, approved: bool) -> Answered {
        let unknown = |error: BadId| Refusal::not_found(format!("there is no such approval: {error}"));
        let id: ApprovalId = call.param("id")?.parse().map_err(unknown)?;
        let ApprovalId(run, step) = id;
        let body: Decide = call.json_or_default()?;
        let by = approver(self, call, body.by.as_deref())?;
        let comment = body.comment.as_deref();
        if comment.is_some_and(|comment| comment.len() > 4_096) {
            return Err(Refusal::invalid("/comment", "a comment has at most 4096 bytes"));
        }
        if approved {
            self.check_form(call, id, body.data.as_ref()).await?;
        }
        let output = Output {
            approved,
            by: &by,
            comment,
            // Only the data of an approval was checked against the form.
            data: body.data.as_ref().filter(|_| approved),
            at: render::time(self.cluster.now()),
        };
        let output = serde_json::to_string(&output).expect("outputs have string keys, so they serialize");
        let command = Command::DecideApproval {
            run,
            step,
            approved,
            by: Text::from(by.as_str()),
            comment: comment.map(Text::from),
            output: within(&output, "a decision with its data")?,
        };
        let accepted = self.command(call, command).await?;
        let Answer::Run { id: run, status } = accepted.answer else {
            return Err(unexpected(&accepted.answer));
        };
        let (run_id, status) = (run.to_string(), render::run_status(status));
        let decided = Decided { id: id.to_string(), approved, by, run_id, status };
        Ok(Reply::json(&decided).rev(accepted.rev).replayed(accepted.replayed))
    }
}

/// The approver's name comes from `by` in the body or else from the `Orc-User` header. The default is
/// the caller's name, or else `anonymous`. With access on, only the caller's name is accepted.
fn approver(gateway: &Gateway, call: &Call, body: Option<&str>) -> Result<String, Refusal> {
    let (header, proven) = (call.text_header(headers::ORC_USER)?, call.caller.name());
    if let Some(name) = proven
        && body.into_iter().chain(header).any(|given| given != name)
    {
        gateway
            .deny(&call.caller, Rejection::from(AccessRejection::OtherName { name: name.into() }).into())?;
    }
    let by = body.or(header).or(proven).unwrap_or("anonymous");
    match by.len() {
        1..=256 => Ok(by.to_owned()),
        _ => Err(Refusal::invalid("/by", "`by` has 1 to 256 bytes")),
    }
}
