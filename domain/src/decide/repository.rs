//! Decisions about connected repositories: adding, changing and removing them.

use alloc::{boxed::Box, format, string::ToString, vec, vec::Vec};

use crate::{
    ArtifactDeletion, ArtifactEvent, Event, Expect, Limited, Rejection, Repository, RepositoryCommand,
    RepositoryEvent, RepositoryRejection, RepositorySettings, Rules, Run, State, Text,
    decide::{Decided, holds, run},
    pattern::Pattern,
};

const LIST_LENGTH_MAX: usize = 32;
const TEXT_BYTES_MAX: usize = 2_048;
const CREDENTIALS_BYTES_MAX: usize = 16 * 1_024;

pub(super) fn decide(state: &State, command: &RepositoryCommand) -> Decided {
    if state.rules() < Rules::V5 {
        return Err(Rejection::Invalid("repositories need newer rules: run `orc cluster upgrade`".into()));
    }
    match command {
        RepositoryCommand::Put { name, settings, credentials, expect } => {
            check_place(state, name, *expect)?;
            settings.check()?;
            let sealed = match credentials {
                Some(sealed) => sealed,
                None => &known(state, name)?.credentials,
            };
            if sealed.bytes.len() > CREDENTIALS_BYTES_MAX {
                let message = format!("the credentials have more than {CREDENTIALS_BYTES_MAX} bytes");
                return Err(Rejection::Invalid(message));
            }
            let put = RepositoryEvent::Put { name: name.clone(), settings: settings.clone() };
            Ok(vec![Event::Repository(Box::new(put))])
        }
        RepositoryCommand::Remove { name } => Ok(remove(state, known(state, name)?)),
        RepositoryCommand::SetEnvironment { name, environment, change } => {
            super::environment::set(state, name, environment, change)
        }
        RepositoryCommand::RemoveEnvironment { name, environment } => {
            super::environment::remove(state, name, environment)
        }
        RepositoryCommand::ReleaseEnvironment { name, environment } => {
            super::environment::release(state, name, environment)
        }
        RepositoryCommand::PauseSchedule { schedule } => super::delivery::pause_schedule(state, schedule),
        RepositoryCommand::ResumeSchedule { schedule, cron, timezone, next } => {
            super::delivery::resume_schedule(state, schedule, cron, timezone, *next)
        }
        RepositoryCommand::Rewrap { name, old, .. } => match known(state, name)?.credentials == *old {
            true => Ok(Vec::new()),
            false => Err(RepositoryRejection::Changed(name.clone()).into()),
        },
    }
}

pub(super) fn known<'a>(state: &'a State, name: &Text) -> Result<&'a Repository, RepositoryRejection> {
    state.repositories.get(name).ok_or_else(|| RepositoryRejection::Unknown(name.clone()))
}

fn check_place(state: &State, name: &Text, expect: Expect) -> Result<(), Rejection> {
    if !Repository::is_name(name) {
        let rule = "the name of a repository has at most 200 letters, digits and `._-/`, as in acme/shop";
        return Err(Rejection::Invalid(rule.into()));
    }
    match state.repositories.get(name).map(|row| row.version) {
        None if !holds(expect, None) => Err(RepositoryRejection::Unknown(name.clone()).into()),
        None if state.repositories.len() >= Repository::COUNT_MAX as usize => {
            Err(Rejection::LimitExceeded { what: Limited::Repositories, limit: Repository::COUNT_MAX })
        }
        version if holds(expect, version) => Ok(()),
        _ if expect == Expect::Absent => Err(RepositoryRejection::Exists(name.clone()).into()),
        _ => Err(RepositoryRejection::Changed(name.clone()).into()),
    }
}

impl RepositorySettings {
    /// Checks the lengths and the patterns.
    pub fn check(&self) -> Result<(), Rejection> {
        let RepositorySettings {
            url, clone_url, api_url, path, default_branch, trusted_tags, grants, ..
        } = self;
        let lists = [&grants.state, &grants.events, &grants.workflows, &grants.actions];
        let mut lengths = lists.into_iter().map(Vec::len).chain([
            trusted_tags.len(),
            grants.workers.len(),
            grants.submodules.len(),
        ]);
        let mut texts = [url, clone_url, api_url, path, default_branch]
            .into_iter()
            .chain(self.hook_id.iter().chain(&self.hook_url).chain(&self.hook_base))
            .chain(grants.workers.keys().chain(grants.workers.values()))
            .chain(&grants.submodules)
            .chain(trusted_tags);
        if lengths.any(|length| length > LIST_LENGTH_MAX) || texts.any(|text| text.len() > TEXT_BYTES_MAX) {
            return Err(Rejection::Invalid(format!(
                "a setting of a repository has at most {LIST_LENGTH_MAX} values of {TEXT_BYTES_MAX} bytes"
            )));
        }
        for pattern in lists.into_iter().flatten() {
            pattern.parse::<Pattern>().map_err(|error| Rejection::Invalid(error.to_string()))?;
        }
        Ok(())
    }
}

fn remove(state: &State, repository: &Repository) -> Vec<Event> {
    let reason = Text::from("its repository was removed");
    let is_own =
        |run: &&Run| run.parent.is_none() && run.origin.git.as_ref().is_some_and(|git| git.is_of(repository));
    let own = state.runs_with_commit().filter(is_own);
    let removed = Event::Repository(Box::new(RepositoryEvent::Removed { name: repository.name.clone() }));
    let caches = state.caches().into_iter().filter(|file| file.scope.repo_id == Some(repository.id));
    let ids: Vec<_> = caches.map(|file| file.id()).collect();
    let mut events: Vec<_> =
        own.flat_map(|own| run::cancel(state, own.id, &reason).unwrap_or_default()).collect();
    if !ids.is_empty() {
        events.push(Event::Artifact(ArtifactEvent::Deleted { ids, cause: ArtifactDeletion::Requested }));
    }
    events.push(removed);
    events
}
