//! Lets the real planner of retries read a bare state, which keeps its ended rows.

use std::{future::ready, sync::Arc};

use futures::FutureExt;
use orc_actors::{Archive, Inspection, Read};
use orc_domain::{Definition, DefinitionId, ForEachItems, Run, RunId, State, StepIx};
use parking_lot::Mutex;

pub struct BareArchive {
    state: Mutex<State>,
    definition: Arc<Definition>,
}

/// Lends the state to a plan, which never has to wait.
pub fn plan<T>(
    state: &mut State,
    definition: &Arc<Definition>,
    plan: impl AsyncFnOnce(&BareArchive) -> T,
) -> T {
    let archive = BareArchive { state: Mutex::new(std::mem::take(state)), definition: definition.clone() };
    let planned = plan(&archive).now_or_never().expect("all reads are ready");
    *state = archive.state.into_inner();
    planned
}

impl Archive for BareArchive {
    fn find_run(&self, id: RunId) -> Read<'_, Option<Arc<Run>>> {
        ready(Ok(self.state.lock().runs.latest(&id).map(|run| Arc::new(Run::clone(run))))).boxed()
    }

    fn find_definition(&self, _: DefinitionId) -> Read<'_, Option<Arc<Definition>>> {
        ready(Ok(Some(self.definition.clone()))).boxed()
    }

    fn run_with_items<'a>(&'a self, run: &'a Run, step: StepIx) -> Read<'a, Option<(RunId, u32)>> {
        ready(Ok(run.steps[usize::from(step)].foreach_progress().map(|items| (run.id, items.total)))).boxed()
    }

    fn chunk(&self, run: RunId, step: StepIx, number: u32) -> Read<'_, Option<Arc<ForEachItems>>> {
        let state = self.state.lock();
        let chunk = state.foreach_items.latest(&(run, step, number as u16));
        ready(Ok(chunk.map(|chunk| Arc::new(ForEachItems::clone(chunk))))).boxed()
    }

    fn with_state(&self, inspection: Inspection) -> Read<'_, ()> {
        inspection(&self.state.lock());
        ready(Ok(())).boxed()
    }
}
