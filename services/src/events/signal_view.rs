//! The public form of the events about the signals in a run's mailbox.

use orc_domain::{Signal, SignalEvent};

use super::view::{EventContent, Names, of_run};

pub(super) fn kind(event: &SignalEvent) -> &'static str {
    match event {
        SignalEvent::SentToKey { .. } => "workflow.signalled",
        SignalEvent::Taken { .. } => "workflow.signalTaken",
        SignalEvent::PassedOn { .. } => "workflow.signalPassedOn",
        SignalEvent::KeyPassed { .. } => "workflow.keyPassedOn",
        SignalEvent::NotTaken { .. } => "workflow.signalNotTaken",
    }
}

pub(super) fn describe(event: &SignalEvent, names: &dyn Names) -> EventContent {
    of_run(event.run(), names).and(|fields| match event {
        SignalEvent::SentToKey { name, data, .. }
        | SignalEvent::NotTaken { name, data, .. }
        | SignalEvent::PassedOn { signal: Signal { name, data, .. }, .. } => {
            fields.text("name", name).carry("data", Some(data))
        }
        SignalEvent::Taken { name, .. } => fields.text("name", name),
        SignalEvent::KeyPassed { to, .. } => fields.text("to", to),
    })
}
