//! Reads the `environment` of a step. The step is wrapped in a block whose concurrency group names the environment.

use orc_domain::{Concurrency, Environment, OnConflict, Text};

use super::{
    block::wrapper,
    error::code,
    read::Reader,
    step::{Body, Draft},
    template,
};

/// The wrapper is the outermost block, so one approval covers all attempts and rounds, and the step's `timeout`
/// begins after the approval.
pub(super) fn wrap(reader: &mut Reader<'_>, draft: &mut Draft<'_>) {
    let step = draft.node;
    let Some(node) = step.get("environment") else { return };
    let Some(name) = reader.templated_text(node, "`environment`") else {
        reader.report.hint(if node.get("name").is_some() {
            "write the name alone, such as `environment: production`"
        } else {
            "`environment` names the target of a deployment, and `env` sets variables"
        });
        return;
    };
    if !template::has_any(name) && !Environment::is_name(name) {
        reader.report.at(node, code::BAD_VALUE, Environment::NAME_RULE);
    }
    if let Some(concurrency) = step.get("concurrency") {
        reader.report.at(
            concurrency,
            code::CONFLICT,
            "the steps of an `environment` run one at a time already",
        );
        reader.report.hint("remove `concurrency`, or set it on a block around this step");
    }
    let mut body = wrapper(draft.take_body());
    body.block.is_deployment = true;
    body.block.concurrency = Some(Concurrency::new(Some(Text::from(name)), 1, OnConflict::SkipOutdated));
    draft.body = Body::Block(body);
}
