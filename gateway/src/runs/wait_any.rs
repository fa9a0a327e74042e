//! `POST /wait`: waits for many runs and tasks in one call.

use std::{collections::BTreeMap, sync::Arc};

use orc_api::{ReadyIds, WAIT_IDS_MAX, WaitForAny, WaitQuery};
use orc_domain::Unavailable;
use orc_raft::store::Events;
use orc_services::events::waiters::Subject;
use tokio::{
    sync::broadcast,
    time::{Instant, sleep_until},
};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    runs::wait_time,
};

pub async fn wait(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: WaitQuery = call.query()?;
    let deadline = Instant::now() + wait_time(query.timeout);
    let ids = ids(&call)?;
    gateway.await_consistency(&call).await?;
    let _prompt = gateway.cluster.apply_promptly();
    // The subscription comes before the reads, or an end between the two would be missed.
    let events = gateway.cluster.events();
    let (mut answer, mut live) = (ReadyIds::default(), BTreeMap::new());
    for id in ids {
        match id.parse().map(Subject::Run).or_else(|_| id.parse().map(Subject::Task)) {
            Ok(subject) if is_live(&gateway, subject) => {
                live.insert(subject, id);
            }
            _ => answer.ready.push(id),
        }
        tokio::task::coop::consume_budget().await;
    }
    if answer.ready.is_empty() {
        tokio::select! {
            ended = next_ends(events, live) => answer.ready = ended,
            () = sleep_until(deadline) => {}
            () = gateway.draining() => {}
            () = gateway.isolated(call.consistency()?) => return Err(Unavailable::NoLeader.into()),
        }
    }
    Ok(Reply::json(&answer))
}

pub(crate) fn ids(call: &Call) -> Result<Vec<String>, Refusal> {
    let WaitForAny { ids, .. } = call.json()?;
    if !(1..=WAIT_IDS_MAX).contains(&ids.len()) {
        return Err(Refusal::invalid("/ids", format!("give 1 to {WAIT_IDS_MAX} ids, not {}", ids.len())));
    }
    Ok(ids)
}

fn is_live(gateway: &Gateway, subject: Subject) -> bool {
    match subject {
        Subject::Run(id) => gateway.cluster.run(&id).is_some_and(|run| !run.status.is_terminal()),
        Subject::Task(id) => gateway.cluster.task(&id).is_some_and(|task| !task.status.is_terminal()),
    }
}

/// Returns no ids if events were missed, as an empty batch also signals. The next call reads the state again.
async fn next_ends(
    mut events: broadcast::Receiver<Events>,
    mut live: BTreeMap<Subject, String>,
) -> Vec<String> {
    let mut ended = Vec::new();
    while ended.is_empty()
        && let Ok(batch) = events.recv().await
        && !batch.is_empty()
    {
        let subjects = batch.iter().flat_map(|recorded| Subject::ended_by(&recorded.event));
        ended.extend(subjects.filter_map(|subject| live.remove(&subject)));
    }
    ended
}
