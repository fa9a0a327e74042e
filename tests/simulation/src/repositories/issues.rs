//! The issues of a repository on the simulated host: their labels, their links and their earlier states.

use std::{collections::BTreeSet, time::Duration};

use orc_api::Timestamp;
use orc_internal::git_host::{
    Answer, BlockingIssue, HostError, Issue, Labeling, NewIssue, Remote, Stage, Tracker,
};

use super::{
    forum::{BOT, FIRST_PULL, ISSUES, WRITERS, wall_clock},
    git::{Id, sha},
    host::{Host, Request},
    lagging::Read,
    repository::Repository,
};
use crate::system::elapsed;

/// An issue from a time on.
#[derive(Clone, Default)]
pub struct Version {
    pub since: Duration,
    pub issue: Issue,
    pub links: BTreeSet<u64>,
    /// Those since the issue was last closed.
    pub labelings: Vec<Labeling>,
    pub edited_at: Timestamp,
    /// The commit that has closed the issue.
    pub closed_by: Option<Id>,
}

impl Version {
    pub fn label(&mut self, name: &str, sender: &str) {
        let (id, at) = (elapsed().as_millis() as u64, wall_clock());
        self.issue.labels = vec![name.to_owned()];
        self.labelings.push(Labeling { id, label: name.to_owned(), sender: sender.to_owned(), at });
    }

    pub fn edit(&mut self, body: String) {
        (self.issue.body, self.edited_at) = (body, wall_clock());
    }

    pub fn close(&mut self, commit: Option<Id>) {
        (self.issue.open, self.closed_by) = (false, commit);
        self.labelings.clear();
    }
}

impl Repository {
    pub fn issue(&self, number: u64) -> Option<&Version> {
        self.forum.issues.get(&number)?.last()
    }

    /// A writer opens the issue with its label.
    pub fn open_issue(&mut self, number: u64, label: &str) {
        self.add_issue(number, WRITERS[0], &format!("Issue {number}"), "Resolve it.");
        self.change_issue(number, |version| version.label(label, WRITERS[0]));
    }

    /// Sends no delivery.
    pub fn add_issue(&mut self, number: u64, author: &str, title: &str, body: &str) {
        let [author, title, body] = [author, title, body].map(str::to_owned);
        let changed_at = wall_clock();
        let issue = Issue { number, title, body, author, open: true, changed_at, ..Issue::default() };
        self.forum.issues.insert(number, vec![Version { since: elapsed(), issue, ..Version::default() }]);
    }

    pub fn close_issue(&mut self, number: u64) {
        self.change_issue(number, |version| version.close(None));
    }

    pub fn change_issue(&mut self, number: u64, change: impl FnOnce(&mut Version)) {
        self.change_issue_quietly(number, change);
        self.announce(format!("{ISSUES}{number}"));
    }

    /// Dates the issue, but sends no delivery.
    pub fn change_issue_quietly(&mut self, number: u64, change: impl FnOnce(&mut Version)) {
        let versions = self.forum.issues.get_mut(&number).expect("only an existing issue changes");
        let mut next = versions[versions.len() - 1].clone();
        (next.since, next.issue.changed_at) = (elapsed(), wall_clock());
        change(&mut next);
        versions.push(next);
    }

    /// Gitea has no delivery for a link.
    pub fn link(&mut self, number: u64, blocker: u64, is_set: bool) {
        self.change_issue_quietly(number, |version| {
            version.links.retain(|other| *other != blocker);
            version.links.extend(is_set.then_some(blocker));
        });
        if !self.is_gitea() {
            self.announce(format!("{ISSUES}{number}"));
        }
    }
}

impl Host {
    fn of_issue<'a, T: Default + Send + 'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        read: impl FnOnce(&Repository, &Version) -> T + Send + 'a,
    ) -> Answer<'a, T> {
        self.answer(remote, move |Request { repository, .. }| {
            Ok(repository.issue(number).map(|version| read(repository, version)).unwrap_or_default())
        })
    }

    fn to_issue<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        change: impl FnOnce(&mut Version) + Send + 'a,
    ) -> Answer<'a, ()> {
        self.execute(remote, move |repository| {
            repository.change_issue(number, change);
            Ok(())
        })
    }
}

impl Tracker for Host {
    fn issue<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Option<Issue>> {
        self.answer(remote, move |Request { repository, .. }| {
            let lags = repository.lagging.receive(Read::Issue).is_some();
            Ok(repository.issue(number).filter(|_| !lags).map(|version| version.issue.clone()))
        })
    }

    fn changed_issues<'a>(&'a self, remote: &'a Remote, since: Timestamp) -> Answer<'a, Vec<Issue>> {
        self.answer(remote, move |Request { repository, .. }| {
            let all = repository.forum.issues.values().filter_map(|versions| versions.last());
            Ok(all.map(|version| version.issue.clone()).filter(|issue| issue.changed_at >= since).collect())
        })
    }

    fn labelings<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<Labeling>> {
        self.of_issue(remote, number, |_, version| version.labelings.clone())
    }

    fn is_edited<'a>(&'a self, remote: &'a Remote, issue: &'a Issue, since: Timestamp) -> Answer<'a, bool> {
        self.of_issue(remote, issue.number, move |_, version| version.edited_at >= since)
    }

    fn has_label<'a>(&'a self, remote: &'a Remote, _: &'a str) -> Answer<'a, bool> {
        self.answer(remote, |_| Ok(true))
    }

    fn create_label<'a>(&'a self, remote: &'a Remote, _: &'a str) -> Answer<'a, ()> {
        self.answer(remote, |_| Ok(()))
    }

    fn may_steer<'a>(&'a self, remote: &'a Remote, login: &'a str) -> Answer<'a, bool> {
        orc_internal::git_host::GitHosts::may_write(self, remote, login)
    }

    fn may_poll_issues<'a>(&'a self, _: &'a Remote) -> Answer<'a, bool> {
        Box::pin(async { Ok(true) })
    }

    fn blockers<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<BlockingIssue>> {
        self.of_issue(remote, number, |repository, version| {
            let describe = |&number: &u64| BlockingIssue {
                name: format!("#{number}"),
                number: Some(number),
                is_open: repository.issue(number).is_some_and(|other| other.issue.open),
                is_pull_request: false,
            };
            version.links.iter().map(describe).collect()
        })
    }

    fn set_blocker<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        blocker: u64,
        is_set: bool,
    ) -> Answer<'a, bool> {
        self.execute(remote, move |repository| {
            repository.link(number, blocker, is_set);
            Ok(true)
        })
    }

    fn closing_commits<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<String>> {
        self.of_issue(remote, number, |repository, version| {
            Vec::from_iter(version.closed_by.map(|commit| sha(repository.history, commit)))
        })
    }

    fn create_issue<'a>(&'a self, remote: &'a Remote, issue: NewIssue<'a>) -> Answer<'a, u64> {
        self.execute(remote, move |repository| {
            let number = repository.forum.issues.keys().last().map_or(1, |last| last + 1);
            if number >= FIRST_PULL {
                return Err(HostError::Invalid("the simulated host has no more numbers".to_owned()));
            }
            repository.add_issue(number, BOT, issue.title, issue.body);
            repository.announce(format!("{ISSUES}{number}"));
            Ok(number)
        })
    }

    fn edit_issue<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        title: &'a str,
        body: &'a str,
    ) -> Answer<'a, ()> {
        self.to_issue(remote, number, move |version| {
            version.issue.title = title.to_owned();
            version.edit(body.to_owned());
        })
    }

    fn add_label<'a>(&'a self, remote: &'a Remote, number: u64, name: &'a str) -> Answer<'a, ()> {
        self.to_issue(remote, number, move |version| version.label(name, BOT))
    }

    fn show_stage<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        stage: Stage,
        _: &'a [(u64, String)],
    ) -> Answer<'a, ()> {
        if matches!(stage, Stage::Started | Stage::InReview) {
            return Box::pin(async { Ok(()) });
        }
        self.execute(remote, move |repository| {
            repository.forum.done.extend((stage == Stage::Done).then_some((number, elapsed())));
            if repository.issue(number).is_some_and(|version| version.issue.open) {
                repository.close_issue(number);
            }
            Ok(())
        })
    }
}
