//! `GET /runs/{id}/logs` and `GET /tasks/{id}/logs`: pages of log lines, collected from all nodes.

pub mod store;
pub mod stream;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use orc_api::{LogLine, LogPage, LogPagesQuery, LogReport, LogsQuery};
use orc_domain::{
    BlockIx, Definition, NodeId, Role, Rules, Run, RunId, StepDef, StepIx, StepStatus, TaskId, Text,
};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
    runs::{paths::implied_block, waiters::Subject},
    task_logs::{FoundLine, Gathered, LineFilter, LogCursor, Owner, gather},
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
    let LogRequest { log, wanted, cursor } = gateway.log_of_run(&call).await?;
    gateway.log_page(log, &wanted, cursor).await
}

/// `GET /tasks/{id}/logs`
pub async fn of_task(gateway: Arc<Gateway>, call: Call) -> Answered {
    let LogRequest { log, wanted, cursor } = gateway.log_of_task(&call).await?;
    gateway.log_page(log, &wanted, cursor).await
}

/// The log lines of a run or task, which are distributed over all nodes.
pub struct Log {
    /// The runs or tasks under which the lines are stored.
    pub owners: Vec<Owner>,
    /// The log ends when this run or task ends.
    pub subject: Subject,
    /// The definition of each run, used to look up step names.
    definitions: BTreeMap<RunId, Arc<Definition>>,
    /// The child runs that write to their parent's log, such as the item `evaluate[7]`.
    parts: BTreeMap<RunId, Part>,
}

/// A child run that executes a part of its parent's definition.
#[derive(Debug, Clone)]
struct Part {
    /// The path of the child run, such as `evaluate[7]`.
    name: String,
    /// The parent's step that the child run executes. `None` for handlers.
    step: Option<Text>,
    /// The block of the definition that contains the child run's steps.
    block: BlockIx,
}

/// A log, the filter for its lines, and the positions to continue from.
pub struct LogRequest {
    log: Log,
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
        let id = run.id;
        wanted.steps = step.map(|step| vec![step]);
        if query.failed == Some(true) {
            let failed = failed_steps(&run);
            let both = |steps: Vec<StepIx>| steps.into_iter().filter(|step| failed.contains(step)).collect();
            wanted.steps = Some(wanted.steps.map_or_else(|| failed.clone(), both));
        }
        let root = self.workflow_run(&run).await?;
        wanted.child = (root != id).then_some(id);
        if root != id && definition.as_ref().is_some_and(|definition| definition.rules_min() >= Rules::V3) {
            wanted.inner = self.inner_runs(run, wanted.steps.as_deref()).await?;
        }
        let definitions = definition.map(|definition| (root, definition)).into_iter().collect();
        let (owners, subject) = (vec![Owner::Run(root)], Subject::Run(id));
        let log = Log { owners, subject, definitions, parts: BTreeMap::new() };
        Ok(LogRequest { log, wanted, cursor })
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
        let (mut owner, mut definitions) = (Owner::from(id), BTreeMap::new());
        match id {
            TaskId::Single(_) => drop(self.task(id).await?),
            TaskId::Step(run, step) => {
                let found = self.run(run).await?;
                if usize::from(step) >= found.steps.len() {
                    return Err(Refusal::not_found(format!(
                        "there is no task {id}: its run has no such step"
                    )));
                }
                wanted.steps = Some(vec![step]);
                let definition = self.cluster.find_definition(found.definition).await?;
                let root = self.workflow_run(&found).await?;
                (owner, wanted.child) = (Owner::Run(root), (root != run).then_some(run));
                definitions.extend(definition.map(|definition| (root, definition)));
            }
        }
        let (owners, subject) = (vec![owner], Subject::Task(id));
        let log = Log { owners, subject, definitions, parts: BTreeMap::new() };
        Ok(LogRequest { log, wanted, cursor })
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
                if steps.is_none_or(|steps| store::step_of(role).is_some_and(|step| steps.contains(&step))) {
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

    /// Looks up the names of the child runs that wrote the collected lines.
    pub async fn load_part_names(&self, log: &mut Log, gathered: &Gathered) -> Result<(), Refusal> {
        let of_children = gathered.lines.iter().filter_map(|(_, found)| found.record.task?.step());
        for (child, _) in of_children {
            if !log.parts.contains_key(&child)
                && let Some(part) = self.part(log, child).await?
            {
                log.parts.insert(child, part);
            }
        }
        Ok(())
    }

    /// Determines the path of a child run within its parent. Returns `None` if the child or an ancestor has
    /// been deleted.
    async fn part(&self, log: &Log, child: RunId) -> Result<Option<Part>, Refusal> {
        let (mut name, mut step, mut block) = (String::new(), None, 0);
        let mut at = child;
        while let Some(row) = self.cluster.find_run(at).await?.filter(|row| row.block > 0) {
            let Some(parent) = &row.parent else { return Ok(None) };
            let Some(around) = self.cluster.find_run(parent.run).await? else { return Ok(None) };
            let Some(definition) = log.definitions.values().next() else { return Ok(None) };
            let outer = |place: StepIx| definition.block(around.block).get(usize::from(place));
            let (word, of_step) = match parent.role {
                Role::Item { step, index } => {
                    (outer(step).map(|step| format!("{}[{index}]", step.id)), outer(step))
                }
                Role::Round { step, index } => (outer(step).map(|step| round_name(step, index)), outer(step)),
                Role::Step(step) => (outer(step).map(|step| step.id.to_string()), outer(step)),
                Role::Handler(job) => (Some(job.name().to_owned()), None),
            };
            let Some(word) = word else { return Ok(None) };
            if at == child {
                (step, block) = (of_step.map(|step| step.id.clone()), row.block);
            }
            let (first, rest) = name.split_once('.').unwrap_or((&name, ""));
            if of_step
                .and_then(|step| implied_block(definition, step))
                .is_some_and(|inner| *inner.id == *first)
            {
                name = rest.to_owned();
            }
            name = if name.is_empty() { word } else { format!("{word}.{name}") };
            at = parent.run;
        }
        Ok((!name.is_empty()).then_some(Part { name, step, block }))
    }

    /// Whether the run or task has ended. Lines that are in transit may still arrive afterwards.
    pub async fn log_has_ended(&self, log: &Log) -> Result<bool, Refusal> {
        Ok(match log.subject {
            Subject::Run(run) => self.run(run).await?.status.is_terminal(),
            Subject::Task(TaskId::Step(run, step)) => {
                let run = self.run(run).await?;
                run.steps.get(usize::from(step)).is_none_or(|step| step.status.is_terminal())
            }
            Subject::Task(task @ TaskId::Single(_)) => self.task(task).await?.status.is_terminal(),
        })
    }

    async fn log_page(&self, mut log: Log, wanted: &LineFilter, mut cursor: LogCursor) -> Answered {
        // Check whether the run or task has ended before reading its lines. In the opposite order, the final
        // page could miss lines that were stored between the read and the check.
        let ended = self.log_has_ended(&log).await?;
        let gathered = gather(&self.cluster, &self.logs, &log.owners, wanted, &mut cursor).await;
        self.load_part_names(&mut log, &gathered).await?;
        Ok(Reply::json(&log.show(&gathered, &cursor, ended)))
    }
}

impl Log {
    pub fn show(&self, gathered: &Gathered, cursor: &LogCursor, ended: bool) -> LogReport {
        let mut report = LogReport::from(LogPage {
            items: gathered.lines.iter().map(|(node, found)| self.line(*node, found)).collect(),
            next: cursor.to_string(),
            more: gathered.more,
            ended: ended && !gathered.more,
            missing: gathered.missing.iter().map(ToString::to_string).collect(),
        });
        (report.previous, report.total) =
            (gathered.previous.as_ref().map(ToString::to_string), gathered.total);
        report
    }

    fn line(&self, node: NodeId, found: &FoundLine) -> LogLine {
        let record = &found.record;
        let task = record.task.or_else(|| found.owner.task(record.step));
        let root = match found.owner {
            Owner::Run(run) => Some(run),
            Owner::Task(_) => None,
        };
        let run = task.and_then(TaskId::step).map(|(run, _)| run).or(root);
        let step = record.step.and_then(|step| self.definitions.get(&root?)?.steps.get(usize::from(step)));
        LogLine {
            at: render::time(orc_domain::Timestamp(record.at)),
            node: node.to_string(),
            task_id: task.map(|task| task.to_string()),
            run_id: run.map(|run| run.to_string()),
            step_id: step.map(|step| step.id.to_string()),
            part: record.task.and_then(|task| self.part_of(task)),
            attempt: record.attempt,
            stream: record.stream.clone(),
            text: record.text.clone(),
        }
    }
}

impl Log {
    /// The path of a child run's task within the run, such as `evaluate[7].score`.
    fn part_of(&self, task: TaskId) -> Option<String> {
        let (child, step) = task.step()?;
        let part = self.parts.get(&child)?;
        let definition = self.definitions.values().next()?;
        let inner = definition.block(part.block).get(usize::from(step))?;
        // Omit the inner step's id if it equals the id of the `foreach` step. That is the case for items that
        // consist of a single step.
        Some(match part.step.as_ref() == Some(&inner.id) {
            true => part.name.clone(),
            false => format!("{}.{}", part.name, inner.id),
        })
    }
}

/// The name of a block's child run. It has a number if the block can run more than once.
fn round_name(step: &StepDef, index: u32) -> String {
    let repeats = step.as_block().is_some_and(|block| block.repeat.is_some() || block.retry.is_some());
    if repeats { format!("{}[{index}]", step.id) } else { step.id.to_string() }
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
