//! Gives the exporters inside a node the events and rows that the API shows to a viewer. All reads are local.

use orc_api::{Event, RunReport, StateEntry, TaskView};
use orc_domain::{Command, Expect, KeyRecord, Recorded, RunId, StepDef, StepKind};
use orc_raft::{
    error::ReadError,
    store::{EventsError, Order, Place, Query},
};

use crate::{
    Gateway,
    events::{names::EventNames, view::envelope},
    state,
};

/// The approximate size limit of a page of events.
const PAGE_BYTES: usize = 4 << 20;
/// The number of events that are rendered before other tasks get their turn.
const RENDERED_MAX: usize = 500;

pub struct Events {
    /// Each event has the id of the run that it is about, if any.
    pub items: Vec<(Event, Option<String>)>,
    /// The last event that was examined.
    pub upto: u64,
}

/// A page of ids, with the cursor of the next page.
pub type Ids = (Vec<String>, Option<String>);

pub async fn events(gateway: &Gateway, after: u64, limit: usize) -> Result<Events, EventsError> {
    let is_public = |recorded: &Recorded| recorded.event.access().is_none();
    let page = gateway.cluster.events_within(after, limit, PAGE_BYTES, is_public).await?;
    let (mut names, mut items) = (EventNames::default(), Vec::with_capacity(page.events.len()));
    for part in page.events.chunks(RENDERED_MAX) {
        gateway.load_event_names(part, &mut names).await;
        let show = |one: &Recorded| (envelope(one, &names), one.event.run().map(|run| run.to_string()));
        items.extend(part.iter().map(|one| show(one)));
        tokio::task::yield_now().await;
    }
    Ok(Events { items, upto: page.upto })
}

/// The ids of the runs that ended after the event `after`, and the last event that was examined.
pub async fn run_ends(
    gateway: &Gateway,
    after: u64,
    limit: usize,
) -> Result<(Vec<String>, u64), EventsError> {
    let is_end = |recorded: &Recorded| matches!(recorded.event, orc_domain::Event::RunEnded { .. });
    let page = gateway.cluster.events_within(after, limit, PAGE_BYTES, is_end).await?;
    Ok((page.events.iter().filter_map(|end| Some(end.event.run()?.to_string())).collect(), page.upto))
}

/// The report of a run, and the action of each of its steps.
pub async fn run(gateway: &Gateway, id: &str) -> Result<Option<(RunReport, Vec<Option<String>>)>, ReadError> {
    // Reading a live run never waits, so a long series of reads would not let other tasks run.
    tokio::task::coop::consume_budget().await;
    let Ok(id) = id.parse() else { return Ok(None) };
    let Some(run) = gateway.cluster.find_run(id).await? else { return Ok(None) };
    let action = |step: &StepDef| match &step.kind {
        StepKind::Task { action, .. } => Some(action.to_string()),
        _ => None,
    };
    let actions = match gateway.cluster.find_definition(run.definition).await? {
        Some(definition) => definition.block(run.block).iter().map(action).collect(),
        None => vec![None; run.steps.len()],
    };
    // A report fails only if a read does.
    let report = gateway.report(&run).await.map_err(|_| ReadError::Stopped)?;
    Ok(Some((report, actions)))
}

pub async fn task(gateway: &Gateway, id: &str) -> Result<Option<TaskView>, ReadError> {
    let Ok(id) = id.parse() else { return Ok(None) };
    let Some(task) = gateway.cluster.find_task(id).await? else { return Ok(None) };
    gateway.show_task(&task).await.map(Some).map_err(|_| ReadError::Stopped)
}

pub fn key(gateway: &Gateway, key: &str) -> Option<StateEntry> {
    state::view::entry(&*gateway.cluster.key(&key.parse().ok()?)?)
}

/// Returns whether the cluster has confirmed the write.
pub async fn set_key(gateway: &Gateway, key: &str, json: String) -> bool {
    let Ok(key) = key.parse() else { return false };
    let command = Command::SetState { key, value: Some(json.into()), expect: Expect::Any };
    gateway.propose(None, command).await.is_ok_and(|outcome| outcome.result.is_ok())
}

/// Lists each run before its child runs, which only their parent knows. The cursor is the path to the last
/// listed run, and paths compare in the order of the list.
pub async fn run_ids(gateway: &Gateway, cursor: Option<&str>, limit: usize) -> Result<Ids, ReadError> {
    let last: Vec<RunId> = cursor.unwrap_or_default().split('/').filter_map(|id| id.parse().ok()).collect();
    let query = Query { order: Order::Oldest, from: last.first().copied(), ..Query::new(limit + 1) };
    let (roots, _) = gateway.cluster.list_runs(query).await?;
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
            return Ok((ids, Some(path.iter().map(RunId::to_string).collect::<Vec<_>>().join("/"))));
        }
        let Some(run) = gateway.cluster.find_run(id).await? else { continue };
        let children = gateway.cluster.children_of(&run).await?.into_keys().rev();
        open.extend(children.map(|child| [&path[..], &[child]].concat()));
    }
    Ok((ids, roots.next.map(|place| place.key.to_string())))
}

/// Lists the tasks that belong to no run.
pub async fn task_ids(gateway: &Gateway, cursor: Option<&str>, limit: usize) -> Result<Ids, ReadError> {
    let after =
        cursor.and_then(|id| id.parse().ok()).map(|key| Place { ended_at: orc_domain::Timestamp(0), key });
    let query = Query { order: Order::Oldest, after, ..Query::new(limit) };
    let (found, _) = gateway.cluster.list_tasks(query).await?;
    let ids = found.rows.iter().filter(|task| task.id.step().is_none()).map(|task| task.id.to_string());
    Ok((ids.collect(), found.next.map(|place| place.key.to_string())))
}

/// Lists the state keys that have a value.
pub fn key_names(gateway: &Gateway, cursor: Option<&str>, limit: usize) -> Ids {
    let after = cursor.and_then(|key| key.parse().ok());
    let found = gateway.cluster.keys("", after.as_ref(), limit, |record: &KeyRecord| record.value.is_some());
    let names: Vec<String> = found.iter().map(|record| record.key.to_string()).collect();
    let next = names.last().filter(|_| names.len() == limit).cloned();
    (names, next)
}
