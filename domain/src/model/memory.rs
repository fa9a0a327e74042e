//! Estimates the memory of a definition, for the limits of caches and repositories. Decisions use the estimate, so it
//! is the same on all platforms, and a change needs a new version of the rules.

use crate::{Definition, Json, Retry, StepDef, StepKind, Text};

/// The memory of a text besides its characters: the pointer, the reference counts and the allocator's rounding.
const TEXT_OVERHEAD: usize = 48;
/// The memory of a step besides its lists and texts.
const STEP_OVERHEAD: usize = 640;

impl Definition {
    /// Templates and inherited settings can make this a hundred times the size of the source.
    pub fn memory_bytes(&self) -> usize {
        2 * self.source.as_str().len() + outputs(&self.outputs) + self.all_steps().map(step).sum::<usize>()
    }
}

fn step(step: &StepDef) -> usize {
    let scheduling = step.options.scheduling.as_ref().map_or(0, |scheduling| {
        texts(scheduling.labels.keys().chain(scheduling.labels.values()))
            + texts(scheduling.rate_limits.iter().map(|limit| &limit.key))
            + texts(scheduling.fairness.iter().map(|fairness| &fairness.key))
    });
    STEP_OVERHEAD
        + size_of_val(&*step.needs)
        + size_of_val(&*step.followers)
        + texts([&step.id, &step.name].into_iter().chain(&step.only_if))
        + texts(step.labels.keys().chain(step.labels.values()))
        + texts(step.cache.iter().map(|cache| &cache.key))
        + retry(&step.retry)
        + outputs(&step.outputs)
        + kind(&step.kind)
        + scheduling
}

fn kind(kind: &StepKind) -> usize {
    match kind {
        StepKind::Task { config: data, .. }
        | StepKind::Workflow { inputs: data, .. }
        | StepKind::Message { request: data, .. }
        | StepKind::Emit { data, .. } => json(data),
        StepKind::Condition { expression, .. } | StepKind::Until { expression } => texts([expression]),
        StepKind::ForEach { items, key, .. } => texts([items]) + texts(key),
        StepKind::Event { kind, filter } => texts([kind]) + texts(filter),
        StepKind::Approval { request, approvers, .. } => json(request) + texts(approvers),
        StepKind::State { writes, reads, deletes, snapshot, .. } => {
            let keys = writes.iter().map(|(key, _)| key).chain(reads).chain(deletes);
            let values = writes.iter().map(|(_, value)| value).chain(snapshot);
            keys.map(|key| TEXT_OVERHEAD + key.as_str().len()).chain(values.map(json)).sum()
        }
        StepKind::Block(block) => {
            let template = block.template.as_ref();
            template.map_or(0, |used| json(&used.inputs) + json(&used.schema) + outputs(&used.outputs))
                + block.retry.as_ref().map_or(0, retry)
                + texts(block.repeat.iter().flat_map(|repeat| &repeat.until))
                + texts(block.concurrency.iter().flat_map(|concurrency| &concurrency.group))
        }
        StepKind::Stop(stop) => stop.outputs.as_ref().map_or(0, json) + texts(&stop.reason),
        StepKind::Parallel { .. } | StepKind::Delay { .. } | StepKind::Signal { .. } => 0,
    }
}

fn retry(retry: &Retry) -> usize {
    texts(&retry.on) + texts(&retry.non_retryable)
}

fn outputs(outputs: &[(Text, Text)]) -> usize {
    texts(outputs.iter().flat_map(|(name, expression)| [name, expression]))
}

fn texts<'t>(texts: impl IntoIterator<Item = &'t Text>) -> usize {
    texts.into_iter().map(|text| TEXT_OVERHEAD + text.len()).sum()
}

fn json(json: &Json) -> usize {
    TEXT_OVERHEAD + json.as_str().len()
}
