//! Looks up workflow and step names, because events contain only ids, and the masked values of runs. Both are loaded
//! in advance for a whole batch of events, so that rendering does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use orc_domain::{BlockIx, Definition, DefinitionId, Recorded, Run, RunId, StepIx, Text};
use orc_raft::error::ReadError;

use crate::{events::view::Names, render::masks::RunMasks, replica::Cluster};

/// The maximum size of the names that stay cached for the next batch. Each stream has its own cache.
const KNOWN_BYTES_MAX: usize = 256 << 10;
/// The estimated memory of one run or name, besides the characters.
const ENTRY_BYTES: usize = 64;
/// The number of runs that are looked up together. On a busy node, each read from the disk waits for its turn.
const READS_MAX: usize = 24;

/// The names for the runs that events refer to. It holds no definitions, because each can take megabytes.
#[derive(Default)]
pub struct EventNames {
    runs: BTreeMap<RunId, (DefinitionId, BlockIx)>,
    blocks: BTreeMap<(DefinitionId, BlockIx), BlockNames>,
    /// The names of runs of a commit's file, whose definition may claim any name.
    files: BTreeMap<RunId, Text>,
    bytes: usize,
    /// Only for the current batch, because a run gains masks. Runs without any have no entry.
    masks: BTreeMap<RunId, Arc<RunMasks>>,
}

struct BlockNames {
    workflow: Text,
    steps: Vec<Text>,
}

struct Found {
    row: Arc<Run>,
    top: Arc<Run>,
    /// `None` if the run's names are known, or if its definition has been deleted.
    definition: Option<Arc<Definition>>,
}

impl EventNames {
    /// Looks up the names for some events. An event whose run has been deleted is rendered without names.
    /// After an error, the events may show masked values.
    pub async fn load(&mut self, cluster: &Cluster, events: &[Arc<Recorded>]) -> Result<(), ReadError> {
        // Clearing the cache later would drop names that these events need.
        if self.bytes >= KNOWN_BYTES_MAX {
            *self = EventNames::default();
        }
        self.masks.clear();
        let runs: BTreeSet<RunId> = events.iter().filter_map(|recorded| recorded.event.run()).collect();
        for part in Vec::from_iter(runs).chunks(READS_MAX) {
            let reads = join_all(part.iter().map(|run| look_up(cluster, *run, self.runs.contains_key(run))));
            for read in reads.await {
                if let Some(found) = read? {
                    self.add(&found);
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, Found { row, top, definition }: &Found) {
        if !top.masks.is_empty() {
            let masks =
                self.masks.entry(top.id).or_insert_with(|| Arc::new(RunMasks::new(&top.masks))).clone();
            self.masks.insert(row.id, masks);
        }
        let Some(definition) = definition else { return };
        self.insert(row.id, definition, row.block);
        if row.origin.repository_file().is_some() {
            self.bytes += ENTRY_BYTES + row.workflow.len();
            self.files.insert(row.id, row.workflow.clone());
        }
    }

    fn of(&self, run: RunId) -> Option<&BlockNames> {
        self.blocks.get(self.runs.get(&run)?)
    }

    fn insert(&mut self, run: RunId, definition: &Definition, block: BlockIx) {
        self.runs.insert(run, (definition.id, block));
        self.bytes += ENTRY_BYTES;
        self.blocks.entry((definition.id, block)).or_insert_with(|| {
            let steps: Vec<Text> = definition.block(block).iter().map(|step| step.id.clone()).collect();
            self.bytes +=
                steps.iter().chain([&definition.name]).map(|name| ENTRY_BYTES + name.len()).sum::<usize>();
            BlockNames { workflow: definition.name.clone(), steps }
        });
    }
}

impl Names for EventNames {
    fn step(&self, run: RunId, step: StepIx) -> Option<String> {
        self.of(run)?.steps.get(usize::from(step)).map(ToString::to_string)
    }

    fn workflow(&self, run: RunId) -> Option<String> {
        self.of(run).map(|names| self.files.get(&run).unwrap_or(&names.workflow).to_string())
    }

    fn masks(&self, run: RunId) -> Option<&RunMasks> {
        self.masks.get(&run).map(|masks| &**masks)
    }
}

async fn look_up(cluster: &Cluster, run: RunId, has_names: bool) -> Result<Option<Found>, ReadError> {
    let Some(row) = cluster.find_run(run).await? else { return Ok(None) };
    let definition =
        if has_names { None } else { cluster.find_definition(row.definition).await.ok().flatten() };
    let top = cluster.top_level_run(row.clone()).await?;
    Ok(Some(Found { row, top, definition }))
}
