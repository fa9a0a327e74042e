//! Shows collected log lines with the names of their steps.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use orc_api::{LogLine, LogPage, LogReport};
use orc_domain::{
    BlockIx, CHUNK_ITEMS, Definition, NodeId, Role, Run, RunId, StepDef, StepIx, StepKind, TaskId, Text,
    Timestamp,
};
use orc_raft::error::ReadError;

use super::{FoundLine, Gathered, LogCursor, Owner, gaps::CLUSTER};
use crate::{
    render::{self, implied_block},
    replica::Cluster,
};

/// The log lines of a run or task, which are distributed over all nodes.
pub struct Log {
    /// The run or task under which the lines are stored.
    pub owner: Owner,
    /// When the lines can have been written.
    pub(super) lifetime: RangeInclusive<Timestamp>,
    /// The definition of the run, used to look up step names.
    definition: Option<Arc<Definition>>,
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

impl Log {
    pub fn new(
        owner: Owner,
        definition: Option<Arc<Definition>>,
        created: Timestamp,
        ended: Option<Timestamp>,
    ) -> Log {
        Log {
            owner,
            lifetime: created..=ended.unwrap_or(Timestamp(u64::MAX)),
            definition,
            parts: BTreeMap::new(),
        }
    }

    /// Looks up the names of the child runs that wrote the collected lines.
    pub async fn load_part_names(&mut self, cluster: &Cluster, gathered: &Gathered) -> Result<(), ReadError> {
        let of_children = gathered.lines.iter().filter_map(|(_, found)| found.record.task?.step());
        for (child, _) in of_children {
            if !self.parts.contains_key(&child)
                && let Some(part) = self.part(cluster, child).await?
            {
                self.parts.insert(child, part);
            }
        }
        Ok(())
    }

    /// Determines the path of a child run within its parent. Returns `None` if the child or an ancestor has
    /// been deleted.
    async fn part(&self, cluster: &Cluster, child: RunId) -> Result<Option<Part>, ReadError> {
        let (mut name, mut step, mut block) = (String::new(), None, 0);
        let mut at = child;
        while let Some(row) = cluster.find_run(at).await?.filter(|row| row.block > 0) {
            let Some(parent) = &row.parent else { return Ok(None) };
            let Some(around) = cluster.find_run(parent.run).await? else { return Ok(None) };
            let Some(definition) = &self.definition else { return Ok(None) };
            let outer = |place: StepIx| definition.block(around.block).get(usize::from(place));
            let (word, of_step) = match parent.role {
                Role::Item { step, index } => {
                    // Programs read the index in the paths of a `foreach`.
                    let is_matrix = outer(step).is_some_and(
                        |step| matches!(&step.kind, StepKind::ForEach { item, .. } if &**item == "matrix"),
                    );
                    let label =
                        if is_matrix { item_label(cluster, &around, step, index).await? } else { None };
                    let label = label.unwrap_or_else(|| index.to_string().into());
                    (outer(step).map(|step| format!("{}[{label}]", step.id)), outer(step))
                }
                Role::Round { step, index } => (outer(step).map(|step| round_name(step, index)), outer(step)),
                Role::Call { step, index } => {
                    (outer(step).map(|step| format!("{}[{index}]", step.id)), outer(step))
                }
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
        let step = record.step.and_then(|step| self.definition.as_ref()?.steps.get(usize::from(step)));
        LogLine {
            at: render::time(Timestamp(record.at).max(if record.attempt == 0 {
                *self.lifetime.start()
            } else {
                Timestamp(0)
            })),
            node: if node == CLUSTER { "cluster".to_owned() } else { node.to_string() },
            task_id: task.map(|task| task.to_string()),
            run_id: run.map(|run| run.to_string()),
            step_id: step.map(|step| step.id.to_string()),
            part: record.task.and_then(|task| self.part_of(task)),
            attempt: record.attempt,
            stream: record.stream.clone(),
            text: record.text.clone(),
        }
    }

    /// The path of a child run's task within the run, such as `evaluate[7].score`.
    fn part_of(&self, task: TaskId) -> Option<String> {
        let (child, step) = task.step()?;
        let part = self.parts.get(&child)?;
        let definition = self.definition.as_ref()?;
        let inner = definition.block(part.block).get(usize::from(step))?;
        // Omit the inner step's id if it equals the id of the `foreach` step. That is the case for items that
        // consist of a single step.
        Some(match part.step.as_ref() == Some(&inner.id) {
            true => part.name.clone(),
            false => format!("{}.{}", part.name, inner.id),
        })
    }
}

async fn item_label(
    cluster: &Cluster,
    run: &Run,
    step: StepIx,
    index: u32,
) -> Result<Option<Text>, ReadError> {
    let total = run.steps[usize::from(step)].foreach_progress().map_or(0, |progress| progress.total);
    let chunk = cluster.chunk(run.id, step, index / CHUNK_ITEMS).await?;
    Ok(chunk
        .and_then(|chunk| Some(chunk.items.get((index % CHUNK_ITEMS) as usize)?.given.label(index, total))))
}

/// The name of a block's child run. It has a number if the block can run more than once.
fn round_name(step: &StepDef, index: u32) -> String {
    let repeats = step.as_block().is_some_and(|block| block.repeat.is_some() || block.retry.is_some());
    if repeats { format!("{}[{index}]", step.id) } else { step.id.to_string() }
}
