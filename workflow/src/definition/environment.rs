//! Reads the `environment` of a step. The step is wrapped in a block whose concurrency group names the environment.

use orc_domain::{Concurrency, Environment, OnConflict, Text};

use super::{
    block::wrapper,
    env::holds_secret,
    error::{Report, code},
    names::{inner_steps, is_script_in},
    publish_warnings::publishes,
    read::Reader,
    step::{Body, Draft},
    template,
    tree::{Node, Value},
    workspace,
};
use crate::expression::uses_status_function;

/// The wrapper is the outermost block, so one approval covers all attempts and rounds, and the step's `timeout`
/// begins after the approval.
pub(super) fn wrap(reader: &mut Reader<'_>, draft: &mut Draft<'_>) {
    let step = draft.node;
    let Some(node) = step.get("environment") else { return };
    let Some(name) = reader.templated_text(node, "`environment`") else {
        reader.report.hint(if node.get("name").is_some() {
            "write the name alone, such as `environment: production`, and create it with `orc repo env set`"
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
    warn_of_dry_run(&mut reader.report, step);
    let mut body = wrapper(draft.take_body());
    body.block.is_deployment = true;
    body.block.concurrency = Some(Concurrency::new(Some(Text::from(name)), 1, OnConflict::SkipOutdated));
    draft.body = Body::Block(body);
}

/// Warns about a deployment at the top of a repository's file that uses the folder of earlier scripts.
pub(super) fn warn_of_shared_job(report: &mut Report, steps: &[Draft<'_>]) {
    let is_in_main_job = |step: &&Draft<'_>| {
        ["workspace", "matrix", "foreach"].iter().all(|field| step.node.get(field).is_none())
            && inner_steps(step)
                .into_iter()
                .chain([*step])
                .any(|inner| is_script_in(inner, workspace::DEFAULT))
    };
    let mut members = steps.iter().filter(is_in_main_job);
    let Some(first) = members.next() else { return };
    if let Some((step, node)) = members.find_map(|step| Some((step, step.node.get("environment")?))) {
        let warning = format!(
            "`{}` deploys from the folder of `{}`, which another worker must first restore from a seal: write `workspace: true` on the \
             deployment, and pass what it deploys with `artifacts` and `files`",
            step.id, first.id
        );
        report.advise(node, &warning);
    }
}

/// Warns about a block that enters its environment although one condition skips all its steps that deploy.
fn warn_of_dry_run(report: &mut Report, block: &Node) {
    let Some(Value::List(steps)) = block.get("steps").map(|steps| &steps.value) else { return };
    let mut deploying = steps.iter().filter(|step| may_deploy(step));
    let Some(first) = deploying.next() else { return };
    let Some((node, condition)) = first.get("if").zip(condition_of(first)) else { return };
    // A condition on an earlier step of the block cannot move out of it.
    if deploying.all(|step| condition_of(step) == Some(condition))
        && !condition.contains("steps.")
        && !uses_status_function(condition)
        && !condition_of(block).is_some_and(|outer| outer.contains(condition))
    {
        let warning = "when this `if` is false, the block still asks for its approval, and counts as a deployment if \
                       another step runs: move the `if` to the block, and the steps of a dry run to a block without \
                       `environment`";
        report.advise(node, warning);
    }
}

fn may_deploy(step: &Node) -> bool {
    let env = step.get("env").and_then(Node::entries).unwrap_or_default();
    ["effects", "steps", "parallel", "uses", "workflow", "http", "action"]
        .iter()
        .any(|field| step.get(field).is_some())
        || env.iter().any(|entry| holds_secret(&entry.value))
        || step.get("run").and_then(Node::text).is_some_and(publishes)
}

fn condition_of(step: &Node) -> Option<&str> {
    let text = step.get("if")?.text()?.trim();
    Some(template::unwrap_whole(text).unwrap_or(text))
}
