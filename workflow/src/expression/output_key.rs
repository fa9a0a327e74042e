//! Computes the key under which the output of a step is cached. See decision 015.

use orc_domain::{CacheKey, Role, Run};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::scope::RunAncestry;

/// `step` holds the step's id, action, config as written, and the value of its `cache.key`.
pub(super) fn of(family: &RunAncestry, step: [&str; 4]) -> CacheKey {
    let top = &family.runs[family.runs.len() - 1];
    let workflow = match top.origin.repository_file() {
        Some(git) => json!([&*git.path, git.repo_id]),
        None => json!([&*top.workflow_name(), top.origin.is_file()]),
    };
    // Two uses of a template with different `with` do different work.
    let templates: Vec<_> = family.templates().map(|used| [&*used.name, used.inputs.as_str()]).collect();
    let identity = json!([workflow, step, enclosing_ids(family), templates, position(family)]);
    let mut digest = Sha256::digest(identity.to_string());
    if let Some(git) = top.origin.repository_file() {
        // The rules clear this half to find the output of a trusted run.
        let own = Sha256::digest(json!([identity, &*git.reference()]).to_string());
        digest[8..16].copy_from_slice(&own[..8]);
    }
    CacheKey(std::array::from_fn(|place| digest[place]))
}

/// The id of a step is unique only within its block.
fn enclosing_ids(family: &RunAncestry) -> Vec<&str> {
    let pairs = family.runs.iter().zip(&family.runs[1..]);
    pairs
        .filter_map(|(child, parent)| match child.parent.as_ref()?.role {
            Role::Item { step, .. }
            | Role::Round { step, .. }
            | Role::Step(step)
            | Role::Call { step, .. } => {
                Some(&*family.definition.block(parent.block).get(usize::from(step))?.id)
            }
            Role::Handler(job) => Some(job.name()),
        })
        .collect()
}

/// The items and rounds around a step, including those of the workflows that call it.
fn position(family: &RunAncestry) -> Vec<Value> {
    family.runs.iter().chain(&family.callers).filter_map(|run| item_or_round(run)).collect()
}

fn item_or_round(run: &Run) -> Option<Value> {
    let parent = run.parent.as_ref()?;
    match parent.role {
        Role::Item { index, .. } | Role::Call { index, .. } => {
            Some(json!([index, parent.item.as_ref().map(|item| item.as_str())]))
        }
        // The role's own index also counts attempts, which repeat the same work.
        Role::Round { .. } => Some(run.round()?.index.into()),
        Role::Step(_) | Role::Handler(_) => None,
    }
}
