//! Stops the compiler when a workflow becomes too large to store. Each step gets a copy of the settings that it
//! inherits, so a small file can grow a thousandfold.

use std::collections::BTreeMap;

use orc_domain::Definition;

use super::{
    error::{DefinitionErrors, Report, code},
    graph::STEPS_MAX,
    size::{STORED_MAX, stored_bytes},
    step::{Body, Draft, Options},
    tree::Node,
};

/// Up to this number of steps, a workflow is read to its end, so that all its mistakes are reported.
const STEPS_READ_MAX: usize = 4 * STEPS_MAX;

/// The bytes that the steps have copied so far, by field. The sum never exceeds the size of the finished
/// definition, so it refuses no workflow that fits.
#[derive(Default)]
pub(super) struct Growth {
    copied: BTreeMap<&'static str, usize>,
    has_too_many_steps: bool,
}

impl Growth {
    pub(super) fn add(&mut self, field: &'static str, bytes: usize) {
        *self.copied.entry(field).or_default() += bytes;
    }

    pub(super) fn add_options(&mut self, options: &Options) {
        self.add("labels", stored_bytes(&options.labels));
        self.add("retry", stored_bytes(&options.retry));
        if let Some(scheduling) = &options.extra.scheduling {
            self.add("labels", stored_bytes(&scheduling.labels));
            self.add("rateLimit", stored_bytes(&scheduling.rate_limits));
            self.add("fairness", stored_bytes(&scheduling.fairness));
        }
    }

    /// The members of a group get a copy of its `if`.
    pub(super) fn add_condition(&mut self, draft: &Draft<'_>) {
        if let Some(condition) = &draft.only_if {
            self.add("if", condition.len() * leaf_count(draft));
        }
    }

    /// Whether the compiler may read another step, after `steps` earlier ones.
    pub(super) fn allows_step(&mut self, steps: usize) -> bool {
        self.has_too_many_steps |= steps > STEPS_READ_MAX;
        !self.has_too_many_steps && !self.is_too_large()
    }

    /// Fails if a limit is exceeded. The error stands alone, because skipped steps cause false errors.
    pub(super) fn check(&self, root: &Node) -> Result<(), DefinitionErrors> {
        if self.has_too_many_steps {
            let mut report = Report::default();
            let message = format!("the workflow has more than the {STEPS_MAX} steps allowed");
            report.at(root.get("steps").unwrap_or(root), code::LIMIT, message);
            return Err(DefinitionErrors::of(report));
        }
        if self.is_too_large() { Err(self.too_large(root)) } else { Ok(()) }
    }

    /// Checks the exact size.
    pub(super) fn check_finished(
        &self,
        root: &Node,
        definition: &Definition,
    ) -> Result<(), DefinitionErrors> {
        if stored_bytes(definition) > STORED_MAX { Err(self.too_large(root)) } else { Ok(()) }
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.copied.values().sum::<usize>() > STORED_MAX
    }

    fn too_large(&self, root: &Node) -> DefinitionErrors {
        let field = self.copied.iter().max_by_key(|(_, bytes)| **bytes).map_or("steps", |(field, _)| field);
        // The `labels` at the top belong to runs.
        let at_top = root.get(field).filter(|_| field != "labels");
        let node = at_top.or_else(|| root.get("defaults")?.get(field)).or_else(|| root.get("steps"));
        let message = format!(
            "the workflow compiles to more than the {STORED_MAX} bytes allowed, because each step gets a copy \
             of the `{field}` that it inherits"
        );
        let mut report = Report::default();
        report.at(node.unwrap_or(root), code::LIMIT, message);
        report.hint(format!(
            "set `{field}` only on the steps that need it, or use `foreach` for similar steps"
        ));
        DefinitionErrors::of(report)
    }
}

fn leaf_count(draft: &Draft<'_>) -> usize {
    if let Body::Group(members) = &draft.body { members.iter().map(leaf_count).sum() } else { 1 }
}
