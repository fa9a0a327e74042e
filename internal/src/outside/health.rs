//! Records whether the calls to an outside system succeed, and decides when a failure is worth reporting.

use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Instant,
};

use super::times;

const ERROR_CHARS_MAX: usize = 400;

/// The health of one integration. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Health(Arc<Current>);

type Current = Mutex<Option<Failure>>;

#[derive(Debug)]
struct Failure {
    since: Instant,
    last_error: String,
}

impl Health {
    /// Ends the failure. Returns whether there was one.
    pub fn succeeded(&self) -> bool {
        lock(&self.0).take().is_some()
    }

    /// Begins or continues a failure. Every viewer can read `error`, so it must hold no credential. Returns
    /// whether the error differs from the previous one, and so deserves a line in the log.
    pub fn failed(&self, error: impl Display) -> bool {
        let last_error = Health::one_line(&error.to_string());
        let mut current = lock(&self.0);
        let is_new = current.as_ref().is_none_or(|failure| failure.last_error != last_error);
        let since = current.as_ref().map_or_else(Instant::now, |failure| failure.since);
        *current = Some(Failure { since, last_error });
        is_new
    }

    /// Whether the last call failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        lock(&self.0).is_some()
    }

    /// The last error, if the failure has lasted long enough to be reported.
    #[must_use]
    pub fn lasting_error(&self) -> Option<String> {
        self.lasting_error_at(Instant::now())
    }

    fn lasting_error_at(&self, now: Instant) -> Option<String> {
        let current = lock(&self.0);
        let lasting = current.as_ref().filter(|failure| now >= failure.since + times().lasting);
        lasting.map(|failure| failure.last_error.clone())
    }

    /// Shortens the text of another system, and removes the characters that would control a terminal.
    #[must_use]
    pub fn one_line(error: &str) -> String {
        error.chars().take(ERROR_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
    }
}

/// The integrations of one node. Clones share the list.
#[derive(Clone, Debug, Default)]
pub struct Registry(Arc<Mutex<BTreeMap<String, Weak<Current>>>>);

impl Registry {
    /// Returns the health of `name`. The integration is listed until the last clone is dropped, so a node that
    /// stops leading reports no outdated failure.
    #[must_use]
    pub fn track(&self, name: &str) -> Health {
        let mut listed = lock(&self.0);
        listed.retain(|_, health| health.strong_count() > 0);
        let health = listed.get(name).and_then(Weak::upgrade).unwrap_or_default();
        listed.insert(name.to_owned(), Arc::downgrade(&health));
        Health(health)
    }

    /// The name of each integration, with its lasting error.
    #[must_use]
    pub fn errors(&self) -> BTreeMap<String, Option<String>> {
        lock(&self.0)
            .iter()
            .filter_map(|(name, health)| Some((name.clone(), Health(health.upgrade()?).lasting_error())))
            .collect()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_reported_with_its_last_error_once_it_lasts() {
        let (health, before) = (Health::default(), Instant::now());
        assert!(health.failed("refused"));
        let later = Instant::now() + times().lasting;
        assert!(!health.failed("refused"));
        assert!(health.failed("no\nanswer"));
        assert_eq!(health.lasting_error_at(before), None);
        assert_eq!(health.lasting_error_at(later).as_deref(), Some("no answer"));
        assert!(health.succeeded());
        assert_eq!(health.lasting_error_at(later), None);
    }

    #[test]
    fn an_integration_is_listed_while_it_runs() {
        let registry = Registry::default();
        let health = registry.track("otlp");
        registry.track("otlp").failed("refused");
        assert!(health.is_failing());
        assert_eq!(Vec::from_iter(registry.errors().into_keys()), ["otlp"]);
        drop(health);
        assert!(registry.errors().is_empty());
        assert!(!registry.track("otlp").is_failing());
    }
}
