//! Lists the artifacts of a run, and lists, finds and deletes caches.

use std::{collections::BTreeMap, sync::Arc};

use orc_api::{ArtifactsQuery, FindCache};
use orc_domain::{Artifact, ArtifactCommand, ArtifactRejection, Command, Rejection, Rules, State, Text};
use orc_services::artifacts::view;

use super::id_of;
use crate::{
    Gateway,
    components::path_name::would_misplace_cache,
    http::{
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

const RESTORE_KEYS_MAX: usize = 32;

/// `GET /runs/{id}/artifacts`: a child run lists the artifacts of its top-level run.
pub async fn of_run(gateway: Arc<Gateway>, call: Call) -> Answered {
    let mut run = call.run_id()?;
    gateway.await_consistency(&call).await?;
    while let Some(parent) =
        &gateway.cluster.find_run(run).await?.ok_or(Rejection::RunNotLive { run })?.parent
    {
        run = parent.run;
    }
    gateway.check_readable(&call, run).await?;
    let mut files = gateway.cluster.inspect(move |state| state.artifacts_of(&run)).await?;
    // If a retry has repeated a step, the earlier run's artifact of that step is outdated.
    let name = |file: &Artifact| (file.upload.step.clone(), file.upload.name.clone());
    let newest: BTreeMap<_, _> = files.iter().map(|file| (name(file), file.run)).collect();
    files.retain(|file| newest[&name(file)] == file.run);
    page(&call, files)
}

/// `GET /caches`
pub async fn caches(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.await_consistency(&call).await?;
    let mut caches = gateway.cluster.inspect(State::caches).await?;
    if let Some(rights) = gateway.repository_filter(&call.caller) {
        rights.retain_caches(&mut caches);
    }
    page(&call, caches)
}

/// `POST /tasks/{id}/caches/find`: the answer is `null` if no cache matches.
pub async fn find_cache(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (task, wanted): (_, FindCache) = (call.task_id()?, call.json()?);
    if wanted.restore_keys.len() > RESTORE_KEYS_MAX {
        return Err(Refusal::invalid(
            "/restoreKeys",
            format!("give at most {RESTORE_KEYS_MAX} restore keys"),
        ));
    }
    gateway.await_consistency(&call).await?;
    gateway.check_attempt(&call.caller, task, None)?;
    let (key, prefixes) =
        (Text::from(wanted.key), Vec::from_iter(wanted.restore_keys.into_iter().map(Text::from)));
    let find = move |state: &State| {
        state.find_cache(task, &key, &prefixes).filter(|_| !would_misplace_cache(state, task)).cloned()
    };
    let found = gateway.cluster.inspect(find).await?;
    if let Some(cache) = &found {
        gateway.artifacts.record_hit(cache.id()).await;
    }
    Ok(Reply::json(&found.as_ref().map(view::artifact)))
}

/// `DELETE /caches/{id}`
pub async fn delete_cache(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = id_of(&call)?;
    gateway.cluster.read_barrier().await?;
    if gateway.cluster.rules() < Rules::V3 {
        return Err(ArtifactRejection::CacheUnknown(id).into());
    }
    let accepted = gateway.command(&call, Command::Artifact(ArtifactCommand::DeleteCache(id))).await?;
    Ok(Reply::nothing().rev(accepted.rev).replayed(accepted.replayed))
}

/// Answers with a page of files, oldest first.
fn page(call: &Call, mut files: Vec<Arc<Artifact>>) -> Answered {
    let query: ArtifactsQuery = call.query()?;
    let (limit, after) = (paging::limit(query.limit)?, paging::cursor::<u64>(query.cursor.as_deref())?);
    files.retain(|file| {
        Some(file.seq) > after && query.workflow.as_deref().is_none_or(|name| *name == *file.workflow)
    });
    files.sort_by_key(|file| file.seq);
    let next = (files.len() > limit).then(|| files[limit - 1].seq);
    files.truncate(limit);
    Ok(Reply::json(&paging::page(&files, next, |file| view::artifact(file))))
}
