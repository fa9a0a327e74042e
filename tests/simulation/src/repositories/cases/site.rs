//! The repository of one scripted case: what its people can do, and what they can see.

use std::{fmt::Debug, rc::Rc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use hyper::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    repositories::{
        World,
        files::File,
        git::{Changes, Id, MAIN, sha},
        repository::{Event, Repository},
        team::Team,
    },
    system::elapsed,
};

const PATIENCE: Duration = Duration::from_secs(120);
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

pub struct Site {
    world: Rc<World>,
    team: Team,
    history: usize,
}

impl Site {
    pub fn new(world: &Rc<World>, history: usize, rng: Rng) -> Site {
        Site { world: world.clone(), team: world.add(history, true, rng), history }
    }

    /// Connects the repository with these files on `main`, and waits for the status of [`File::Ci`].
    pub async fn connect(&mut self, files: &[(&str, Value)]) -> Result<()> {
        let first = self.commit(MAIN, files);
        self.team.add_repository(json!({})).await?;
        self.shows(first, false, "success").await.map(drop)
    }

    pub fn host<T>(&self, work: impl FnOnce(&mut Repository) -> T) -> T {
        self.team.with(work)
    }

    /// Adds a commit to a ref, without a delivery. A new ref begins at `main`.
    pub fn commit(&self, reference: &str, files: &[(&str, Value)]) -> Id {
        let changes: Changes =
            files.iter().map(|(path, content)| ((*path).to_owned(), Some(content.to_string()))).collect();
        self.host(|repository| {
            let refs = &repository.now().refs;
            let parents = Vec::from_iter(refs.get(reference).or(refs.get(MAIN)).copied());
            let commit = repository.commits.add(parents, &changes, "Change");
            repository.change_silently(|state| {
                state.refs.insert(reference.to_owned(), commit);
            });
            commit
        })
    }

    /// Sends a new delivery, whatever the ref has now. `None` announces its removal.
    pub fn deliver(&self, reference: &str, after: Option<Id>) {
        let event = Event { history: self.history, reference: reference.to_owned(), before: None, after };
        self.host(|repository| repository.outbox.push(event));
    }

    pub async fn poll_every_second(&mut self) -> Result<()> {
        self.call(Method::PATCH, "", json!({"poll": "1s"})).await.map(drop)
    }

    /// Calls the API below the path of the repository.
    pub async fn call(&mut self, method: Method, path: &str, body: Value) -> Result<Value> {
        self.team.require(method, &format!("/repos/{}{path}", self.team.name()), body).await
    }

    /// Waits for a run of the commit, and sends the signal to it after `prepare`.
    pub async fn signal(&mut self, commit: Id, name: &str, prepare: impl FnOnce(&Site)) -> Result<()> {
        let sha = sha(self.history, commit);
        let find =
            async |site: &mut Site| Ok(site.runs().await?.into_iter().find(|run| run["git"]["sha"] == sha));
        let run = self.until("the commit has a run", find).await?;
        prepare(self);
        let id = run["id"].as_str().context("a run has no id")?;
        self.team.require(Method::POST, &format!("/runs/{id}/signals/{name}"), json!({})).await.map(drop)
    }

    /// Waits until `STATE: DESCRIPTION` of the newest status of [`File::Ci`] contains `part`, and returns that text.
    pub async fn shows(&mut self, commit: Id, is_of_pull_request: bool, part: &str) -> Result<String> {
        let find = async |site: &mut Site| {
            Ok(site.status(commit, is_of_pull_request).filter(|status| status.contains(part)))
        };
        let found = self.until(&format!("commit {commit} shows `{part}`"), find).await;
        found.with_context(|| format!("the status is {:?}", self.status(commit, is_of_pull_request)))
    }

    fn status(&self, commit: Id, is_of_pull_request: bool) -> Option<String> {
        self.host(|repository| {
            let status = repository.status(commit, File::Ci.path(), is_of_pull_request)?;
            Some(format!("{}: {}", status.state, status.description))
        })
    }

    /// Waits until `count` deliveries of a ref are handled. Returns the reasons of the ignored ones, newest first.
    pub async fn ignored_reasons(&mut self, reference: &str, count: usize) -> Result<Vec<String>> {
        let find = async |site: &mut Site| {
            let mut handled = items(site.call(Method::GET, "/deliveries", Value::Null).await?)?;
            handled.retain(|delivery| delivery["ref"] == reference && delivery["result"] != "pending");
            Ok((handled.len() >= count).then_some(handled))
        };
        let handled = self.until(&format!("{count} deliveries of {reference} are handled"), find).await?;
        let ignored = handled.iter().filter(|delivery| delivery["result"] == "ignored");
        let mut reasons = texts(ignored, "reason");
        reasons.dedup();
        Ok(reasons)
    }

    pub async fn statuses_of_runs(&mut self, commit: Id) -> Result<Vec<String>> {
        self.statuses_of_runs_with("sha", &sha(self.history, commit)).await
    }

    /// The statuses of the runs that have this value in a field of their `git`.
    pub async fn statuses_of_runs_with(&mut self, field: &str, value: &str) -> Result<Vec<String>> {
        Ok(texts(self.runs().await?.iter().filter(|run| run["git"][field] == value), "status"))
    }

    /// Starts the first run of a commit again, with consent to any deployment.
    pub async fn force(&mut self, commit: Id) -> Result<()> {
        let (sha, runs) = (sha(self.history, commit), self.runs().await?);
        let first = runs.iter().rfind(|run| run["git"]["sha"] == sha).and_then(|run| run["id"].as_str());
        let path = format!("/runs/{}/rerun?force=true", first.context("the commit has no run")?);
        self.team.require(Method::POST, &path, json!({})).await.map(drop)
    }

    /// The content of a file in the commit from which it was last deployed.
    pub fn deployed(&self, part: &str) -> Option<String> {
        let records = self.world.records.borrow();
        let last = records[self.history].executions.iter().rfind(|one| one.part.as_deref() == Some(part))?;
        self.host(|repository| repository.commits.0[last.commit].files.get(part).cloned())
    }

    async fn runs(&mut self) -> Result<Vec<Value>> {
        let path = format!("/runs?limit=500&repo={}", self.team.name());
        items(self.team.require(Method::GET, &path, Value::Null).await?)
    }

    pub async fn until<T>(
        &mut self,
        what: &str,
        probe: impl AsyncFn(&mut Site) -> Result<Option<T>>,
    ) -> Result<T> {
        let deadline = elapsed() + PATIENCE;
        while elapsed() < deadline {
            if let Some(found) = probe(self).await? {
                return Ok(found);
            }
            sleep(PROBE_INTERVAL).await;
        }
        bail!("not within {PATIENCE:?}: {what}")
    }
}

/// A panic would end the other cases too.
pub fn expect<T: PartialEq<E> + Debug, E: Debug>(found: T, expected: E) -> Result<()> {
    ensure!(found == expected, "expected {expected:?}, but found {found:?}");
    Ok(())
}

fn items(mut page: Value) -> Result<Vec<Value>> {
    Ok(serde_json::from_value(page["items"].take())?)
}

fn texts<'a>(items: impl Iterator<Item = &'a Value>, field: &str) -> Vec<String> {
    items.map(|item| item[field].as_str().unwrap_or_default().to_owned()).collect()
}
