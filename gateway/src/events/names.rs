//! Looks up workflow and step names, because events contain only ids. The names for a whole batch of events
//! are loaded in advance, so that rendering does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use orc_domain::{BlockIx, Definition, Recorded, RunId, StepIx};

use crate::{Gateway, events::view::Names};

/// The maximum number of runs whose definitions stay cached for the next batch.
const KNOWN_MAX: usize = 1_024;
/// The number of runs that are looked up together. On a busy node, each read from the disk waits for its turn.
const READS_MAX: usize = 24;

/// The workflow definitions of the runs that events refer to.
#[derive(Default)]
pub struct EventNames(BTreeMap<RunId, (Arc<Definition>, BlockIx)>);

impl Names for EventNames {
    fn step(&self, run: RunId, step: StepIx) -> Option<String> {
        let (definition, block) = self.0.get(&run)?;
        definition.block(*block).get(usize::from(step)).map(|step| step.id.to_string())
    }

    fn workflow(&self, run: RunId) -> Option<String> {
        self.0.get(&run).map(|(definition, _)| definition.name.to_string())
    }
}

impl Gateway {
    /// Looks up the names for some events. An event whose run has been deleted is rendered without names.
    pub async fn load_event_names(&self, events: &[Arc<Recorded>], known: &mut EventNames) {
        // Clearing the cache later would drop names that these events need.
        if known.0.len() >= KNOWN_MAX {
            known.0.clear();
        }
        let runs = events.iter().filter_map(|recorded| recorded.event.run());
        let unknown: BTreeSet<RunId> = runs.filter(|run| !known.0.contains_key(run)).collect();
        for part in Vec::from_iter(unknown).chunks(READS_MAX) {
            let found = join_all(part.iter().map(|run| self.definition_of(*run))).await;
            known.0.extend(part.iter().zip(found).filter_map(|(run, found)| Some((*run, found?))));
        }
    }

    async fn definition_of(&self, run: RunId) -> Option<(Arc<Definition>, BlockIx)> {
        let run = self.cluster.find_run(run).await.ok()??;
        Some((self.cluster.find_definition(run.definition).await.ok()??, run.block))
    }
}
