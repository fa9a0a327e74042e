//! `GET /runs/{id}/logs` and `GET /tasks/{id}/logs`: pages of log lines, collected from all nodes.

pub mod store;
pub mod stream;

use std::{collections::BTreeSet, sync::Arc};

use orc_api::{LogPagesQuery, LogsQuery};
use orc_domain::{Role, Run, RunId, RunStatus, StepIx, StepStatus, TaskId};
use orc_services::events::waiters::Subject;

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    task_logs::{LineFilter, Log, LogCursor, Owner, gather, step_of},
};

/// The maximum number of lines in one page.
const PAGE_MAX: u32 = 5_000;
const PAGE: u32 = 500;
/// The maximum number of child runs in a filter. The filter is sent to every node.
const INNER_RUNS_MAX: usize = 2_000;
/// The maximum length of a search text, in bytes.
const SEARCH_MAX: usize = 1_024;

/// `GET /runs/{id}/logs`
pub async fn of_run(gateway: Arc<Gateway>, call: Call) -> Answered {
    let request = gateway.log_of_run(&call).await?;
    gateway.log_page(request).await
}

/// `GET /tasks/{id}/logs`
pub async fn of_task(gateway: Arc<Gateway>, call: Call) -> Answered {
    let request = gateway.log_of_task(&call).await?;
    gateway.log_page(request).await
}

/// A log, the filter for its lines, and the positions to continue from.
pub struct LogRequest {
    log: Log,
    /// The log ends when this run or task ends.
    subject: Subject,
    wanted: LineFilter,
    cursor: LogCursor,
}

impl Gateway {
    pub async fn log_of_run(&self, call: &Call) -> Result<LogRequest, Refusal> {
        let id = call.run_id()?;
        let (query, pages): (LogsQuery, _) = call.queries()?;
        let (mut wanted, cursor) = parse_query(&query, &pages)?;
        self.await_consistency(call).await?;
        let run = self.run(id).await?;
        let definition = self.cluster.find_definition(run.definition).await?;
        let refuse = |detail| Refusal::bad_request(format!("in the query: {detail}"));
        let (run, step) = match &query.step {
            Some(part) => self.resolve_path(run, definition.as_deref(), part, refuse).await?,
            None => (run, None),
        };
        let (id, created, ended) = (run.id, run.created_at, run.ended_at);
        wanted.steps = step.map(|step| vec![step]);
        if query.failed == Some(true) {
            let failed = failed_steps(&run);
            let both = |steps: Vec<StepIx>| steps.into_iter().filter(|step| failed.contains(step)).collect();
            wanted.steps = Some(wanted.steps.map_or_else(|| failed.clone(), both));
            wanted.excluded = self.passed_items(run.clone()).await?;
        }
        let root = self.workflow_run(&run).await?;
        wanted.child = (root != id).then_some(id);
        if root != id && definition.as_ref().is_some_and(|definition| definition.options.uses_pipeline_forms)
        {
            wanted.inner = self.inner_runs(run, wanted.steps.as_deref()).await?;
        }
        Ok(LogRequest {
            log: Log::new(Owner::Run(root), definition, created, ended),
            subject: Subject::Run(id),
            wanted,
            cursor,
        })
    }

    /// Parses a request for the log of a task. The task of a step is looked up through its run, because such
    /// a task is deleted as soon as it ends.
    pub async fn log_of_task(&self, call: &Call) -> Result<LogRequest, Refusal> {
        let id = call.task_id()?;
        let (query, pages): (LogsQuery, _) = call.queries()?;
        if query.step.is_some() || query.failed.is_some() {
            let refusal = Refusal::bad_request("in the query: `step` and `failed` are about runs");
            return Err(refusal.hint("leave them out: a task is one step at most"));
        }
        let (mut wanted, cursor) = parse_query(&query, &pages)?;
        self.await_consistency(call).await?;
        let (mut owner, mut definition) = (Owner::from(id), None);
        let (created, ended) = match id {
            TaskId::Single(_) => self.task(id).await.map(|task| (task.created_at, task.ended_at))?,
            TaskId::Step(run, step) => {
                let found = self.run(run).await?;
                if usize::from(step) >= found.steps.len() {
                    return Err(Refusal::not_found(format!(
                        "there is no task {id}: its run has no such step"
                    )));
                }
                wanted.steps = Some(vec![step]);
                definition = self.cluster.find_definition(found.definition).await?;
                let root = self.workflow_run(&found).await?;
                (owner, wanted.child) = (Owner::Run(root), (root != run).then_some(run));
                (found.created_at, found.ended_at)
            }
        };
        Ok(LogRequest {
            log: Log::new(owner, definition, created, ended),
            subject: Subject::Task(id),
            wanted,
            cursor,
        })
    }

    /// Lists the child runs below the selected steps of `run`, at any depth.
    async fn inner_runs(
        &self,
        run: Arc<Run>,
        mut steps: Option<&[StepIx]>,
    ) -> Result<BTreeSet<RunId>, Refusal> {
        let (mut found, mut open) = (BTreeSet::new(), vec![run]);
        while let Some(run) = open.pop() {
            let steps = steps.take();
            for (child, role) in self.cluster.children_of(&run).await? {
                if steps.is_none_or(|steps| step_of(role).is_some_and(|step| steps.contains(&step))) {
                    found.insert(child);
                    open.extend(self.cluster.find_run(child).await?.filter(|child| child.block > 0));
                }
                if found.len() > INNER_RUNS_MAX {
                    let detail =
                        format!("this part of the run has more than {INNER_RUNS_MAX} items and rounds");
                    return Err(
                        Refusal::bad_request(detail).hint("select one of them, or the outermost step")
                    );
                }
            }
        }
        Ok(found)
    }

    /// Lists the completed items of failed steps, and the runs inside them. It reads a limited number of runs.
    async fn passed_items(&self, run: Arc<Run>) -> Result<BTreeSet<RunId>, Refusal> {
        let (mut passed, mut open, mut reads_left) = (BTreeSet::new(), vec![run], INNER_RUNS_MAX);
        while let Some(run) = open.pop() {
            let (is_inside_passed, failed) = (passed.contains(&run.id), failed_steps(&run));
            let mut children = self.cluster.children_of(&run).await?;
            children.retain(|_, role| {
                is_inside_passed || step_of(*role).is_some_and(|step| failed.contains(&step))
            });
            for (id, role) in children.into_iter().take(reads_left) {
                reads_left -= 1;
                let Some(child) = self.cluster.find_run(id).await?.filter(|child| child.block > 0) else {
                    continue;
                };
                if is_inside_passed
                    || matches!((role, child.status), (Role::Item { .. }, RunStatus::Completed))
                {
                    passed.insert(id);
                }
                open.push(child);
            }
        }
        Ok(passed)
    }

    /// Whether the run or task has ended. Lines that are in transit may still arrive afterwards.
    pub async fn log_has_ended(&self, subject: Subject) -> Result<bool, Refusal> {
        Ok(match subject {
            Subject::Run(run) => self.run(run).await?.status.is_terminal(),
            Subject::Task(TaskId::Step(run, step)) => {
                let run = self.run(run).await?;
                run.steps.get(usize::from(step)).is_none_or(|step| step.status.is_terminal())
            }
            Subject::Task(task @ TaskId::Single(_)) => self.task(task).await?.status.is_terminal(),
        })
    }

    async fn log_page(&self, request: LogRequest) -> Answered {
        let LogRequest { mut log, subject, wanted, mut cursor } = request;
        // Check whether the run or task has ended before reading its lines. In the opposite order, the final
        // page could miss lines that were stored between the read and the check.
        let ended = self.log_has_ended(subject).await?;
        let gathered = gather(&self.logs, &log, &wanted, &mut cursor).await?;
        log.load_part_names(&self.cluster, &gathered).await?;
        Ok(Reply::json(&log.show(&gathered, &cursor, ended)))
    }
}

/// Extracts the line filter and the cursor from a query. The caller adds the steps to the filter.
fn parse_query(query: &LogsQuery, pages: &LogPagesQuery) -> Result<(LineFilter, LogCursor), Refusal> {
    let bad = |detail: &str| Refusal::bad_request(format!("in the query: {detail}"));
    let count = |name: &str, asked: Option<u32>| match asked {
        Some(count) if !(1..=PAGE_MAX).contains(&count) => {
            Err(bad(&format!("`{name}` must be 1 to {PAGE_MAX}, not {count}")))
        }
        asked => Ok(asked),
    };
    let (limit, tail) = (count("limit", query.limit)?, count("tail", query.tail)?);
    if tail.is_some() && (query.from.is_some() || limit.is_some()) {
        return Err(bad("`tail` excludes `from` and `limit`: it returns the last lines as one page"));
    }
    let before = pages.before.as_deref();
    if before.is_some() && (query.from.is_some() || tail.is_some()) {
        return Err(bad("`before` excludes `from` and `tail`: use `limit` for the size of the page"));
    }
    if query.q.as_ref().is_some_and(|text| text.len() > SEARCH_MAX) {
        return Err(bad(&format!("`q` has at most {SEARCH_MAX} bytes")));
    }
    let lines = tail.or(limit).unwrap_or(PAGE);
    let text = query.q.clone().filter(|text| !text.is_empty());
    let wanted = LineFilter {
        text,
        limit: lines as usize,
        tail: tail.is_some() || before.is_some(),
        before: before.is_some(),
        count: pages.total == Some(true),
        ..LineFilter::default()
    };
    let cursor = match before {
        Some(before) => before.parse().map_err(|()| bad("`before` is not the `previous` of a page")),
        None => query
            .from
            .as_deref()
            .unwrap_or_default()
            .parse()
            .map_err(|()| bad("`from` is not the `next` of a page")),
    };
    Ok((wanted, cursor?))
}

fn failed_steps(run: &Run) -> Vec<StepIx> {
    let failed = |status: StepStatus| matches!(status, StepStatus::Failed | StepStatus::TimedOut);
    let cursor = run.steps.iter().enumerate().filter(|(_, step)| failed(step.status));
    cursor.filter_map(|(place, _)| StepIx::try_from(place).ok()).collect()
}
