//! Looks up workflow and step names, because events contain only ids. The names for a whole batch of events
//! are loaded in advance, so that rendering does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use orc_domain::{BlockIx, Definition, DefinitionId, Recorded, Run, RunId, StepIx, Text};

use crate::{events::view::Names, replica::Cluster};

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
}

struct BlockNames {
    workflow: Text,
    steps: Vec<Text>,
}

impl EventNames {
    /// Looks up the names for some events. An event whose run has been deleted is rendered without names.
    pub async fn load(&mut self, cluster: &Cluster, events: &[Arc<Recorded>]) {
        // Clearing the cache later would drop names that these events need.
        if self.bytes >= KNOWN_BYTES_MAX {
            *self = EventNames::default();
        }
        let runs = events.iter().filter_map(|recorded| recorded.event.run());
        let unknown: BTreeSet<RunId> = runs.filter(|run| !self.runs.contains_key(run)).collect();
        for part in Vec::from_iter(unknown).chunks(READS_MAX) {
            let found = join_all(part.iter().map(|run| definition_of(cluster, *run))).await;
            for (run, found) in part.iter().zip(found) {
                if let Some((definition, row)) = found {
                    self.insert(*run, &definition, row.block);
                    if row.origin.repository_file().is_some() {
                        self.bytes += ENTRY_BYTES + row.workflow.len();
                        self.files.insert(*run, row.workflow.clone());
                    }
                }
            }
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
}

async fn definition_of(cluster: &Cluster, run: RunId) -> Option<(Arc<Definition>, Arc<Run>)> {
    let run = cluster.find_run(run).await.ok()??;
    Some((cluster.find_definition(run.definition).await.ok()??, run))
}
