//! Gives the exporters inside a node the events and rows that the API shows to a viewer. All reads are local.

use std::sync::Arc;

use orc_api::{StateEntry, TaskView, Timestamp};
use orc_domain::{Command, Expect, KeyRecord, Recorded, RunId, StepDef, StepKind};
use orc_gateway::{Gateway, state_entry};
use orc_integrations::source::{self, Events, Ids, Listing, Run, Source, Stopped};
use orc_raft::{
    error::ReadError,
    store::{EventsError, Order, Place, Query},
};
use orc_services::{
    events::{EventNames, view::envelope},
    replica::Cluster,
};

/// The approximate size limit of a page of events.
const PAGE_BYTES: usize = 4 << 20;
/// The number of events that are rendered before other tasks get their turn.
const RENDERED_MAX: usize = 500;

#[derive(Clone)]
pub(super) struct NodeSource(pub Arc<Gateway>);

impl Source for NodeSource {
    fn cluster_id(&self) -> String {
        self.0.cluster.replica().cluster().to_string()
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.0.cluster.now().0)
    }

    fn last_seq(&self) -> u64 {
        self.0.cluster.last_seq()
    }

    async fn await_event_after(&self, seq: u64) {
        self.0.cluster.await_event_after(seq).await;
    }

    async fn events(&self, seq: u64, limit: usize) -> Result<Events, Stopped> {
        let is_public = |recorded: &Recorded| recorded.event.access().is_none();
        let page = match self.0.cluster.events_within(seq, limit, PAGE_BYTES, is_public).await {
            Ok(page) => page,
            Err(error) => return unread(&error),
        };
        let (mut names, mut items) = (EventNames::default(), Vec::with_capacity(page.events.len()));
        for part in page.events.chunks(RENDERED_MAX) {
            names.load(&self.0.cluster, part).await;
            let show = |one: &Recorded| source::Recorded {
                event: envelope(one, &names),
                run_id: one.event.run().map(|run| run.to_string()),
            };
            items.extend(part.iter().map(|one| show(one)));
            tokio::task::yield_now().await;
        }
        Ok(Events::Page { items, upto: page.upto })
    }

    async fn run_ends(&self, seq: u64, limit: usize) -> Result<Events<String>, Stopped> {
        let is_end = |recorded: &Recorded| matches!(recorded.event, orc_domain::Event::RunEnded { .. });
        let page = match self.0.cluster.events_within(seq, limit, PAGE_BYTES, is_end).await {
            Ok(page) => page,
            Err(error) => return unread(&error),
        };
        let items = page.events.iter().filter_map(|end| Some(end.event.run()?.to_string())).collect();
        Ok(Events::Page { items, upto: page.upto })
    }

    async fn run(&self, id: &str) -> Result<Option<Run>, Stopped> {
        // Reading a live run never waits, so a long series of reads would not let other tasks run.
        tokio::task::coop::consume_budget().await;
        let Ok(id) = id.parse() else { return Ok(None) };
        let Some(run) = self.0.cluster.find_run(id).await.map_err(|_| Stopped)? else { return Ok(None) };
        let action = |step: &StepDef| match &step.kind {
            StepKind::Task { action, .. } => Some(action.to_string()),
            _ => None,
        };
        let actions = match self.0.cluster.find_definition(run.definition).await.map_err(|_| Stopped)? {
            Some(definition) => definition.block(run.block).iter().map(action).collect(),
            None => vec![None; run.steps.len()],
        };
        // A report fails only if a read does.
        let report = self.0.report(&run).await.map_err(|_| Stopped)?;
        Ok(Some(Run { report, actions }))
    }

    async fn task(&self, id: &str) -> Result<Option<TaskView>, Stopped> {
        let Ok(id) = id.parse() else { return Ok(None) };
        let Some(task) = self.0.cluster.find_task(id).await.map_err(|_| Stopped)? else { return Ok(None) };
        self.0.show_task(&task).await.map(Some).map_err(|_| Stopped)
    }

    fn key(&self, key: &str) -> Option<StateEntry> {
        state_entry(&*self.0.cluster.key(&key.parse().ok()?)?)
    }

    async fn set_key(&self, key: &str, json: String) -> bool {
        let Ok(key) = key.parse() else { return false };
        let command = Command::SetState { key, value: Some(json.into()), expect: Expect::Any };
        self.0.propose(None, command).await.is_ok_and(|outcome| outcome.result.is_ok())
    }

    async fn ids(&self, listing: Listing, cursor: Option<&str>, limit: usize) -> Result<Ids, Stopped> {
        let page = match listing {
            Listing::Runs => run_ids(&self.0.cluster, cursor, limit).await,
            Listing::Tasks => task_ids(&self.0.cluster, cursor, limit).await,
            Listing::Keys => Ok(key_names(&self.0.cluster, cursor, limit)),
        };
        page.map_err(|_| Stopped)
    }
}

fn unread<T>(error: &EventsError) -> Result<Events<T>, Stopped> {
    match *error {
        EventsError::Compacted { first_seq } => Ok(Events::Compacted { first_seq }),
        EventsError::Read(_) => Err(Stopped),
    }
}

/// Lists each run before its child runs, which only their parent knows. The cursor is the path to the last
/// listed run, and paths compare in the order of the list.
async fn run_ids(cluster: &Cluster, cursor: Option<&str>, limit: usize) -> Result<Ids, ReadError> {
    let last: Vec<RunId> = cursor.unwrap_or_default().split('/').filter_map(|id| id.parse().ok()).collect();
    let query = Query { order: Order::Oldest, from: last.first().copied(), ..Query::new(limit + 1) };
    let (roots, _) = cluster.list_runs(query).await?;
    let mut open: Vec<_> = roots.rows.iter().rev().map(|run| vec![run.id]).collect();
    let mut ids = Vec::new();
    while let Some(path) = open.pop() {
        let id = *path.last().expect("a path ends with its run");
        if path > last {
            ids.push(id.to_string());
        } else if !last.starts_with(&path) {
            continue;
        }
        if ids.len() == limit {
            let next = Some(path.iter().map(RunId::to_string).collect::<Vec<_>>().join("/"));
            return Ok(Ids { items: ids, next });
        }
        let Some(run) = cluster.find_run(id).await? else { continue };
        let children = cluster.children_of(&run).await?.into_keys().rev();
        open.extend(children.map(|child| [&path[..], &[child]].concat()));
    }
    Ok(Ids { items: ids, next: roots.next.map(|place| place.key.to_string()) })
}

/// Lists the tasks that belong to no run.
async fn task_ids(cluster: &Cluster, cursor: Option<&str>, limit: usize) -> Result<Ids, ReadError> {
    let after =
        cursor.and_then(|id| id.parse().ok()).map(|key| Place { ended_at: orc_domain::Timestamp(0), key });
    let query = Query { order: Order::Oldest, after, ..Query::new(limit) };
    let (found, _) = cluster.list_tasks(query).await?;
    let ids = found.rows.iter().filter(|task| task.id.step().is_none()).map(|task| task.id.to_string());
    Ok(Ids { items: ids.collect(), next: found.next.map(|place| place.key.to_string()) })
}

/// Lists the state keys that have a value.
fn key_names(cluster: &Cluster, cursor: Option<&str>, limit: usize) -> Ids {
    let after = cursor.and_then(|key| key.parse().ok());
    let found = cluster.keys("", after.as_ref(), limit, |record: &KeyRecord| record.value.is_some());
    let names: Vec<String> = found.iter().map(|record| record.key.to_string()).collect();
    let next = names.last().filter(|_| names.len() == limit).cloned();
    Ids { items: names, next }
}
