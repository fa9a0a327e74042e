//! The titles of open pull requests. People edit them without a commit, so the cluster stores none and asks the host.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_domain::{Repository, Timestamp};
use orc_internal::git_host::Remote;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::Repositories;

/// A caller waits this long for the host.
const WITHIN: Duration = Duration::from_secs(3);
const KEPT_FOR: Duration = Duration::from_secs(60);
/// A pull request without a known title causes a request at most this often.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const REPOSITORIES_MAX: usize = 1_000;

/// By the number of the pull request.
type Titles = Arc<BTreeMap<u64, String>>;

/// The answers of the hosts with the time of the last request, by the id of the repository.
#[derive(Default)]
pub(super) struct KnownTitles(Mutex<BTreeMap<u64, (Timestamp, Titles)>>);

impl Repositories {
    /// A title is missing if the host does not answer, or does not list that pull request.
    pub(super) async fn titles(&self, repository: &Repository, numbers: &[u64]) -> Titles {
        if numbers.is_empty() {
            return Titles::default();
        }
        let (kept, now) = (&self.known_titles.0, self.cluster.now());
        let known = kept.lock().get(&repository.id).cloned();
        if let Some((asked_at, titles)) = &known {
            let is_complete = numbers.iter().all(|number| titles.contains_key(number));
            let pause = if is_complete { KEPT_FOR } else { PAUSE_MIN };
            if now < *asked_at + pause {
                return Arc::clone(titles);
            }
        }
        let read = timeout(WITHIN, Box::pin(self.read_titles(repository))).await.ok().flatten();
        let titles = read.or(known.map(|(_, titles)| titles)).unwrap_or_default();
        let mut kept = kept.lock();
        kept.retain(|_, (asked_at, _)| now < *asked_at + KEPT_FOR);
        if kept.len() < REPOSITORIES_MAX {
            kept.insert(repository.id, (now, Arc::clone(&titles)));
        }
        titles
    }

    /// `None` if the host fails, or if the rest of the token's quota is kept for deliveries and statuses.
    async fn read_titles(&self, repository: &Repository) -> Option<Titles> {
        let (hosts, remote) =
            (self.hosts().ok()?, Remote { is_polling: true, ..self.remote(repository).ok()? });
        if !hosts.may_poll(&remote).await.ok()? {
            return None;
        }
        let open = hosts.pull_requests(&remote).await.ok()?;
        Some(Arc::new(open.into_iter().map(|request| (request.number, request.title)).collect()))
    }
}
