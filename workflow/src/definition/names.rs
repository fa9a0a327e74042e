//! Checks that the names in expressions refer to inputs, earlier steps or their outputs. The outputs of some
//! steps are unknown at compile time. After such a step, every unqualified name is accepted, because it could
//! be one of those outputs.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use crate::expression::{
    github, uses_status_function,
    vocabulary::{STEP, TRIGGER, names_of},
};
use orc_domain::{StepKind, Text, WorkspaceUse};

use super::{
    artifacts::{Makers, Wanted},
    block::BlockDraft,
    error::{Report, code},
    name_warnings::{self, Writes},
    outputs::Output,
    read::Reader,
    repository::{Git, MARKERS},
    step::{Body, Draft},
    suggest::did_you_mean,
    tree::{Node, Position, Value},
    workspace,
};

/// Names that are defined in every expression.
pub(super) const ROOTS: [&str; 6] = ["inputs", "steps", "run", "trigger", "env", "secrets"];

/// Data that an expression refers to.
pub(super) struct Use {
    /// The parts of the name, such as `["steps", "train", "outputs"]`.
    pub(super) path: Vec<String>,
    /// The node that contains the expression, for error messages.
    pub(super) node: Node,
    /// The name in scope that the first part resembles.
    pub(super) meant: Option<String>,
    /// The texts that the expression compares the value with.
    pub(super) compared: Vec<String>,
    /// Whether only a `-` parts the name from the one before it, as in `outputs.image-tag`.
    pub(super) follows_hyphen: bool,
}

impl Use {
    /// The `ID` of `steps.ID`, unless it occurs in an `outputs` field, which inner steps never evaluate.
    fn step(&self) -> Option<String> {
        self.path.get(1).filter(|_| self.path[0] == "steps" && !is_output(&self.node)).cloned()
    }
}

fn is_output(node: &Node) -> bool {
    node.pointer.rsplit('/').nth(1) == Some("outputs")
}

/// The step ids of a workflow or template. An id is unique among the steps of one block and its handlers.
#[derive(Default)]
pub(super) struct Ids {
    all: BTreeSet<String>,
    /// The ids in the block that is being added, with their positions.
    in_block: BTreeMap<String, Option<Position>>,
    /// The steps that the enclosing settings read. Inner steps inherit and evaluate such settings.
    read_around: Vec<String>,
    /// How many entries of `read_around` come from outside the current block.
    read_outside: usize,
    /// The settings whose default key is the id of their step.
    default_keys: BTreeSet<(&'static str, String)>,
    /// The number of steps. The body of a `foreach` counts as a separate step, although it shares the id of
    /// the `foreach`.
    pub(super) count: usize,
    is_template: bool,
    /// Specific advice for an expression that names one of these steps too early.
    hints: BTreeMap<String, &'static str>,
}

impl Ids {
    /// `header` has the names that the settings at the top of the file or template use.
    pub(super) fn new(header: &[Use]) -> Ids {
        Ids { read_around: header.iter().filter_map(Use::step).collect(), ..Ids::default() }
    }

    /// A template's steps have ids of their own.
    pub(super) fn of_template(report: &mut Report, body: &BlockDraft<'_>, header: &[Use]) -> Ids {
        let mut ids = Ids { is_template: true, ..Ids::new(header) };
        ids.add_all(report, body.steps.iter().chain(&body.finally));
        ids
    }

    /// Adds a list of steps and all nested steps, and reports duplicate ids.
    pub(super) fn add_all<'d, 'n: 'd>(
        &mut self,
        report: &mut Report,
        drafts: impl IntoIterator<Item = &'d Draft<'n>>,
    ) {
        for draft in drafts {
            self.add(report, draft);
        }
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.all.contains(id)
    }

    fn add(&mut self, report: &mut Report, draft: &Draft<'_>) {
        self.all.insert(draft.id.clone());
        self.check_unique(report, draft);
        if draft.node.get("repeat").is_some() {
            let hint = "a loop reads its own result as `output` in `until`, and as `repeat.previous` in its body; \
                        other steps must come after it";
            self.hints.insert(draft.id.clone(), hint);
        } else if draft.options.extra.manual {
            let hint = "later steps pass over a manual step, unless they name it in `needs`";
            self.hints.insert(draft.id.clone(), hint);
        }
        self.add_inside(report, draft);
    }

    fn check_unique(&mut self, report: &mut Report, draft: &Draft<'_>) {
        let Draft { id, node, .. } = draft;
        let named = node.get("id").or_else(|| node.get("name")).unwrap_or(node);
        if let Some(first) = self.in_block.get(id) {
            let earlier = first.map(|at| format!(" (the first one is in line {})", at.line));
            report.at(
                named,
                code::DUPLICATE_ID,
                format!("two steps have the id `{id}`{}", earlier.unwrap_or_default()),
            );
            if node.get("id").is_none() {
                report.hint("ids come from names: give one of the steps an `id` of its own");
            }
            return;
        }
        self.in_block.insert(id.clone(), node.at);
        if self.read_around[..self.read_outside].contains(id) {
            let message = format!("this step hides the `steps.{id}` that a setting around it uses");
            report.at(named, code::DUPLICATE_ID, message);
            report.hint("give one of the two steps another `id`");
        }
        for (field, key) in [("concurrency", "group"), ("rateLimit", "key")] {
            if let Some(setting) = node.get(field).filter(|setting| setting.get(key).is_none())
                && !self.default_keys.insert((field, id.clone()))
            {
                let message = format!("two steps with the id `{id}` would share their `{field}`");
                report.at(setting, code::CONFLICT, message);
                report.hint(format!("set `{key}`, which defaults to the id of the step"));
            }
        }
    }

    fn add_inside(&mut self, report: &mut Report, draft: &Draft<'_>) {
        self.count += 1;
        let around = self.read_around.len();
        self.read_around.extend(draft.uses.iter().filter_map(Use::step));
        match &draft.body {
            Body::Single(_) => {}
            Body::Group(children) => self.add_all(report, children),
            Body::Block(body) => self.add_block(report, body),
        }
        if let Some(each) = draft.each.as_deref() {
            self.add_inside(report, each);
        }
        for call in &draft.calls {
            let outer = std::mem::take(&mut self.in_block);
            self.add(report, &call.step);
            self.in_block = outer;
        }
        self.read_around.truncate(around);
        self.add_all(report, draft.compensate.as_deref());
    }

    fn add_block(&mut self, report: &mut Report, body: &BlockDraft<'_>) {
        let handlers = body.on_failure.iter().chain(&body.finally);
        if let Some(scope) = &body.template {
            self.count += Ids::of_template(report, body, &scope.uses).count;
        } else if body.block.is_wrapper {
            body.steps.iter().for_each(|inner| self.add_inside(report, inner));
            self.add_all(report, handlers);
        } else {
            let outer = (std::mem::take(&mut self.in_block), self.read_outside);
            self.read_outside = self.read_around.len();
            self.add_all(report, body.steps.iter().chain(handlers));
            (self.in_block, self.read_outside) = outer;
        }
    }
}

/// The fields of `steps.ID`.
const STEP_FIELDS: [&str; 5] = names_of(&STEP);

/// The names that nested steps inherit from the enclosing lists of steps.
#[derive(Clone, Default)]
pub(super) struct VisibleNames {
    steps: Vec<Rc<StepNames>>,
}

impl VisibleNames {
    /// Returns a copy without the steps that inner steps with these ids hide.
    pub(super) fn without(&self, ids: &BTreeSet<&str>) -> VisibleNames {
        VisibleNames { steps: self.steps.iter().filter(|step| !ids.contains(&*step.id)).cloned().collect() }
    }

    /// Returns a copy that also contains these steps.
    pub(super) fn with<'s>(&self, steps: impl IntoIterator<Item = &'s Rc<StepNames>>) -> VisibleNames {
        VisibleNames { steps: steps.into_iter().cloned().chain(self.steps.iter().cloned()).collect() }
    }

    /// Warns about a step that runs although the `if` of a step in its `needs` was false. GitHub Actions skips both.
    pub(super) fn check_needs(&self, report: &mut Report, step: &Draft<'_>) {
        let has_if = step.only_if.is_some() || step.node.get("if").is_some();
        let applies = report.is_of_repository && step.has_needs && !has_if;
        let Some(needs) = step.node.get("needs").filter(|_| applies) else { return };
        let named =
            if let Value::List(items) = &needs.value { &items[..] } else { std::slice::from_ref(needs) };
        for id in named.iter().filter_map(Node::text) {
            if self.steps.iter().find(|needed| needed.id == id).is_some_and(|needed| needed.is_conditional) {
                let warning = format!(
                    "`{}` also runs when `{id}` is skipped: add `if: steps.{id}.conclusion == 'success'`, or \
                     `if: success()` to run it in both cases",
                    step.id
                );
                report.warn_once(needs, &warning);
            }
        }
    }
}

/// The names that one step offers to later steps.
pub(super) struct StepNames {
    pub(super) id: String,
    /// The outputs that the step or its template declares, or else the ids of the steps in its block.
    declared: Vec<String>,
    /// The names of all outputs, or `None` if they are not known in advance.
    outputs: Option<Vec<String>>,
    output: Output,
    artifacts: Makers,
    /// The ids of the steps inside this step.
    inner: Vec<String>,
    /// Whether this step, or one inside it, is a script in the run's workspace.
    writes_workspace: bool,
    /// Whether the step's `if` may skip it although nothing has failed.
    is_conditional: bool,
    writes: Writes,
}

impl StepNames {
    pub(super) fn of(step: &Draft<'_>) -> Self {
        let outputs = match output_names(step) {
            OutputNames::Anything => None,
            OutputNames::Names(names) => Some(names.into_iter().map(str::to_owned).collect()),
        };
        StepNames {
            is_conditional: step.node.get("if").is_some()
                && step.only_if.as_deref().is_some_and(|text| text != "true" && !uses_status_function(text)),
            writes: Writes::of(step),
            id: step.id.clone(),
            declared: declared_outputs(step),
            outputs,
            output: Output::of(step),
            artifacts: step.artifacts(),
            inner: inner_steps(step).iter().map(|inner| inner.id.clone()).collect(),
            writes_workspace: inner_steps(step).iter().any(|inner| is_script_in(inner, workspace::DEFAULT))
                || is_script_in(step, workspace::DEFAULT),
        }
    }
}

pub(super) fn is_script_in(step: &Draft<'_>, workspace: &str) -> bool {
    workspace_of_script(step).is_some_and(|own| &*own.name == workspace)
}

pub(super) fn workspace_of_script<'d>(step: &'d Draft<'_>) -> Option<&'d WorkspaceUse> {
    let is_script = matches!(&step.body, Body::Single(StepKind::Task { action, .. }) if &**action == "run");
    step.options.extra.workspace.as_ref().filter(|_| is_script)
}

/// Returns all steps inside a step, at any depth.
pub(super) fn inner_steps<'d, 'n>(step: &'d Draft<'n>) -> Vec<&'d Draft<'n>> {
    let direct = match &step.body {
        Body::Single(_) => &[][..],
        Body::Group(members) => members,
        Body::Block(body) => &body.steps,
    };
    direct
        .iter()
        .chain(step.each.as_deref())
        .flat_map(|inner| [inner].into_iter().chain(inner_steps(inner)))
        .collect()
}

/// The steps inside `step`, and then `step` itself.
pub(super) fn with_inner_steps<'d, 'n>(step: &'d Draft<'n>) -> impl Iterator<Item = &'d Draft<'n>> {
    inner_steps(step).into_iter().chain([step])
}

fn declared_outputs(step: &Draft<'_>) -> Vec<String> {
    // A `stop` may replace the outputs of a block with others.
    let may_stop =
        || inner_steps(step).iter().any(|inner| matches!(inner.body, Body::Single(StepKind::Stop(_))));
    let names = |outputs: &[(Text, Text)]| outputs.iter().map(|(name, _)| name.to_string()).collect();
    let body = match &step.body {
        Body::Block(body) if step.outputs.is_empty() && !may_stop() => body,
        _ => return names(&step.outputs),
    };
    match &body.block.template {
        Some(template) if !template.outputs.is_empty() => names(&template.outputs),
        _ if body.block.is_wrapper => Vec::new(),
        _ => inner_steps(step).iter().map(|inner| inner.id.clone()).collect(),
    }
}

/// The output names of a step, or `Anything` if they are not known in advance.
enum OutputNames<'d> {
    Anything,
    Names(Vec<&'d str>),
}

fn output_names<'d>(step: &'d Draft<'_>) -> OutputNames<'d> {
    if !step.outputs.is_empty() {
        return OutputNames::Names(step.outputs.iter().map(|(name, _)| &**name).collect());
    }
    let kind = match &step.body {
        Body::Single(kind) => kind,
        Body::Group(_) if step.options.extra.join.is_none() => return OutputNames::Names(Vec::new()),
        Body::Group(_) | Body::Block(_) => return OutputNames::Anything,
    };
    match kind {
        StepKind::Task { .. }
        | StepKind::Signal { .. }
        | StepKind::Event { .. }
        | StepKind::Approval { .. }
        | StepKind::Workflow { .. }
        | StepKind::Block(_)
        | StepKind::Message { .. } => OutputNames::Anything,
        StepKind::Condition { .. } => OutputNames::Names(vec!["result"]),
        StepKind::State { snapshot: Some(_), .. } => {
            OutputNames::Names(vec!["versions", "values", "snapshot"])
        }
        StepKind::State { .. } => OutputNames::Names(vec!["versions", "values"]),
        StepKind::Parallel { .. }
        | StepKind::Delay { .. }
        | StepKind::Until { .. }
        | StepKind::ForEach { .. }
        | StepKind::Stop(_)
        | StepKind::Emit { .. } => OutputNames::Names(Vec::new()),
    }
}

/// The names that are visible to an expression.
pub(super) struct NameScope<'v> {
    /// The steps in the same list that end before the expression is evaluated.
    pub(super) before: Vec<Rc<StepNames>>,
    /// Names from the enclosing lists.
    pub(super) outer: &'v VisibleNames,
}

impl NameScope<'_> {
    /// Reports names that cannot be resolved.
    pub(super) fn check(&self, reader: &mut Reader<'_>, uses: &[Use], ids: &Ids) {
        for used in uses {
            let Use { path, node, .. } = used;
            // A template may also serve a file with other triggers.
            if !ids.is_template {
                name_warnings::check_provided(reader, used);
            }
            match (path[0].as_str(), path.get(1)) {
                ("inputs", Some(name)) => check_input(reader, node, name),
                ("steps", Some(id)) => {
                    if self.check_step(&mut reader.report, node, "the expression", id, ids) {
                        self.check_field(&mut reader.report, used);
                        self.check_written(&mut reader.report, used, uses);
                    }
                }
                ("vars", name) if !reader.vars.is_empty() => {
                    name.into_iter().for_each(|name| check_var(reader, node, name))
                }
                ("git", field) if reader.report.is_of_repository => {
                    if let Some(field) = field.filter(|field| !Git::NAMES.contains(&field.as_str())) {
                        let message = format!("`git` has no `{field}`{}", did_you_mean(field, Git::NAMES));
                        reader.report.at(node, code::UNKNOWN_NAME, message);
                        reader.report.hint(format!("it has {}", Git::NAMES.join(", ")));
                    } else {
                        name_warnings::check_fields(&mut reader.report, node, path);
                    }
                }
                ("env", Some(name)) => {
                    check_env(reader, node, name);
                    super::env::advise_on_use(reader, node, name);
                    self.check_exported(&mut reader.report, node, name);
                }
                ("trigger", Some(field)) if !names_of(&TRIGGER).contains(&field.as_str()) => {
                    report_trigger_field(&mut reader.report, node, field)
                }
                (root, _) if ROOTS.contains(&root) => {
                    name_warnings::check_fields(&mut reader.report, node, path)
                }
                _ => self.check_bare(reader, used, ids),
            }
        }
    }

    /// Warns about a matrix whose items would test the commit without the changes of an earlier script.
    pub(super) fn check_matrix(&self, report: &mut Report, step: &Draft<'_>) {
        let Some(matrix) = step.node.get("matrix").filter(|_| report.is_of_repository && step.each.is_some())
        else {
            return;
        };
        let (inner, own) = (inner_steps(step), format!("step.{}", step.id));
        let chooses = |field: &str| inner.iter().any(|inner| inner.node.get(field).is_some());
        if chooses("files") || chooses("workspace") || !inner.iter().any(|inner| is_script_in(inner, &own)) {
            return;
        }
        // A script that computes the items is there for its output.
        let lists = step.uses.iter().filter(|used| used.node.pointer.starts_with(&*matrix.pointer));
        let sources: Vec<String> = lists.filter_map(Use::step).collect();
        if let Some(StepNames { id, .. }) =
            self.steps().find(|earlier| earlier.writes_workspace && !sources.contains(&earlier.id))
        {
            let warning = format!(
                "each item gets a new workspace, without the files that `{id}` wrote: pass them in `files`, share \
                 them with `workspace: default`, or write `workspace: true` if the items need none"
            );
            report.warn_once(matrix, &warning);
        }
    }

    /// Returns the steps whose outputs contain the artifact for an entry of `files`.
    pub(super) fn makers_of(&self, report: &mut Report, wanted: &Wanted, ids: &Ids) -> Vec<String> {
        let Wanted { node, step: id, name, .. } = wanted;
        self.check_step(report, node, "`files`", id, ids);
        let Some(StepNames { artifacts, .. }) = self.step(id) else { return Vec::new() };
        artifacts.get(name).cloned().unwrap_or_else(|| {
            let suggestion = did_you_mean(name, artifacts.keys().map(String::as_str));
            report.at(node, code::UNKNOWN_NAME, format!("step `{id}` has no artifact `{name}`{suggestion}"));
            if suggestion.is_empty() {
                report.hint("declare it in `artifacts`; if a called workflow returns it, use an expression");
            }
            Vec::new()
        })
    }

    /// The visible steps, from the innermost list to the outermost.
    fn steps(&self) -> impl Iterator<Item = &StepNames> {
        self.before.iter().chain(&self.outer.steps).map(|step| &**step)
    }

    fn step(&self, id: &str) -> Option<&StepNames> {
        self.steps().find(|step| step.id == id)
    }

    /// Checks that step `id` runs before `user` is evaluated. If it does not, this reports an error and returns
    /// false.
    fn check_step(&self, report: &mut Report, node: &Node, user: &str, id: &str, ids: &Ids) -> bool {
        if self.step(id).is_some() {
            return true;
        }
        if ids.contains(id) {
            report.at(
                node,
                code::NOT_BEFORE,
                format!("{user} names step `{id}`, which is not before this step"),
            );
            let usual = if is_output(node) {
                "in `outputs`, the step's own output is `output.NAME`, and that of a step inside it `output.ID.NAME`"
            } else {
                "a step is before another that `needs` it, directly or through others"
            };
            report.hint(ids.hints.get(id).copied().unwrap_or(usual));
        } else {
            let suggestion = did_you_mean(id, ids.all.iter().map(String::as_str));
            report.at(node, code::UNKNOWN_STEP, format!("{user} names unknown step `{id}`{suggestion}"));
            if ids.is_template {
                report.hint("a template sees only its own steps: pass other values to it in `with`");
            }
        }
        if let Some(StepNames { id: outer, .. }) =
            self.steps().find(|step| step.inner.iter().any(|inner| inner == id))
        {
            report.hint(format!("`{id}` is inside `{outer}`: use the outputs or artifacts of `{outer}`"));
        }
        false
    }

    /// Reports unknown step fields, such as `steps.ID.output`. If the step declares its outputs, references
    /// to undeclared outputs are reported too.
    fn check_field(&self, report: &mut Report, used: &Use) {
        let Use { path, node, .. } = used;
        let (id, Some(field)) = (&path[1], path.get(2)) else { return };
        if !STEP_FIELDS.contains(&field.as_str()) {
            let is_of_github = matches!(field.as_str(), "outcome" | "result");
            let suggestion =
                did_you_mean(if is_of_github { "conclusion" } else { field.as_str() }, STEP_FIELDS);
            let advice = match field.as_str() {
                "success" | "succeeded" | "ok" => format!(": write `steps.{id}.conclusion == 'success'`"),
                "failure" | "failed" => format!(": write `steps.{id}.conclusion == 'failure'`"),
                _ if suggestion.is_empty() => format!(": it has {}", STEP_FIELDS.join(", ")),
                _ => suggestion,
            };
            let message = format!("a step has no `{field}`{advice}");
            return report.at_unless_stored(node, code::UNKNOWN_NAME, message);
        }
        name_warnings::check_fields(report, node, path);
        let Some(StepNames { declared, output, .. }) = self.step(id).filter(|_| field == "outputs") else {
            return;
        };
        if let Some(name) = path.get(3).filter(|name| !declared.is_empty() && !declared.contains(name)) {
            let suggestion = did_you_mean(name, declared.iter().map(String::as_str));
            let message = format!("step `{id}` declares no output `{name}`{suggestion}");
            return report.at_unless_stored(node, code::UNKNOWN_NAME, message);
        }
        output.check(report, used, 3);
    }

    /// Warns about an `if` that fails when a script has not written an output. `uses` are those of the same step.
    fn check_written(&self, report: &mut Report, used: &Use, uses: &[Use]) {
        let [_, id, field, name] = used.path.as_slice() else { return };
        let is_optional =
            |step: &StepNames| step.declared.is_empty() && step.writes.optional_outputs.contains(name);
        // The path of `has(steps.a.outputs.b)` lacks its last segment.
        let is_tested = || uses.iter().any(|other| other.path[..] == used.path[..3]);
        if field == "outputs"
            && used.node.pointer.ends_with("/if")
            && self.step(id).is_some_and(is_optional)
            && !is_tested()
        {
            let warning = format!(
                "`{id}` does not always write `{name}`, and a missing output fails the run: begin with \
                 `has(steps.{id}.outputs.{name}) &&`"
            );
            report.warn_once(&used.node, &warning);
        }
    }

    fn check_exported(&self, report: &mut Report, node: &Node, name: &String) {
        if let Some(StepNames { id, .. }) = self.steps().find(|step| step.writes.variables.contains(name)) {
            let warning = format!(
                "`env.{name}` is the value in this file, and not the one that `{id}` writes to `$ORC_ENV`: write \
                 it to `$ORC_OUTPUT`, and read it from `steps.{id}.outputs`"
            );
            // The file's value may be the wanted one.
            report.advise(node, &warning);
        }
    }

    /// Checks an unqualified name. Such a name refers to an input or to an earlier step's output.
    fn check_bare(&self, reader: &mut Reader<'_>, used: &Use, ids: &Ids) {
        let (node, name) = (&used.node, used.path[0].as_str());
        let inputs = reader.inputs.names();
        let is_open = inputs.is_none() || self.steps().any(|step| step.outputs.is_none());
        let known = || {
            let outputs = self.steps().flat_map(|step| step.outputs.iter().flatten()).map(String::as_str);
            inputs.iter().flatten().copied().chain(outputs)
        };
        if known().any(|known| known == name) {
            return;
        }
        if is_open {
            return name_warnings::check_undeclared(reader, used, ids);
        }
        if let Some(message) = github::name_message(&used.path) {
            return reader.report.at(node, code::UNKNOWN_NAME, message);
        }
        let suggestion = did_you_mean(name, known().collect::<BTreeSet<_>>().into_iter().chain(ROOTS));
        let message = format!("the expression names unknown `{name}`{suggestion}");
        reader.report.at(node, code::UNKNOWN_NAME, message);
        reader.report.hint(match name {
            "git" => MARKERS,
            "vars" => "declare the variables at the top: `vars: { NAME: VALUE }`",
            "repeat" => "only `until` and the body of a loop can use `repeat`",
            _ => "a name alone is an output of a step before, or an input",
        });
    }
}

fn report_trigger_field(report: &mut Report, node: &Node, field: &str) {
    let of_git = match field {
        "commit" => Some("sha"),
        "ref" => Some("branch"),
        "pullRequest" | "pull_request" => Some("pr"),
        other => Git::NAMES.into_iter().find(|name| *name == other),
    };
    let advice = match of_git {
        Some(name) if report.is_of_repository => format!(": write `git.{name}`"),
        Some(name) => format!(": a repository's file has `git.{name}`"),
        None => did_you_mean(field, names_of(&TRIGGER)),
    };
    report.at_unless_stored(node, code::UNKNOWN_NAME, format!("no `trigger` has `{field}`{advice}"));
}

fn check_var(reader: &mut Reader<'_>, node: &Node, name: &String) {
    if !reader.vars.contains(name) {
        let suggestion = did_you_mean(name, reader.vars.iter().map(String::as_str));
        let message = format!("the expression names unknown variable `{name}`{suggestion}");
        reader.report.at(node, code::UNKNOWN_NAME, message);
    }
}

fn check_env(reader: &mut Reader<'_>, node: &Node, name: &str) {
    let declared = || reader.env.iter().flat_map(|env| env.keys());
    if declared().any(|known| known == name) {
        return;
    }
    let suggestion = did_you_mean(name, declared().map(String::as_str));
    let message =
        format!("the expression names `env.{name}`, which the workflow's `env` does not have{suggestion}");
    reader.report.at_unless_stored(node, code::UNKNOWN_NAME, message);
    if suggestion.is_empty() && !reader.report.is_stored {
        reader
            .report
            .hint("expressions see neither the `env` of a step nor `$ORC_ENV`: pass the value as an output");
    }
}

fn check_input(reader: &mut Reader<'_>, node: &Node, name: &str) {
    let Some(inputs) = reader.inputs.names() else {
        let message =
            format!("the file declares no `inputs`, and a run that is not given `{name}` fails: declare it");
        return reader.report.warn_once(node, &message);
    };
    if !inputs.contains(&name) {
        let suggestion = did_you_mean(name, inputs);
        let message = format!("the expression names unknown input `{name}`{suggestion}");
        reader.report.at(node, code::UNKNOWN_INPUT, message);
    }
}
