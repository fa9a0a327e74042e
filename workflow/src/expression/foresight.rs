//! Evaluates the images and services of a job's steps before these steps begin, because a pod cannot gain containers.
//! An expression has a value here only if it will have the same one when its step begins.

use std::{collections::BTreeSet, sync::Arc};

use orc_domain::{BlockIx, EvalPoint, Json, Run, StepDef, StepIx, StepKind};
use serde_json::{Value, json};

use super::{
    scope::{RunAncestry, Scope, parsed},
    step::TemplateFiller,
};
use crate::definition::{SETUP_FIELD, template_inputs};

/// The containers of one step.
#[derive(Debug, Default)]
pub struct Foreseen {
    /// Whether the script, or one of its services, has no image.
    pub has_plain_script: bool,
    /// `None` without an `image`, and if that is not known yet.
    pub container: Option<Value>,
    pub services: Vec<ForeseenService>,
}

#[derive(Debug)]
pub struct ForeseenService {
    pub name: String,
    pub written: Json,
    /// Has null in place of each secret. `None` if an expression is not known yet.
    pub filled: Option<Json>,
    /// The run whose secrets the service gets. `None` inside a deployment that has not begun.
    pub run: Option<Arc<Run>>,
}

/// Returns the containers of the `wanted` steps that may still begin. `family` is that of one task of their job.
pub fn foresee(family: &RunAncestry, wanted: &BTreeSet<(BlockIx, StepIx)>) -> Vec<Foreseen> {
    let mut search = Search { family, wanted, found: Vec::new() };
    search.live_run(family.runs.len() - 1);
    search.found
}

/// The containers of a task whose payload is evaluated already.
pub fn containers_of_task(written: &Json, payload: &Json, run: &Arc<Run>) -> Foreseen {
    let payload = parsed(payload);
    read(&parsed(written), Some(run), |pointer, _| payload.pointer(pointer).cloned())
}

struct Search<'a> {
    family: &'a RunAncestry,
    wanted: &'a BTreeSet<(BlockIx, StepIx)>,
    found: Vec<Foreseen>,
}

/// The way from a step of a live run to a step inside it.
#[derive(Clone)]
struct Way<'a> {
    level: usize,
    point: EvalPoint,
    /// The steps on the way, each with the block inside it that the way enters.
    inner: Vec<(Option<&'a StepDef>, BlockIx)>,
}

impl<'a> Search<'a> {
    fn live_run(&mut self, level: usize) {
        let family = self.family;
        let run = &family.runs[level];
        let is_in_loop = (level..family.runs.len())
            .filter_map(|level| family.block(level))
            .any(|block| block.repeat.is_some() || block.retry.is_some());
        for ((place, def), step) in (0..).zip(family.definition.block(run.block)).zip(&run.steps) {
            let way = Way { level, point: EvalPoint::Step(place), inner: Vec::new() };
            if is_in_loop || !step.status.is_terminal() {
                self.step((run.block, place), def, &way);
            } else {
                def.compensate.into_iter().for_each(|block| self.block(Some(def), block, &way));
            }
        }
        let handlers = &family.definition.handlers;
        let way = Way { level, point: EvalPoint::Outputs, inner: Vec::new() };
        for block in [handlers.on_failure, handlers.on_cancel, handlers.finally].into_iter().flatten() {
            if run.block == 0 {
                self.block(None, block, &way);
            }
        }
    }

    fn step(&mut self, place: (BlockIx, StepIx), def: &'a StepDef, way: &Way<'a>) {
        let inside = match &def.kind {
            StepKind::Task { config, .. } if self.wanted.contains(&place) => {
                self.task(config, way);
                [None; 3]
            }
            StepKind::ForEach { block, .. } => [Some(*block), None, None],
            StepKind::Block(block) => [Some(block.body), block.on_failure, block.finally],
            _ => [None; 3],
        };
        for block in inside.into_iter().flatten().chain(def.compensate).chain(def.called_blocks()) {
            self.block(Some(def), block, way);
        }
    }

    fn block(&mut self, owner: Option<&'a StepDef>, block: BlockIx, way: &Way<'a>) {
        let family = self.family;
        if let Some(level) = family.runs.iter().position(|run| run.block == block) {
            return self.live_run(level);
        }
        let mut way = way.clone();
        way.inner.push((owner, block));
        for (place, def) in (0..).zip(family.definition.block(block)) {
            self.step((block, place), def, &way);
        }
    }

    fn task(&mut self, config: &Json, way: &Way<'a>) {
        let (scope, mut around) = (self.scope(way), way.inner.iter().filter_map(|(step, _)| *step));
        let is_deployment = around.any(|step| step.as_block().is_some_and(|block| block.is_deployment));
        let run = Some(&self.family.runs[way.level]).filter(|_| !is_deployment);
        self.found.push(read(&parsed(config), run, |_, written| {
            TemplateFiller::new(&scope)
                .fill(&Json::from(written.to_string()))
                .ok()
                .map(|filled| parsed(&filled))
        }));
    }

    fn scope(&self, way: &Way<'a>) -> Scope<'a> {
        let mut scope = Scope::ahead(self.family, way.level, way.point);
        for (owner, block) in &way.inner {
            let is_inside = |step: &&StepDef| step.compensate != Some(*block);
            match owner.filter(is_inside).map(|step| &step.kind) {
                Some(StepKind::Block(of)) if let Some(used) = &of.template => {
                    let given = TemplateFiller::new(&scope).fill_inputs(&used.inputs).ok();
                    let inputs = given.and_then(|given| template_inputs(used, &parsed(&given)).ok());
                    scope = scope.enter_template(used, inputs.as_ref());
                }
                Some(StepKind::ForEach { item, index, .. }) => scope.hide([&**item, &**index]),
                Some(StepKind::Task { .. }) => scope.hide([super::CALL_INPUT]),
                _ => {}
            }
            scope.hide(self.family.definition.block(*block).iter().map(|step| &*step.id));
        }
        scope
    }
}

/// `fill` gets the JSON pointer of a part of the config, and that part as it is written.
fn read(config: &Value, run: Option<&Arc<Run>>, fill: impl Fn(&str, &Value) -> Option<Value>) -> Foreseen {
    let (setup, root) = (&config[SETUP_FIELD], format!("/{SETUP_FIELD}"));
    let groups = setup["serviceGroups"].as_array().map_or(&[][..], Vec::as_slice);
    let of_groups = (0..groups.len()).map(|index| format!("{root}/serviceGroups/{index}/containers"));
    let mut services = Vec::new();
    for list in of_groups.chain([format!("{root}/services")]) {
        for (name, written) in config.pointer(&list).and_then(Value::as_object).into_iter().flatten() {
            services.push(ForeseenService {
                name: name.clone(),
                written: Json::from(written.to_string()),
                filled: fill(&format!("{list}/{name}"), written).map(|filled| Json::from(filled.to_string())),
                run: run.cloned(),
            });
        }
    }
    let has_process = groups.iter().any(|group| group.get("processes").is_some_and(|all| *all != json!({})));
    Foreseen {
        has_plain_script: has_process || setup.get("container").is_none(),
        container: setup.get("container").and_then(|written| fill(&format!("{root}/container"), written)),
        services,
    }
}

#[cfg(test)]
mod tests {
    use orc_domain::{CreateRun, RunId, StepStatus, Timestamp};

    use super::*;
    use crate::definition::Compiler;

    /// The images of all scripts when the first step has completed with the output `{"tag": "9"}`.
    fn images(steps: &str, rest: &str) -> String {
        let first = "{ id: first, action: echo }";
        let text = format!("name: W\ninputs: {{ v: string }}\nsteps: [{first}, {steps}]\n{rest}");
        let definition = Compiler::new(&Default::default()).text(&text).expect(&text).definition;
        let create = CreateRun {
            inputs: r#"{"v":"1"}"#.into(),
            ..CreateRun::new(RunId(uuid::Uuid::nil()), definition.id)
        };
        let mut run = Run::created(&create, &definition, Timestamp(0), 1);
        (run.steps[0].status, run.steps[0].output) = (StepStatus::Completed, Some(r#"{"tag":"9"}"#.into()));
        let blocks = 0..=BlockIx::try_from(definition.blocks.len()).unwrap();
        let wanted = blocks.flat_map(|block| (0..9).map(move |place| (block, place))).collect();
        let (key, url) = (Arc::new(|_: &str| Some("2".into())), Arc::new(|_| String::new()));
        let family =
            RunAncestry { runs: vec![run.into()], callers: vec![], definition, key, url, repository: None };
        let image = |step: Foreseen| {
            step.container.map_or("?".to_owned(), |own| own["image"].as_str().unwrap().to_owned())
        };
        Vec::from_iter(foresee(&family, &wanted).into_iter().map(image)).join(" ")
    }

    #[test]
    fn an_image_is_foreseen_only_if_no_later_work_can_change_it() {
        let script = |tag: &str| format!("{{ id: own, run: x, image: 'a:${{{{ {tag} }}}}' }}");
        let template =
            format!("templates: {{ t: {{ inputs: {{ v: string }}, steps: [{}] }} }}", script("inputs.v"));
        for (steps, rest, expected) in [
            (script("inputs.v"), "", "a:1"),
            (script("env.V"), "env: { V: '${{ v }}' }", "a:1"),
            (script("steps.first.outputs.tag"), "", "a:9"),
            (format!("{{ id: b, run: x, image: b }}, {}", script("has(steps.b.outputs.tag)")), "", "b ?"),
            (script("state(\"k\")"), "", "?"),
            (script("vars.n"), "vars: { n: 3 }", "?"),
            (format!("{{ steps: [{}] }}", script("inputs.v")), "", "a:1"),
            (format!("{{ foreach: {{ items: '[1]', as: v }}, steps: [{}] }}", script("v")), "", "?"),
            ("{ id: u, uses: t, with: { v: 't${{ inputs.v }}' } }".to_owned(), &template, "a:t1"),
            ("{ id: u, uses: t, with: { v: '${{ state(\"k\") }}' } }".to_owned(), &template, "?"),
            ("{ run: x, image: b }".to_owned(), &format!("finally: [{}]", script("inputs.v")), "b a:1"),
        ] {
            assert_eq!(images(&steps, rest), expected, "{steps}");
        }
    }
}
