//! The system that deployments write to. It checks no fencing token, like most real ones.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use crate::harness::Harness;

pub struct Target {
    harness: Rc<Harness>,
    environments: RefCell<BTreeMap<String, Environment>>,
    /// The number of scripts that ended while their worker had no session.
    unseen_count: Cell<usize>,
}

#[derive(Default)]
struct Environment {
    writer: Option<&'static str>,
    commits: Vec<usize>,
}

impl Target {
    pub fn new(harness: &Rc<Harness>) -> Rc<Target> {
        Rc::new(Target {
            harness: harness.clone(),
            environments: RefCell::default(),
            unseen_count: Cell::new(0),
        })
    }

    pub(super) fn begin(&self, name: &str, commit: usize, worker: &'static str) {
        let mut environments = self.environments.borrow_mut();
        let environment = environments.entry(name.to_owned()).or_default();
        if let Some(other) = environment.writer.replace(worker) {
            self.violate(format!("law 4: {other} and {worker} write to {name} at once"));
        }
        if let Some(earlier) = environment.commits.last().filter(|earlier| **earlier >= commit) {
            self.violate(format!("law 10: {name} gets commit {commit} after commit {earlier}"));
        }
        environment.commits.push(commit);
    }

    pub(super) fn end(&self, name: &str, has_session: bool) {
        self.environments.borrow_mut().entry(name.to_owned()).or_default().writer = None;
        self.unseen_count.set(self.unseen_count.get() + usize::from(!has_session));
    }

    pub(super) fn violate(&self, violation: String) {
        self.harness.violations.borrow_mut().push(violation);
    }

    pub(super) fn commits_of(&self, name: &str) -> Vec<usize> {
        self.environments
            .borrow()
            .get(name)
            .map(|environment| environment.commits.clone())
            .unwrap_or_default()
    }

    /// The number of all scripts, and of those that ended during a break.
    pub(super) fn counts(&self) -> (usize, usize) {
        let environments = self.environments.borrow();
        (environments.values().map(|environment| environment.commits.len()).sum(), self.unseen_count.get())
    }
}
