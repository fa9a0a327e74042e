//! Decisions that depend on the caller of a command: whether its credential has ended, which components it
//! owns, and which runs it has started. Unless access is on, a caller only gives a command its name.

use alloc::format;

use crate::{
    AccessCommand, AccessMode, AccessRejection, Author, Caller, Command, ComponentId, CreateRun, Event,
    Expect, LOCAL_NAME, MessageCommand, Rejection, RepositoryCommand, RuleChange, SignInCommand, State,
    TaskId, Text, Token, TokenKind, USER_LABEL,
    decide::{Decided, access, component, legacy, trust},
    model::component::{REPOSITORIES_LABEL, WORKFLOWS_LABEL},
    state::access::add_starter,
};

/// Returns the author of a command that has a caller. This check precedes idempotent replays.
pub(crate) fn identify(state: &State, command: &Command) -> Result<Option<Author>, Rejection> {
    let Command::By(by) = command else { return Ok(None) };
    legacy::reject_access(state)?;
    let name = match by.caller {
        Caller::Token(id) => state
            .valid_token(&id)
            .filter(|row| matches!(row.kind, TokenKind::Token | TokenKind::Session))
            .map(|row| row.name.clone()),
        Caller::Attempt(task, token) => {
            state.tasks.get(&task).filter(|row| row.is_current(token)).map(|_| format!("task:{task}").into())
        }
        Caller::Local(_) => Some(LOCAL_NAME.into()),
        Caller::Claim(id) => {
            state.components.get(&id.component()).and_then(|row| Some(row.claim.as_ref()?.holder.clone()))
        }
    };
    match name {
        Some(name) => Ok(Some(Author { name, caller: by.caller, request_id: by.request_id.clone() })),
        None if state.access().mode == AccessMode::On || changes_rights(&by.command) => {
            Err(AccessRejection::CallerEnded.into())
        }
        None => Ok(None),
    }
}

/// Whether the caller's credential must be valid in every mode.
fn changes_rights(command: &Command) -> bool {
    let Command::Access(command) = command else { return false };
    !matches!(
        **command,
        AccessCommand::SetSecret { .. }
            | AccessCommand::SetScopedSecret { .. }
            | AccessCommand::DeleteSecret { .. }
            | AccessCommand::Note(_)
    )
}

/// Like [`decide`](super::decide), for a command whose caller is known.
pub(crate) fn decide_by(state: &State, command: &Command, by: &Author) -> Decided {
    if let Some(component) = acting_component(state, command) {
        // Unlike a token, a claim has no right to the components without an owner.
        if matches!(by.caller, Caller::Claim(id) if id.component() != *component) {
            return Err(Rejection::ClaimClosed { component: component.clone() });
        }
        check_owner(state, component, Some(&by.name))?;
    }
    let needs_recent_sign_in = approver(command).is_some()
        || (changes_protection(command) && state.has(RuleChange::ProtectionsNeedRecentSignIn));
    if needs_recent_sign_in && state.access().mode == AccessMode::On {
        super::sign_in::check_recent(state, by)?;
    }
    match command {
        Command::Access(command) => access::decide(state, command, Some(by)),
        Command::Delivery(command) => super::delivery::decide(state, command, Some(&by.name)),
        Command::RegisterComponent(info) => {
            let mut info = info.clone();
            info.labels.insert(USER_LABEL.into(), by.name.clone());
            if let Caller::Token(id) = by.caller
                && let Some(token) = state.tokens.get(&id)
            {
                info.labels.extend(token.worker_limit().map(|limit| (Text::from(WORKFLOWS_LABEL), limit)));
                info.labels
                    .extend(token.repository_limit().map(|limit| (Text::from(REPOSITORIES_LABEL), limit)));
            }
            component::register(state, &info)
        }
        _ if approver(command).is_some_and(|name| *name != by.name)
            && state.access().mode == AccessMode::On =>
        {
            Err(AccessRejection::OtherName { name: by.name.clone() }.into())
        }
        Command::CreateRun(_)
        | Command::TriggerSchedule { .. }
        | Command::TriggerTitledSchedule { .. }
        | Command::TriggerLabelledSchedule { .. } => {
            let mut events = trust::decide_for(state, command, by)?;
            for event in &mut events {
                if let Event::RunCreated(create) = event {
                    name_starters(state, create, by);
                }
            }
            Ok(events)
        }
        _ => trust::decide_for(state, command, by),
    }
}

/// Whether the command could get a deployment past its approval, or hand out a credential that could.
fn changes_protection(command: &Command) -> bool {
    match command {
        Command::Access(command) => match &**command {
            AccessCommand::SignIn(command) => matches!(command, SignInCommand::Grant(_)),
            other => matches!(
                other,
                AccessCommand::SetMode { .. }
                    | AccessCommand::AddToken(_)
                    | AccessCommand::AddInvite { .. }
                    | AccessCommand::SetSecret { .. }
                    | AccessCommand::SetScopedSecret { .. }
                    | AccessCommand::DeleteSecret { .. }
                    | AccessCommand::SetSealedSetting { .. }
            ),
        },
        Command::Repository(command) => matches!(
            **command,
            RepositoryCommand::Put { expect: Expect::Any | Expect::Present | Expect::Version(_), .. }
                | RepositoryCommand::SetEnvironment { .. }
                | RepositoryCommand::RemoveEnvironment { .. }
                | RepositoryCommand::ReleaseEnvironment { .. }
        ),
        _ => false,
    }
}

fn approver(command: &Command) -> Option<&Text> {
    match command {
        Command::DecideApproval { by, .. } => Some(by),
        Command::DecideShown(decision) => Some(&decision.by),
        _ => None,
    }
}

/// The component for which a command speaks. A stale result has none, and is rejected as stale.
fn acting_component<'a>(state: &'a State, command: &'a Command) -> Option<&'a ComponentId> {
    let assignee = |task: &TaskId, token: &Token| {
        let assignment = state.tasks.get(task)?.assignment.as_ref()?;
        (assignment.token == *token).then_some(&assignment.component)
    };
    match command {
        Command::ConnectComponent { component, .. } | Command::ReconnectComponent { component, .. } => {
            Some(component)
        }
        Command::OpenSession(open) => Some(&open.component),
        Command::RegisterComponent(info) => Some(&info.id),
        Command::ReportClaims { pool, .. } => Some(pool),
        Command::CompleteTask { task, token, .. }
        | Command::CompleteTaskWithVars { task, token, .. }
        | Command::FailTask { task, token, .. }
        | Command::ExtendAttempt { task, token, .. }
        | Command::FailTaskWithOutput { task, token, .. } => assignee(task, token),
        Command::EndAttempt(end) => assignee(&end.task, &end.token),
        Command::Journal(command) if let crate::JournalCommand::Write(write) = &**command => {
            assignee(&write.task, &write.token)
        }
        Command::AskQuestion(ask) => assignee(&ask.task, &ask.token),
        Command::Message(
            MessageCommand::Acknowledge { message, .. } | MessageCommand::Return { message, .. },
        ) => state.indexes.messages.place_of(*message).map(|(component, _)| component),
        _ => None,
    }
}

/// While access is on, rejects every name but that of the component's owner, if it has one.
pub(super) fn check_owner(
    state: &State,
    id: &ComponentId,
    name: Option<&Text>,
) -> Result<(), AccessRejection> {
    match state.components.get(id).and_then(|component| component.holder()) {
        Some(owner) if Some(owner) != name && state.access().mode == AccessMode::On => {
            Err(AccessRejection::NotOwner { component: id.clone(), owner: owner.clone() })
        }
        Some(_) | None => Ok(()),
    }
}

/// Labels a new run with its user. A repeated run comes with the labels of the earlier run, whose users remain
/// starters. A task acts for the starters of its own run, and within its cache scope.
fn name_starters(state: &State, create: &mut CreateRun, by: &Author) {
    let labels = &mut create.labels;
    let earlier_user = labels.remove(USER_LABEL).filter(|_| create.earlier.is_some());
    match by.caller {
        Caller::Token(_) | Caller::Local(_) | Caller::Claim(_) => {
            labels.insert(USER_LABEL.into(), by.name.clone());
        }
        Caller::Attempt(task, _) => {
            if let Some((run, _)) = task.step() {
                state.pass_on_starters(run, labels);
                state.pass_on_cache_scope(run, labels);
            }
        }
    }
    if let Some(user) = earlier_user {
        add_starter(labels, &user);
    }
}
