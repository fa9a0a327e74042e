//! Sends each call about issues to Linear if the repository has a team there, and otherwise to its git host.

use orc_client::wire::Timestamp;
use orc_internal::git_host::{
    Answer, BlockingIssue, GitHosts, HostError, Issue, Labeling, NewIssue, Picture, Remote, Stage, Tracker,
};

use super::Hosts;
use crate::linear::tracker::Team;

/// Calls the method of this name on the team or on the host's repository.
macro_rules! by_tracker {
    ($hosts:ident, $remote:ident, $($call:tt)+) => {
        Box::pin(async move {
            match $hosts.team($remote)? {
                Some(team) => team.$($call)+.await,
                None => $hosts.hosted($remote).await?.$($call)+.await,
            }
        })
    };
}

impl Hosts {
    pub(super) fn team<'a>(&self, remote: &'a Remote) -> Result<Option<Team<'a>>, HostError> {
        remote.linear.as_ref().map(|access| self.teams.open(self.http()?, access)).transpose()
    }

    fn own_team<'a>(&self, remote: &'a Remote) -> Result<Team<'a>, HostError> {
        self.team(remote)?
            .ok_or_else(|| HostError::Invalid("the repository has no team in Linear".to_owned()))
    }
}

impl Tracker for Hosts {
    fn issue<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Option<Issue>> {
        by_tracker!(self, remote, issue(number))
    }

    fn changed_issues<'a>(&'a self, remote: &'a Remote, since: Timestamp) -> Answer<'a, Vec<Issue>> {
        Box::pin(async move {
            match self.team(remote)? {
                Some(team) => team.changed_issues(since).await,
                None => self.hosted(remote).await?.changed_issues(since, &self.issues).await,
            }
        })
    }

    fn labelings<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<Labeling>> {
        by_tracker!(self, remote, labelings(number))
    }

    fn is_edited<'a>(&'a self, remote: &'a Remote, issue: &'a Issue, since: Timestamp) -> Answer<'a, bool> {
        by_tracker!(self, remote, is_edited(issue, since))
    }

    fn has_label<'a>(&'a self, remote: &'a Remote, name: &'a str) -> Answer<'a, bool> {
        by_tracker!(self, remote, has_label(name))
    }

    fn create_label<'a>(&'a self, remote: &'a Remote, name: &'a str) -> Answer<'a, ()> {
        by_tracker!(self, remote, create_label(name))
    }

    fn may_steer<'a>(&'a self, remote: &'a Remote, login: &'a str) -> Answer<'a, bool> {
        Box::pin(async move {
            match self.team(remote)? {
                Some(team) => team.is_member(login).await,
                None => self.may_write(remote, login).await,
            }
        })
    }

    fn may_poll_issues<'a>(&'a self, remote: &'a Remote) -> Answer<'a, bool> {
        Box::pin(async move {
            match self.team(remote)? {
                Some(team) => Ok(team.may_poll()),
                None => self.may_poll(remote).await,
            }
        })
    }

    fn blockers<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<BlockingIssue>> {
        by_tracker!(self, remote, blockers(number))
    }

    fn set_blocker<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        blocker: u64,
        is_set: bool,
    ) -> Answer<'a, bool> {
        by_tracker!(self, remote, set_blocker(number, blocker, is_set))
    }

    fn closing_commits<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<String>> {
        Box::pin(async move {
            match remote.linear {
                // Any member can complete an issue, and Linear names no commit.
                Some(_) => Ok(Vec::new()),
                None => self.hosted(remote).await?.closing_commits(number).await,
            }
        })
    }

    fn create_issue<'a>(&'a self, remote: &'a Remote, issue: NewIssue<'a>) -> Answer<'a, u64> {
        by_tracker!(self, remote, create_issue(issue))
    }

    fn set_parent<'a>(&'a self, remote: &'a Remote, number: u64, parent: u64) -> Answer<'a, ()> {
        Box::pin(async move {
            match remote.linear {
                Some(_) => Ok(()),
                None => self.hosted(remote).await?.set_parent(number, parent).await,
            }
        })
    }

    fn edit_issue<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        title: &'a str,
        body: &'a str,
    ) -> Answer<'a, ()> {
        by_tracker!(self, remote, edit_issue(number, title, body))
    }

    fn add_label<'a>(&'a self, remote: &'a Remote, number: u64, name: &'a str) -> Answer<'a, ()> {
        by_tracker!(self, remote, add_label(number, name))
    }

    fn show_stage<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        stage: Stage,
        pulls: &'a [(u64, String)],
    ) -> Answer<'a, ()> {
        Box::pin(async move {
            match (self.team(remote)?, stage) {
                (Some(team), _) => team.show_stage(number, stage, pulls).await,
                (None, Stage::Started | Stage::InReview) => Ok(()),
                (None, Stage::Done | Stage::Dropped) => {
                    self.hosted(remote).await?.close_issue(number, stage).await
                }
            }
        })
    }

    fn pictures<'a>(&'a self, remote: &'a Remote, number: u64, text: &'a str) -> Answer<'a, Vec<Picture>> {
        Box::pin(async move {
            match self.team(remote)? {
                Some(team) => team.pictures(text).await,
                None => self.hosted(remote).await?.pictures(self.http()?, number, text).await,
            }
        })
    }

    fn check_team<'a>(&'a self, remote: &'a Remote) -> Answer<'a, (String, Option<String>)> {
        Box::pin(async move { self.own_team(remote)?.check().await })
    }

    fn set_team_hook<'a>(
        &'a self,
        remote: &'a Remote,
        url: &'a str,
        secret: Option<&'a str>,
    ) -> Answer<'a, Option<String>> {
        Box::pin(async move { self.own_team(remote)?.set_hook(url, secret).await })
    }
}
