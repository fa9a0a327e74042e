//! Gives the planning of retries access to live and archived runs.

use std::sync::Arc;

use futures::TryFutureExt;
use orc_actors::{Archive, Inspection, Read};
use orc_domain::{Definition, DefinitionId, ForEachItems, Run, RunId, StepIx};

use super::Cluster;

impl Archive for Cluster {
    fn find_run(&self, id: RunId) -> Read<'_, Option<Arc<Run>>> {
        Box::pin(self.reader().find_run(id).err_into())
    }

    fn find_definition(&self, id: DefinitionId) -> Read<'_, Option<Arc<Definition>>> {
        Box::pin(self.reader().find_definition(id).err_into())
    }

    fn run_with_items<'a>(&'a self, run: &'a Run, step: StepIx) -> Read<'a, Option<(RunId, u32)>> {
        Box::pin(Cluster::run_with_items(self, run, step).err_into())
    }

    fn chunk(&self, run: RunId, step: StepIx, number: u32) -> Read<'_, Option<Arc<ForEachItems>>> {
        Box::pin(Cluster::chunk(self, run, step, number).err_into())
    }

    fn with_state(&self, inspection: Inspection) -> Read<'_, ()> {
        Box::pin(self.reader().inspect(inspection).err_into())
    }
}
