//! Applies the events of connected repositories.

use crate::{Repository, RepositoryCommand, RepositoryEvent, RepositorySettings, State, Text};

pub(super) fn changed(state: &mut State, event: &RepositoryEvent) {
    match event {
        RepositoryEvent::Put { name, settings } => {
            let now = state.meta.now;
            state.repositories.update(name, |row| {
                (row.settings, row.version, row.updated_at) = ((**settings).clone(), row.version + 1, now);
            });
        }
        RepositoryEvent::Removed { name } => removed(state, name),
        RepositoryEvent::EnvironmentSet { name, environment, protection } => {
            super::environment::set(state, name, environment, protection);
        }
        RepositoryEvent::EnvironmentAudienceSet { name, environment, audience } => {
            let key = crate::Environment::key(name, environment);
            state.environments.update(&key, |row| row.audience.clone_from(audience));
        }
        RepositoryEvent::EnvironmentWorkflowsSet { name, environment, after } => {
            let key = crate::Environment::key(name, environment);
            state.environments.update(&key, |row| row.after.clone_from(after));
        }
        RepositoryEvent::EnvironmentWorkersSet { name, environment, workers } => {
            super::reservation::workers_set(state, name, environment, workers.as_ref());
        }
        RepositoryEvent::EnvironmentRemoved { name, environment } => {
            super::environment::removed(state, name, environment);
        }
        RepositoryEvent::EnvironmentHeld { name, environment } => {
            super::environment::held(state, name, environment, true);
        }
        RepositoryEvent::EnvironmentReleased { name, environment } => {
            super::environment::held(state, name, environment, false);
        }
    }
}

fn removed(state: &mut State, name: &Text) {
    super::delivery::repository_removed(state, name);
    super::work_item::repository_removed(state, name);
    super::environment::repository_removed(state, name);
    super::share::repository_removed(state, name);
    super::commit_status::repository_removed(state, name);
    super::access::delete_secrets(state, |scope| scope.repo == *name);
    state.repositories.remove(name);
}

/// Writes the ciphertext of an accepted command. For a new repository, the event then fills in the row.
pub(crate) fn store_credentials(state: &mut State, command: &RepositoryCommand) {
    let (RepositoryCommand::Put { name, credentials: Some(new), .. }
    | RepositoryCommand::Rewrap { name, new, .. }) = command
    else {
        return;
    };
    if state.repositories.update(name, |row| row.credentials = new.clone()).is_none() {
        let row = Repository {
            name: name.clone(),
            id: state.meta.seq + 1,
            settings: RepositorySettings::default(),
            credentials: new.clone(),
            version: 0,
            created_at: state.meta.now,
            updated_at: state.meta.now,
        };
        state.repositories.insert(name.clone(), row);
    }
}
