//! `/approvals`: lists the pending approvals of all runs, and approves or rejects them.

use std::sync::Arc;

use orc_api::{
    self, ApprovalQuery, ApprovalsQuery, Decided, LinkedApproval, Page, Raw, Verdict, headers,
    questions::Question,
};
use orc_domain::{
    AccessRejection, Answer, BadId, Command, Json, Rejection, Rules, Run, RunId, ShownDecision, State,
    StepIx, Text,
};
use orc_services::access::RepositoryRights;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    Gateway,
    access::Need,
    http::{
        access::unexpected,
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render::{
        self,
        runs::approval_view::{ApprovalId, approval},
    },
    runs::{approval_form as form, within},
};

/// A step keeps the answers to all its questions.
const ANSWER_BYTES_MAX: usize = 16 * 1024;
/// The number of approvals that a search examines while writes wait.
const EXAMINED_MAX: usize = 128;

/// `GET /approvals`: approvals of older runs come first.
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: ApprovalsQuery = call.query()?;
    let limit = paging::limit(query.limit)?;
    let from = match paging::cursor::<ApprovalId>(query.cursor.as_deref())? {
        Some(ApprovalId(run, step, _)) => (run, step.saturating_add(1)),
        None => (RunId(Uuid::nil()), 0),
    };
    gateway.await_consistency(&call).await?;
    let mut found = match (query.workflow.as_deref(), gateway.repository_filter(&call.caller)) {
        (None, None) => gateway.cluster.approvals(from, limit + 1).await?,
        (workflows, rights) => search(&gateway, workflows, rights, from, limit + 1).await?,
    };
    let more = found.len() > limit;
    found.truncate(limit);
    let mut items = Vec::new();
    for (run, step) in &found {
        let Some(run) = gateway.cluster.run(run) else { continue };
        items.extend(gateway.approval(ApprovalId::shown(&run, *step)).await?);
    }
    let last = found.last().filter(|_| more).map(|(run, step)| ApprovalId(*run, *step, None));
    let next_cursor = last.as_ref().map(ToString::to_string);
    Ok(Reply::json(&Page { items, next_cursor, total: None, total_is_exact: None }))
}

/// Finds approvals inside runs of these workflows and repositories, until it has at least `count`.
async fn search(
    gateway: &Gateway,
    workflows: Option<&str>,
    rights: Option<RepositoryRights>,
    from: (RunId, StepIx),
    count: usize,
) -> Result<Vec<(RunId, StepIx)>, Refusal> {
    let names = workflows.map(|list| Arc::new(paging::words(Some(list))));
    let (mut found, mut next) = (Vec::new(), Some(from));
    while let Some(from) = next.filter(|_| found.len() < count) {
        let (names, rights) = (names.clone(), rights.clone());
        let matching = move |state: &State| {
            let mut page = state.approvals(from, EXAMINED_MAX + 1);
            let rest = page.get(EXAMINED_MAX).copied();
            page.truncate(EXAMINED_MAX);
            page.retain(|(run, _)| {
                let runs = || state.enclosing_workflow_runs(*run);
                names.as_ref().is_none_or(|names| runs().any(|run| is_of_workflows(run, names)))
                    && rights
                        .as_ref()
                        .is_none_or(|rights| runs().any(|run| rights.allows_run(run, Need::Read)))
            });
            (page, rest)
        };
        let (page, rest) = gateway.cluster.reader().inspect(matching).await?;
        found.extend(page);
        next = rest;
    }
    Ok(found)
}

fn is_of_workflows(run: &Run, names: &[String]) -> bool {
    run.origin.workflow.as_ref().is_some_and(|stored| names.iter().any(|name| name == stored.name.as_str()))
}

/// `GET /approvals/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (id, query): (_, ApprovalQuery) = (id_of(&call)?, call.added_query()?);
    gateway.await_consistency(&call).await?;
    let ended = || {
        Refusal::not_found(format!("{id} awaits no decision"))
            .hint("GET /api/v1/approvals lists those that do")
    };
    let mut linked = gateway.approval(id).await?.ok_or_else(ended)?;
    if query.readiness {
        linked.readiness = gateway.repositories.readiness_of(id.0, linked.approval.request.get()).await;
    }
    Ok(Reply::json(&linked))
}

/// `POST /approvals/{id}/approve`
pub async fn approve(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.decide(&call, true).await
}

/// `POST /approvals/{id}/reject`
pub async fn reject(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.decide(&call, false).await
}

fn id_of(call: &Call) -> Result<ApprovalId, Refusal> {
    let unknown = |error: BadId| Refusal::not_found(format!("there is no such approval: {error}"));
    call.param("id")?.parse().map_err(unknown)
}

/// The fields of a request that affect its decision.
#[derive(Default, Deserialize)]
struct Asked {
    kind: Option<String>,
    subject: Option<Raw>,
}

/// The output of the approval step, or the answer for a task.
#[derive(Serialize)]
struct Output<'a> {
    approved: bool,
    by: &'a str,
    comment: Option<&'a str>,
    data: Option<&'a Raw>,
    at: orc_api::Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Raw>,
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<Text>,
}

impl Output<'_> {
    fn text(&self) -> String {
        serde_json::to_string(self).expect("outputs have string keys, so they serialize")
    }

    /// Checks that the decision fits the request, and adds the request's subject.
    fn fit(&mut self, request: &Json) -> Result<(), Refusal> {
        let Asked { kind, subject } = serde_json::from_str(request.as_str()).unwrap_or_default();
        if self.approved {
            form::check(request, self.data)?;
            let is_empty = self.data.is_none() && self.comment.is_none_or(|text| text.trim().is_empty());
            if is_empty && kind.as_deref() == Some(Question::KIND_DEFAULT) {
                let refusal = Refusal::invalid("/comment", "this question needs a text as its answer");
                return Err(refusal.hint("answer it with `orc approval answer`, or reject it"));
            }
        }
        if kind.is_some() && self.data.is_some_and(|data| data.get().len() > ANSWER_BYTES_MAX) {
            return Err(Refusal::invalid("/data", format!("an answer has at most {ANSWER_BYTES_MAX} bytes")));
        }
        self.digest = subject.is_some().then(|| request.digest());
        self.subject = subject;
        Ok(())
    }
}

impl Gateway {
    /// Returns `None` if the approval is no longer pending.
    async fn approval(&self, id: ApprovalId) -> Result<Option<LinkedApproval>, Refusal> {
        let Some(run) = self.cluster.run(&id.0) else { return Ok(None) };
        let definition = self.cluster.find_definition(run.definition).await?;
        let Some(view) = definition.and_then(|definition| approval(&run, &definition, id)) else {
            return Ok(None);
        };
        let mut linked = self.links.approval(view);
        self.cluster.masks_of(&run).await?.hide_in_json([&mut linked.approval.request]);
        if self.cluster.rules() >= Rules::V5 {
            linked.digest = id.request(&run).map(|request| request.digest().to_string());
        }
        let top = std::iter::successors(Some(run), |run| self.cluster.run(&run.parent.as_ref()?.run)).last();
        if top.is_some_and(|top| {
            top.origin.edited_step.is_some() || top.labels.contains_key(super::repeat::MIXED_INPUTS_LABEL)
        }) {
            linked.approval.workflow.push_str(" (edited)");
        }
        Ok(Some(linked))
    }

    /// Builds the command even if no request waits, because the rules recognize a repeated call.
    fn decision(&self, id: ApprovalId, approved: bool, by: &str, body: &Verdict) -> Result<Command, Refusal> {
        let ApprovalId(run, step, question) = id;
        let comment = body.comment.as_deref();
        if comment.is_some_and(|comment| comment.len() > 4_096) {
            return Err(Refusal::invalid("/comment", "a comment has at most 4096 bytes"));
        }
        if body.digest.as_ref().is_some_and(|digest| digest.len() > 64) {
            return Err(Rejection::DigestMismatch.into());
        }
        // Only the data of an approval is checked against the form.
        let (data, at) = (body.data.as_ref().filter(|_| approved), render::time(self.cluster.now()));
        let mut output = Output { approved, by, comment, data, at, subject: None, digest: None };
        within(&output.text(), "a decision with its data")?;
        let request = self.cluster.run(&run).and_then(|run| id.request(&run).cloned());
        if let Some(request) = &request {
            output.fit(request)?;
        }
        let (by, comment, output) = (Text::from(by), comment.map(Text::from), Json::from(output.text()));
        let digest = match (request, body.digest.as_deref()) {
            (_, None) if question.is_none() => {
                return Ok(Command::DecideApproval { run, step, approved, by, comment, output });
            }
            // A request that begins to wait only now was not checked, so the rules must refuse the decision.
            (None, _) => Text::from(""),
            (Some(_), Some(shown)) => Text::from(shown),
            // The id of a question is never used for another request.
            (Some(request), None) => request.digest(),
        };
        let decision = ShownDecision { run, step, question, digest, approved, by, comment, output };
        Ok(Command::DecideShown(Box::new(decision)))
    }

    async fn decide(&self, call: &Call, approved: bool) -> Answered {
        let id = id_of(call)?;
        let body: Verdict = call.json_or_default()?;
        let by = approver(self, call, body.by.as_deref())?;
        self.await_consistency(call).await?;
        let command = self.decision(id, approved, &by, &body)?;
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
