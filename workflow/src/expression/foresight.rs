//! Evaluates the images and services of a job's steps before these steps begin, because a pod cannot gain containers.
//! An expression has a value here only if it will have the same one when its step begins.

use std::{collections::BTreeSet, sync::Arc};

use orc_domain::{BlockIx, EvalPoint, Json, Run, StepDef, StepIx, StepKind};
use serde_json::{Value, json};

use super::{
    scope::{RunAncestry, Scope, parsed},
    step::{TemplateFiller, decide},
};
use crate::definition::{SETUP_FIELD, template_inputs};

/// The items of a longer list count as unknown.
const ITEMS_FORESEEN_MAX: usize = 256;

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
    /// The run whose secrets the service gets. `None` if a condition or a person may still prevent its step.
    pub run: Option<Arc<Run>>,
}

/// Returns the containers of the `wanted` steps that may still begin, except those of the step at `own`. `family` is
/// that of the task of this step.
pub fn foresee(family: &RunAncestry, own: StepIx, wanted: &BTreeSet<(BlockIx, StepIx)>) -> Vec<Foreseen> {
    let used = family.definition.block(family.runs[0].block)[usize::from(own)].options.workspace.as_ref();
    let owner_level = used.and_then(|used| family.runs.iter().position(|run| run.block == used.owner));
    let mut search = Search { family, own, owner_level: owner_level.unwrap_or(0), wanted, found: Vec::new() };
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
    own: StepIx,
    /// The level of the run that has the job's workspace. All items below it belong to the job.
    owner_level: usize,
    wanted: &'a BTreeSet<(BlockIx, StepIx)>,
    found: Vec<Foreseen>,
}

/// The way from a step of a live run to a step inside it.
#[derive(Clone)]
struct Way<'a> {
    level: usize,
    point: EvalPoint,
    inner: Vec<Entry<'a>>,
    /// A person or a later result decides whether the way is taken, or it leads into a deployment.
    is_gated: bool,
}

/// A block that has not begun.
#[derive(Clone)]
struct Entry<'a> {
    owner: Option<&'a StepDef>,
    block: BlockIx,
    /// The index and the value of an item, if the list is known.
    item: Option<(usize, Value)>,
}

impl<'a> Search<'a> {
    fn live_run(&mut self, level: usize) {
        let family = self.family;
        let run = &family.runs[level];
        let is_in_loop = (level..family.runs.len())
            .filter_map(|level| family.block(level))
            .any(|block| block.repeat.is_some() || block.retry.is_some());
        let steps = family.definition.block(run.block);
        let gated = self.behind_gates(steps, |place| run.steps[place].status.is_terminal());
        for (((place, def), step), is_gated) in (0..).zip(steps).zip(&run.steps).zip(gated) {
            let way = Way { level, point: EvalPoint::Step(place), inner: Vec::new(), is_gated };
            if is_in_loop || !step.status.is_terminal() {
                self.step((run.block, place), def, way);
            } else if let Some(block) = def.compensate {
                self.block(Entry { owner: Some(def), block, item: None }, &Way { is_gated: true, ..way });
            }
        }
        let handlers = &family.definition.handlers;
        for (block, is_gated) in
            [(handlers.on_failure, true), (handlers.on_cancel, true), (handlers.finally, false)]
        {
            if let Some(block) = block.filter(|_| run.block == 0) {
                let way = Way { level, point: EvalPoint::Outputs, inner: Vec::new(), is_gated };
                self.block(Entry { owner: None, block, item: None }, &way);
            }
        }
    }

    fn step(&mut self, place: (BlockIx, StepIx), def: &'a StepDef, mut way: Way<'a>) {
        let is_own = way.inner.is_empty() && (way.level, place.1) == (0, self.own);
        let has_begun = is_own || (way.inner.is_empty() && self.leads_to_own(way.level, place.1));
        if !has_begun {
            let holds = def.only_if.as_ref().map(|condition| decide(&self.scope(&way), condition));
            if matches!(&holds, Some(Ok(decision)) if !decision.value) {
                return;
            }
            let is_deployment = def.as_block().is_some_and(|block| block.is_deployment);
            way.is_gated |= matches!(holds, Some(Err(_))) || def.options.manual || is_deployment;
        }
        let entry = |block| Entry { owner: Some(def), block, item: None };
        let mut conditional = Vec::from_iter(def.compensate.into_iter().chain(def.called_blocks()));
        match &def.kind {
            StepKind::Task { config, .. } if !is_own && self.wanted.contains(&place) => {
                self.task(config, &way)
            }
            StepKind::ForEach { items, block, .. } => {
                let is_shared = !has_begun || way.level <= self.owner_level;
                let known = if is_shared { self.items(items, &way) } else { None };
                if has_begun || known.is_none() {
                    self.block(entry(*block), &way);
                }
                for item in known.into_iter().flatten().enumerate() {
                    self.block(Entry { item: Some(item), ..entry(*block) }, &way);
                }
            }
            StepKind::Block(block) => {
                [block.body]
                    .into_iter()
                    .chain(block.finally)
                    .for_each(|block| self.block(entry(block), &way));
                conditional.extend(block.on_failure);
            }
            _ => {}
        }
        way.is_gated = true;
        conditional.into_iter().for_each(|block| self.block(entry(block), &way));
    }

    /// Whether the job's first task is inside this step of a live run.
    fn leads_to_own(&self, level: usize, place: StepIx) -> bool {
        let below = level.checked_sub(1).and_then(|below| self.family.runs[below].parent.as_ref());
        below.is_some_and(|parent| parent.role.step() == Some(place))
    }

    fn items(&self, expression: &str, way: &Way<'a>) -> Option<Vec<Value>> {
        match self.scope(way).evaluate(expression).ok()?.json().ok()? {
            Value::Array(items) if items.len() <= ITEMS_FORESEEN_MAX => Some(items),
            _ => None,
        }
    }

    fn block(&mut self, entry: Entry<'a>, way: &Way<'a>) {
        let (family, block) = (self.family, entry.block);
        let live = family.runs.iter().position(|run| run.block == block);
        if let Some(level) = live.filter(|_| way.inner.is_empty() && entry.item.is_none()) {
            return self.live_run(level);
        }
        let (mut way, steps) = (way.clone(), family.definition.block(block));
        way.inner.push(entry);
        for ((place, def), is_gated) in (0..).zip(steps).zip(self.behind_gates(steps, |_| false)) {
            self.step((block, place), def, Way { is_gated: way.is_gated || is_gated, ..way.clone() });
        }
    }

    /// For each step, whether it waits for a step that may still stop the run or skip it.
    fn behind_gates(&self, steps: &[StepDef], has_ended: impl Fn(usize) -> bool) -> Vec<bool> {
        let is_open_gate = |(place, def): &(usize, &StepDef)| !has_ended(*place) && self.has_gate(def);
        let gates = steps.iter().enumerate().filter(is_open_gate);
        let mut open = Vec::from_iter(gates.flat_map(|(_, def)| &def.followers));
        let mut behind = vec![false; steps.len()];
        while let Some(place) = open.pop().map(|place| usize::from(*place)) {
            if !std::mem::replace(&mut behind[place], true) {
                open.extend(&steps[place].followers);
            }
        }
        behind
    }

    fn has_gate(&self, def: &StepDef) -> bool {
        let inside = match &def.kind {
            StepKind::Approval { .. }
            | StepKind::Condition { .. }
            | StepKind::Signal { .. }
            | StepKind::Event { .. }
            | StepKind::Stop(_) => return true,
            StepKind::ForEach { block, .. } => self.family.definition.block(*block),
            StepKind::Block(block) => self.family.definition.block(block.body),
            _ => &[],
        };
        def.options.manual || inside.iter().any(|def| self.has_gate(def))
    }

    fn task(&mut self, config: &Json, way: &Way<'a>) {
        let scope = self.scope(way);
        let run = (!way.is_gated).then(|| &self.family.runs[way.level]);
        self.found.push(read(&parsed(config), run, |_, written| {
            TemplateFiller::new(&scope)
                .fill(&Json::from(written.to_string()))
                .ok()
                .map(|filled| parsed(&filled))
        }));
    }

    fn scope(&self, way: &Way<'a>) -> Scope<'a> {
        let (mut scope, mut bound) = (Scope::ahead(self.family, way.level, way.point), Vec::new());
        for Entry { owner, block, item: known } in &way.inner {
            let is_inside = |step: &&StepDef| step.compensate != Some(*block);
            match (owner.filter(is_inside).map(|step| &step.kind), known) {
                (Some(StepKind::Block(of)), _) if let Some(used) = &of.template => {
                    let given = TemplateFiller::new(&scope).fill_inputs(&used.inputs).ok();
                    let inputs = given.and_then(|given| template_inputs(used, &parsed(&given)).ok());
                    (scope, bound) = (scope.enter_template(used, inputs.as_ref()), Vec::new());
                }
                (Some(StepKind::ForEach { item, index, .. }), Some((place, value))) => {
                    // The first of two equal names counts.
                    bound.splice(..0, [(item.to_string(), value.clone()), (index.to_string(), json!(place))]);
                    scope.bind(bound.clone());
                }
                (Some(StepKind::ForEach { item, index, .. }), None) => scope.hide([&**item, &**index]),
                (Some(StepKind::Task { .. }), _) => scope.hide([super::CALL_INPUT]),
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
    /// A `!` marks a step whose services get no secrets.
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
            let mark = if step.services.iter().any(|service| service.run.is_none()) { "!" } else { "" };
            step.container.map_or("?".to_owned(), |own| own["image"].as_str().unwrap().to_owned()) + mark
        };
        Vec::from_iter(foresee(&family, 0, &wanted).into_iter().map(image)).join(" ")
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
            (format!("{{ foreach: {{ items: '[7, 8]', as: v }}, steps: [{}] }}", script("v")), "", "a:7 a:8"),
            (
                format!("{{ foreach: {{ items: '[vars.n]', as: v }}, steps: [{}] }}", script("v")),
                "vars: { n: 3 }",
                "?",
            ),
            (format!("{{ matrix: {{ n: [7, 8] }}, steps: [{}] }}", script("matrix.n")), "", "a:7 a:8"),
            ("{ id: u, uses: t, with: { v: 't${{ inputs.v }}' } }".to_owned(), &template, "a:t1"),
            ("{ id: u, uses: t, with: { v: '${{ state(\"k\") }}' } }".to_owned(), &template, "?"),
            ("{ run: x, image: b }".to_owned(), &format!("finally: [{}]", script("inputs.v")), "b a:1"),
        ] {
            assert_eq!(images(&steps, rest), expected, "{steps}");
        }
    }

    #[test]
    fn a_service_gets_no_secret_before_its_step_is_sure_to_run() {
        let step = |fields: &str| {
            format!("{{ id: own, run: x, image: a, services: {{ db: {{ image: db }} }}, {fields} }}")
        };
        for (steps, expected) in [
            (step("retry: 1"), "a"),
            (step("if: \"inputs.v == '1'\""), "a"),
            (step("if: \"inputs.v == '2'\""), ""),
            (step("if: \"state('k') == 2\""), "a!"),
            (step("manual: true"), "a!"),
            (
                format!(
                    "{{ id: ask, approval: {{ prompt: Go }} }}, {{ id: b, delay: 1s }}, {}",
                    step("retry: 1")
                ),
                "a!",
            ),
            (format!("{}, {{ id: ask, approval: {{ prompt: Go }} }}", step("retry: 1")), "a"),
        ] {
            assert_eq!(images(&steps, ""), expected, "{steps}");
        }
    }
}
