//! P7: every run reaches exactly one terminal status, and nothing happens to the run afterwards.

use alloc::collections::BTreeSet;

use crate::tests::properties::*;

#[derive(Default)]
struct OneEnd {
    open: BTreeSet<RunId>,
    ended: BTreeSet<RunId>,
}

impl Property for OneEnd {
    fn watch(&mut self, happened: &AppliedCommand<'_>) -> Result<(), String> {
        for recorded in happened.events {
            let Some(run) = recorded.event.run() else { continue };
            match &recorded.event {
                // Treat a reused id as a new run, because the state machine cannot detect that an archived
                // run had the same id. In production, the gateway never generates an id twice.
                Event::RunCreated(_) => {
                    self.ended.remove(&run);
                    self.open.insert(run);
                }
                // A health event may follow the end of a run, because it only reports the outcome and changes
                // nothing.
                Event::Health(_) => {}
                _ if self.ended.contains(&run) => {
                    return Err(format!("after the end of {run}: {:?}", recorded.event));
                }
                Event::RunEnded { status, .. } => {
                    if !status.is_terminal() {
                        return Err(format!("{run} ended as {}", status.name()));
                    }
                    self.open.remove(&run);
                    self.ended.insert(run);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn end(&mut self, _: &State) -> Result<(), String> {
        if self.open.is_empty() { Ok(()) } else { Err(format!("never ended: {:?}", self.open)) }
    }
}

#[test]
fn every_run_ends_once() {
    holds::<OneEnd>();
}

#[test]
fn events_after_the_end_of_a_run_are_detected() {
    let broken = breaks::<OneEnd>(|state, _| {
        let ended = state.journal.events.iter().find_map(|recorded| match &recorded.event {
            Event::RunEnded { run, .. } => Some(*run),
            _ => None,
        });
        ended.map(|run| Event::RunTimedOut { run }).into_iter().collect()
    });
    assert!(broken.contains("after the end"), "{broken}");
}
