//! Turns a failed job of the host's CI into its failed tests, an excerpt and a file. All three are text from the tested
//! code, which may have secrets that `orc` does not know. So they never reach a comment or a public run.

use std::{collections::VecDeque, time::Duration};

use orc_internal::{
    failure_cause::{Cause, CauseReader, FailedTest, plain},
    git_host::{CommitStatus, FailedJob, HostError, Transfer},
    redaction::Redactor,
};
use tokio::time::timeout;

use super::HostCi;

/// A file has the end of a longer log.
pub(in crate::repositories) const FILE_BYTES_MAX: usize = 2 << 20;
pub(in crate::repositories) const EXCERPT_BYTES_MAX: usize = 16 << 10;
/// An action has 80 s in all.
const READ_WITHIN: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(in crate::repositories) struct JobCause {
    pub(in crate::repositories) annotations: Vec<String>,
    pub(in crate::repositories) has_lost_runner: bool,
    pub(in crate::repositories) log: Option<JobLog>,
}

pub(in crate::repositories) struct JobLog {
    cause: Cause,
    /// Without timestamps and colours.
    end: String,
    /// False if the time has run out before the end of the log.
    is_whole: bool,
    redactor: Redactor,
}

impl HostCi<'_> {
    pub(in crate::repositories) async fn cause(
        self,
        sha: &str,
        check: &CommitStatus,
        reads_log: bool,
    ) -> Result<JobCause, HostError> {
        let FailedJob { annotations, log, has_lost_runner } =
            self.hosts.failed_job(self.remote, sha, check).await?;
        let mut cause = JobCause { has_lost_runner, ..JobCause::default() };
        if reads_log {
            cause.annotations = annotations;
            if let Some(transfer) = log {
                cause.log = Some(JobLog::read(transfer, &self.remote.token).await?);
            }
        }
        Ok(cause)
    }
}

impl JobLog {
    async fn read(mut transfer: Box<dyn Transfer>, token: &str) -> Result<JobLog, HostError> {
        let (mut reader, mut end, mut is_cut) = (CauseReader::default(), VecDeque::new(), false);
        let reading = async {
            while let Some(piece) = transfer.next_piece().await? {
                reader.push(&piece);
                end.extend(&piece[..]);
                is_cut |= end.len() > FILE_BYTES_MAX;
                end.drain(..end.len().saturating_sub(FILE_BYTES_MAX));
            }
            Ok::<_, HostError>(())
        };
        let is_whole = timeout(READ_WITHIN, reading).await.ok().transpose()?.is_some();
        let text = String::from_utf8_lossy(end.make_contiguous());
        let lines = text.lines().skip(usize::from(is_cut)).map(|line| plain(line) + "\n");
        let start = is_cut.then(|| "[the beginning of the log is left out]\n".into());
        let end = start.into_iter().chain(lines).collect();
        Ok(JobLog { cause: reader.finish(), end, is_whole, redactor: Redactor::new([("token", token)]) })
    }

    /// For a log of the cluster, which has no secrets.
    pub(in crate::repositories) fn of_text(end: String) -> JobLog {
        let mut reader = CauseReader::default();
        reader.push(end.as_bytes());
        JobLog { cause: reader.finish(), end, is_whole: true, redactor: Redactor::default() }
    }

    pub(in crate::repositories) fn tests(&self) -> Vec<FailedTest> {
        let hidden = |test: &FailedTest| FailedTest {
            name: self.hidden(&test.name),
            message: self.hidden(&test.message),
        };
        self.cause.tests.iter().map(hidden).collect()
    }

    pub(in crate::repositories) fn excerpt(&self, bytes_max: usize) -> String {
        let note = if self.is_whole { "" } else { "\n[the host was too slow to send the rest of the log]" };
        self.hidden(&self.cause.excerpt(bytes_max)) + note
    }

    pub(in crate::repositories) fn file(&self) -> String {
        self.hidden(&self.end)
    }

    fn hidden(&self, text: &str) -> String {
        self.redactor.redact(text, &|_, _| true).map_or_else(|| text.to_owned(), |redacted| redacted.text)
    }
}
