//! A thread of comments, with the comments that `orc` keeps there and the rights of its authors.

use orc_internal::git_host::{GitHosts, HostError, Remote, Thread};

const LOOKUPS_MAX: usize = 50;

#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) hosts: &'a dyn GitHosts,
    pub(super) remote: &'a Remote,
    pub(super) thread: Thread,
}

impl Place<'_> {
    /// Writes or replaces a comment, and returns its id. The marker finds a comment whose id was lost.
    pub(super) async fn show(self, known: Option<u64>, marker: &str, text: &str) -> Result<u64, HostError> {
        let (Place { hosts, remote, thread }, body) = (self, format!("{text}\n\n{marker}"));
        let known = match known {
            Some(id) => Some(id),
            None => self.find(marker).await?,
        };
        if let Some(id) = known {
            match hosts.edit_comment(remote, thread, id, &body).await {
                Err(HostError::NotFound(_)) => {}
                edited => return edited.map(|()| id),
            }
        }
        hosts.add_comment(remote, thread, &body).await
    }

    /// A stranger can copy a marker.
    async fn find(self, marker: &str) -> Result<Option<u64>, HostError> {
        for comment in
            self.hosts.comments(self.remote, self.thread, marker).await?.into_iter().take(LOOKUPS_MAX)
        {
            if self.is_insider(&comment.author).await? {
                return Ok(Some(comment.id));
            }
        }
        Ok(None)
    }

    /// The issues may be in another system than the pull requests, where the same name is another account.
    pub(super) async fn may_write(self, login: &str) -> Result<bool, HostError> {
        match self.thread {
            Thread::Issue(_) => self.hosts.may_steer(self.remote, login).await,
            Thread::PullRequest(_) => self.hosts.may_write(self.remote, login).await,
        }
    }

    /// Whether this is a writer or can be the token's account. A GitHub App is no collaborator.
    pub(super) async fn is_insider(self, login: &str) -> Result<bool, HostError> {
        let is_on_host = self.remote.linear.is_none() || matches!(self.thread, Thread::PullRequest(_));
        Ok(is_on_host && login.ends_with("[bot]") || self.may_write(login).await?)
    }
}
