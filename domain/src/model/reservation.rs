//! Finds the steps of a file that run on the workers of an environment.

use alloc::{collections::BTreeMap, vec::Vec};

use crate::{Definition, StepDef, StepKind, Text};

/// The names of worker tokens, by the name of their environment.
pub type WorkerTokens = BTreeMap<Text, Text>;

impl Definition {
    /// Each step with the token that its worker needs. Steps whose token depends on an expression are left out.
    pub fn steps_with_token<'t>(&self, tokens: &'t WorkerTokens) -> Vec<(&StepDef, Option<&'t Text>)> {
        let handlers = &self.handlers;
        let roots = [Some(0), handlers.on_failure, handlers.on_cancel, handlers.finally];
        let mut open: Vec<_> = roots.into_iter().flatten().map(|block| (block, None)).collect();
        let mut found = Vec::new();
        while let Some((block, around)) = open.pop() {
            for step in self.block(block) {
                let deployment = step.as_block().filter(|block| block.is_deployment && !tokens.is_empty());
                let environment = deployment.and_then(|block| block.concurrency.as_ref()?.group.as_ref());
                if environment.is_some_and(|name| name.contains("${{")) {
                    continue;
                }
                let token = environment.and_then(|name| tokens.get(name)).or(around);
                let inner = match &step.kind {
                    StepKind::Block(block) => [Some(block.body), block.on_failure, block.finally],
                    StepKind::ForEach { block, .. } => [Some(*block), None, None],
                    _ => [None; 3],
                };
                open.extend(
                    inner
                        .into_iter()
                        .flatten()
                        .chain(step.compensate)
                        .chain(step.called_blocks())
                        .map(|block| (block, token)),
                );
                found.push((step, token));
            }
        }
        found
    }
}
