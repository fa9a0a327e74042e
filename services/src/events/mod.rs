//! The public form of events, which streams, triggers and exporters share, and waits for events.

mod access_view;
mod attempt_view;
mod budget_view;
mod delivery_view;
mod flow_view;
mod journal_view;
mod names;
mod question_view;
mod repository_view;
mod scheduling_view;
mod shared;
mod signal_view;
pub mod view;
pub mod waiters;

pub use names::EventNames;
pub use shared::SharedTexts;
