//! Applies the events of access control.

use alloc::vec::Vec;
use core::time::Duration;

use crate::{
    AccessCommand, AccessEvent, AccessFact, Author, Operation, SealedSetting, SecretScope, State,
    StoredSecret, Subject,
    state::access::{SETTINGS_KEY, add_starter},
};

/// An ended token stays for a while, so that its holder learns why it is refused.
const ENDED_KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3600);
/// Sign-ins end every day, and their rows can be large.
const ENDED_SIGN_IN_KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
const ENDED_MAX: usize = 1_000;

pub(super) fn changed(state: &mut State, event: &AccessEvent) {
    let now = state.meta.now;
    match &event.fact {
        AccessFact::ModeSet(settings) => state.access_settings.insert(SETTINGS_KEY, *settings),
        AccessFact::Added(row) => {
            remove_ended(state);
            state.tokens.insert(row.id, (**row).clone());
        }
        AccessFact::Revoked { id, .. } | AccessFact::Joined { invite: id, .. } => {
            state.tokens.update(id, |row| row.revoked_at = Some(now));
        }
        AccessFact::SecretDeleted { name } => state.secrets.remove(name),
        AccessFact::SignIn(fact) => super::sign_in::changed(state, fact),
        AccessFact::Did(Operation::PlayStep, Subject::Run(run))
        | AccessFact::Changed(Operation::SetVars, Subject::Run(run), _) => {
            // The top-level run gets the name, because an approval may follow outside the step's block. The step
            // may have ended its block within this command.
            let runs = core::iter::successors(state.runs.latest(run), |run| {
                state.runs.latest(&run.parent.as_ref()?.run)
            });
            let top = runs.last().map(|run| run.id).filter(|run| state.runs.contains(run));
            if let (Some(top), Some(by)) = (top, &event.by) {
                state.change_run(top, |run| add_starter(&mut run.labels, &by.name));
            }
        }
        // See `store_secret`.
        AccessFact::SecretSet { .. } | AccessFact::SecretRewrapped { .. } => {}
        AccessFact::Did(..)
        | AccessFact::Changed(..)
        | AccessFact::Decided(..)
        | AccessFact::Noted(_)
        | AccessFact::Refused(_) => {}
    }
}

fn remove_ended(state: &mut State) {
    let now = state.meta.now;
    let ended = state.tokens.iter().filter(|(_, row)| !row.is_valid(now));
    let mut ended: Vec<_> =
        ended.filter_map(|(id, row)| Some((row.revoked_at.or(row.expires_at)?, *id))).collect();
    ended.sort_unstable();
    for (newer, (at, id)) in ended.iter().rev().enumerate() {
        let is_sign_in = state.tokens.get(id).is_some_and(|row| row.sign_in.is_some());
        let kept_for = if is_sign_in { ENDED_SIGN_IN_KEPT_FOR } else { ENDED_KEPT_FOR };
        if newer >= ENDED_MAX || now.since(*at) >= kept_for {
            state.tokens.remove(id);
        }
    }
}

/// Writes the ciphertext of an accepted command. Events do not carry it, because they outlast the deletion of
/// the secret and the rotation of its key.
pub(crate) fn store_secret(state: &mut State, command: &AccessCommand, by: Option<&Author>) {
    let (name, sealed, workflows, scope) = match command {
        AccessCommand::SetSecret { name, sealed, workflows } => (name, sealed, workflows.clone(), None),
        AccessCommand::SetScopedSecret { name, sealed, scope } => {
            (name, sealed, Vec::new(), Some(scope.clone()))
        }
        AccessCommand::RewrapSecret { name, new, .. } => {
            state.secrets.update(name, |secret| secret.sealed = new.clone());
            return;
        }
        _ => return store_setting(state, command),
    };
    let (known, now) = (state.secrets.get(name), state.meta.now);
    let secret = StoredSecret {
        name: name.clone(),
        sealed: sealed.clone(),
        workflows,
        version: known.map_or(1, |known| known.version + 1),
        created_at: known.map_or(now, |known| known.created_at),
        updated_at: now,
        updated_by: by.map(|by| by.name.clone()),
        scope,
    };
    state.secrets.insert(name.clone(), secret);
}

fn store_setting(state: &mut State, command: &AccessCommand) {
    match command {
        AccessCommand::SetSealedSetting { name, new: Some(sealed), .. } => {
            let row = SealedSetting { sealed: sealed.clone(), is_from_backup: false };
            state.sealed_settings.insert(name.clone(), row);
        }
        AccessCommand::SetSealedSetting { name, old: Some(_), .. } => state.sealed_settings.remove(name),
        AccessCommand::RewrapSealedSetting { name, new, .. } => {
            state.sealed_settings.update(name, |row| row.sealed = new.clone());
        }
        _ => {}
    }
}

pub(crate) fn mark_restored_settings(state: &mut State) {
    let names: Vec<_> = state.sealed_settings.iter().map(|(name, _)| name.clone()).collect();
    for name in names {
        state.sealed_settings.update(&name, |row| row.is_from_backup = true);
    }
}

pub(super) fn delete_secrets(state: &mut State, is_gone: impl Fn(&SecretScope) -> bool) {
    let gone = state.secrets.iter().filter(|(_, row)| row.scope.as_ref().is_some_and(&is_gone));
    let names: Vec<_> = gone.map(|(name, _)| name.clone()).collect();
    for name in names {
        state.secrets.remove(&name);
    }
}
