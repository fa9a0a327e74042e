//! Handlers that read one step of a run or the items of a `foreach` step.

use std::sync::Arc;

use orc_api::{ItemView, ItemsQuery, Page, StepReport};
use orc_domain::{CHUNK_ITEMS, Run, RunId, StepIx, StepKind};

use crate::{
    Gateway,
    http::{
        call::Call,
        paging::{self, words},
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render::runs::family_view::{item, was_cancelled},
};

/// `GET /runs/{id}/steps/{step}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (run, wanted) = (call.run_id()?, call.param("step")?);
    gateway.await_consistency(&call).await?;
    let mut run = gateway.run(run).await?;
    if wanted.contains('.') {
        (run, ..) = gateway.find_step(run, &wanted).await?;
    }
    let steps = gateway.show_run(&call, &run).await?.run.steps;
    let found = (0..).zip(steps).find(|(_, step)| wanted.rsplit('.').next() == Some(&step.id));
    let (place, step) = found.ok_or_else(|| no_step(&run, &wanted))?;
    Ok(Reply::json(&StepReport::new(step, gateway.step_task(run, place).await?)))
}

/// `GET /runs/{id}/steps/{step}/items`: sorted by index.
pub async fn items(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (id, wanted) = (call.run_id()?, call.param("step")?);
    let query: ItemsQuery = call.query()?;
    let limit = paging::limit(query.limit)?;
    let from = paging::cursor::<u32>(query.cursor.as_deref())?.map_or(0, |last| last.saturating_add(1));
    let statuses = words(query.status.as_deref());
    gateway.await_consistency(&call).await?;
    let (run, definition, step_index) = gateway.find_step(gateway.run(id).await?, &wanted).await?;
    if !matches!(definition.block(run.block)[usize::from(step_index)].kind, StepKind::ForEach { .. }) {
        let refusal = Refusal::not_found(format!("step `{wanted}` has no items: it is not a `foreach`"));
        return Err(refusal.hint(format!("GET /api/v1/runs/{id}/steps/{wanted}")));
    }
    let found = gateway.items_of(&call, &run, step_index, from, limit + 1, &statuses).await?;
    let size =
        |item: &ItemView| item.value.get().len() + item.output.as_ref().map_or(0, |raw| raw.get().len());
    let count = found.len();
    let items = paging::within_bytes(found.into_iter().take(limit), size);
    let last = items.last().filter(|_| items.len() < count);
    let next_cursor = last.map(|item| item.index.to_string());
    Ok(Reply::json(&Page { items, next_cursor, total: None, total_is_exact: None }))
}

fn no_step(run: &Run, step: &str) -> Refusal {
    Refusal::not_found(format!("run {} has no step `{step}`", run.id))
        .hint(format!("GET /api/v1/runs/{}/steps lists its steps", run.id))
}

impl Gateway {
    /// Returns up to `count` items of a step, starting at index `from`. A non-empty `statuses` filters the
    /// items.
    pub async fn items_of(
        &self,
        call: &Call,
        run: &Run,
        step_index: StepIx,
        from: u32,
        count: usize,
        statuses: &[String],
    ) -> Result<Vec<ItemView>, Refusal> {
        let mut found = Vec::new();
        let Some((owner, total)) = self.cluster.run_with_items(run, step_index).await? else {
            return Ok(found);
        };
        let ended = run.steps[usize::from(step_index)].status.is_terminal();
        let mut next = from;
        while next < total && found.len() < count {
            let Some(chunk) = self.cluster.chunk(owner, step_index, next / CHUNK_ITEMS).await? else { break };
            let rest = chunk.items.iter().skip((next % CHUNK_ITEMS) as usize);
            let views = (next..).zip(rest).map(|(index, row)| item(index, row, ended));
            found.extend(views.filter(|view| {
                statuses.is_empty() || statuses.iter().any(|status| status == view.status.as_str())
            }));
            next = (next / CHUNK_ITEMS + 1) * CHUNK_ITEMS;
        }
        found.truncate(count);
        self.cluster.masks_of(run).await?.hide_in_items(&mut found);
        if let Some(rights) = self.repository_filter(&call.caller) {
            rights.filter_items(run, &mut found).await?;
        }
        Ok(found)
    }

    /// The child run of the first item that has not ended.
    pub async fn running_item(&self, run: &Run, step_index: StepIx) -> Result<Option<RunId>, Refusal> {
        let Some((owner, total)) = self.cluster.run_with_items(run, step_index).await? else {
            return Ok(None);
        };
        for number in 0..total.div_ceil(CHUNK_ITEMS) {
            let Some(chunk) = self.cluster.chunk(owner, step_index, number).await? else { break };
            if let Some(item) = chunk.items.iter().find(|item| item.outcome.is_none()) {
                return Ok(item.run);
            }
        }
        Ok(None)
    }

    pub async fn cancelled_items(&self, run: &Run, step_index: StepIx) -> Result<u32, Refusal> {
        let Some((owner, total)) = self.cluster.run_with_items(run, step_index).await? else { return Ok(0) };
        let mut cancelled = 0;
        for number in 0..total.div_ceil(CHUNK_ITEMS) {
            let Some(chunk) = self.cluster.chunk(owner, step_index, number).await? else { break };
            let of_chunk = chunk.items.iter().filter(|item| item.outcome.as_ref().is_some_and(was_cancelled));
            cancelled += u32::try_from(of_chunk.count()).unwrap_or(u32::MAX);
        }
        Ok(cancelled)
    }

    /// Returns the child run of an item, if the item has started.
    pub async fn item_run(
        &self,
        run: &Run,
        step_index: StepIx,
        index: u32,
    ) -> Result<Option<RunId>, Refusal> {
        let Some((owner, _)) = self.cluster.run_with_items(run, step_index).await? else { return Ok(None) };
        let chunk = self.cluster.chunk(owner, step_index, index / CHUNK_ITEMS).await?;
        Ok(chunk.and_then(|chunk| chunk.items.get((index % CHUNK_ITEMS) as usize)?.run))
    }
}
