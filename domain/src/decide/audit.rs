//! Describes an accepted command for the audit.

use alloc::{format, string::ToString};
use core::fmt::Display;

use crate::{
    AccessFact, ArtifactCommand, Command, DeadMessages, DeadSelection, MessageCommand, Operation, RunId,
    State, Subject, Text,
};

const TEXT_BYTES_MAX: usize = 600;

/// Returns `None` if the audit leaves the command out. `duplicate` is the run that answered a start.
#[expect(clippy::too_many_lines, reason = "a table: one entry for each command")]
pub(crate) fn describe(state: &State, command: &Command, duplicate: Option<RunId>) -> Option<AccessFact> {
    let (operation, subject) = match command {
        Command::CreateRun(create) if create.earlier.is_some() => {
            (Operation::RepeatRun, Subject::Run(duplicate.unwrap_or(create.id)))
        }
        Command::CreateRun(create) => (Operation::StartRun, Subject::Run(duplicate.unwrap_or(create.id))),
        Command::CancelRun { run, .. } => (Operation::CancelRun, Subject::Run(*run)),
        Command::PauseRun { run, .. } => (Operation::PauseRun, Subject::Run(*run)),
        Command::ResumeRun { run, .. } => (Operation::ResumeRun, Subject::Run(*run)),
        Command::TerminateRun { run, .. } => (Operation::TerminateRun, Subject::Run(*run)),
        Command::SignalRun { run, .. } => (Operation::SignalRun, Subject::Run(*run)),
        Command::PlayStep { run, .. } => (Operation::PlayStep, Subject::Run(*run)),
        Command::SetVars { run, .. } => (Operation::SetVars, Subject::Run(*run)),

        Command::DecideApproval { run, approved: true, .. } => (Operation::Approve, Subject::Run(*run)),
        Command::DecideApproval { run, .. } => (Operation::Reject, Subject::Run(*run)),
        // Children are deleted before their parent, so the requested run is the last one.
        Command::DeleteEnded(delete) => (Operation::DeleteRun, Subject::Run(*delete.runs.last()?)),
        Command::CreateTasks { tasks } if tasks.first()?.requeued_from.is_some() => {
            (Operation::RequeueTask, several(tasks.iter().filter_map(|task| task.requeued_from)))
        }
        Command::CreateTasks { .. }
        | Command::SetState { .. }
        | Command::Transact(_)
        | Command::Message(MessageCommand::Send(_))
            if !state.access().audit_all =>
        {
            return None;
        }
        Command::CreateTasks { tasks } => (Operation::CreateTask, several(tasks.iter().map(|task| task.id))),
        Command::SetState { key, value: None, .. } => (Operation::DeleteState, named(key)),
        Command::SetState { key, .. } => (Operation::SetState, named(key)),
        Command::Transact(transaction) => {
            (Operation::Transact, several(transaction.writes.iter().map(|write| &write.key)))
        }
        Command::Message(MessageCommand::Send(messages)) => {
            (Operation::SendMessage, several(messages.iter().map(|message| &message.component)))
        }
        Command::Message(MessageCommand::Requeue(which)) => (Operation::RequeueMessage, dead_messages(which)),
        Command::Message(MessageCommand::Drop(which)) => (Operation::DropMessage, dead_messages(which)),
        Command::DropDeadTasks { which } => (Operation::DropTask, dead_tasks(which)),
        Command::CancelTask { task, .. } => (Operation::CancelTask, named(task)),
        Command::SetTaskPriority { task, .. } => (Operation::SetTaskPriority, named(task)),
        Command::PauseAction { action, .. } => (Operation::PauseAction, named(action)),
        Command::ResumeAction { action, .. } => (Operation::ResumeAction, named(action)),
        Command::LimitAction { action, .. } => (Operation::LimitAction, named(action)),
        Command::DrainComponent { component, .. } => (Operation::DrainComponent, named(component)),
        Command::DeregisterComponent { component, .. } => (Operation::DeregisterComponent, named(component)),
        Command::DeleteWorkflow { name, .. } => (Operation::DeleteWorkflow, named(name)),
        Command::PauseWorkflow { name, .. } => (Operation::PauseWorkflow, named(name)),
        Command::ResumeWorkflow { name, .. } => (Operation::ResumeWorkflow, named(name)),
        Command::DeleteSchedule { schedule, .. } => (Operation::DeleteSchedule, named(schedule)),
        Command::PauseSchedule { schedule, .. } => (Operation::PauseSchedule, named(schedule)),
        Command::ResumeSchedule { schedule, .. } => (Operation::ResumeSchedule, named(schedule)),
        Command::PostEvent { kind, .. } => (Operation::PostEvent, named(kind)),
        Command::DeleteSnapshot { snapshot, .. } => (Operation::DeleteSnapshot, named(snapshot)),
        Command::CreateSnapshot(new) => (Operation::CreateSnapshot, named(new.id)),
        Command::RestoreSnapshot(restore) => (Operation::RestoreSnapshot, named(restore.snapshot)),
        Command::RegisterComponent(info) => (Operation::RegisterComponent, named(&info.id)),
        Command::ApplyWorkflow(apply) | Command::ApplyLabelledWorkflow { apply, .. } => {
            (Operation::ApplyWorkflow, named(&apply.name))
        }
        Command::SetSchedule { spec, .. } => (Operation::SetSchedule, named(&spec.id)),
        Command::TriggerSchedule { schedule, .. } | Command::TriggerTitledSchedule { schedule, .. } => {
            (Operation::TriggerSchedule, named(schedule))
        }
        Command::Artifact(ArtifactCommand::DeleteCache(id)) => (Operation::DeleteCache, named(id)),
        Command::Configure(_) => (Operation::Configure, Subject::Cluster),
        Command::RaiseRules { .. } => (Operation::RaiseRules, Subject::Cluster),
        // Access commands have their own events. The others are the work of components and nodes.
        Command::Access(_)
        | Command::By(_)
        | Command::Artifact(_)
        | Command::Message(MessageCommand::Acknowledge { .. } | MessageCommand::Return { .. })
        | Command::CompleteTask { .. }
        | Command::CompleteTaskWithVars { .. }
        | Command::FailTask { .. }
        | Command::FailTaskWithOutput { .. }
        | Command::ConnectComponent { .. }
        | Command::ReconnectComponent { .. }
        | Command::EndSession { .. }
        | Command::EndNodeSessions { .. }
        | Command::RecordEvaluation { .. }
        | Command::FinishMessage { .. }
        | Command::ExpireHeartbeat { .. }
        | Command::ReportStuck { .. }
        | Command::PlanSchedule { .. }
        | Command::DeliverEvent { .. }
        | Command::FollowEvents { .. }
        | Command::StartFromBackup { .. }
        | Command::AdvanceTime
        | Command::Report(_)
        | Command::DebounceRun(_)
        | Command::PlanTitledSchedule(_) => return None,
    };
    Some(AccessFact::Did(operation, subject))
}

fn named(name: impl Display) -> Subject {
    Subject::Named(shortened(&name.to_string()))
}

/// Names the first subject, and counts the others.
fn several(mut names: impl Iterator<Item = impl Display>) -> Subject {
    match (names.next(), names.count()) {
        (None, _) => Subject::Cluster,
        (Some(name), 0) => named(name),
        (Some(name), more) => named(format!("{name} and {more} more")),
    }
}

fn dead_messages(which: &DeadMessages) -> Subject {
    match which {
        DeadMessages::Messages(messages) => several(messages.iter()),
        DeadMessages::Component(component) => named(component),
        DeadMessages::All => Subject::Cluster,
    }
}

fn dead_tasks(which: &DeadSelection) -> Subject {
    match which {
        DeadSelection::Tasks(tasks) => several(tasks.iter()),
        DeadSelection::Action(action) => named(action),
        DeadSelection::All => Subject::Cluster,
    }
}

pub(super) fn shortened(text: &str) -> Text {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].into()
}
