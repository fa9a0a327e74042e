//! Resolves the names in an expression, such as `inputs`, `steps`, `run`, `output` and `trigger`. An
//! unqualified name refers to a `foreach` item, an output of the nearest earlier step, or an input. A child
//! run can also use the names of its ancestors, except from inside a template.
//! Step outputs are parsed only when they are needed.

use std::{
    cell::{OnceCell, RefCell},
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use cel::Value as Cel;
use orc_domain::{
    Block, Conclusion, Definition, DefinitionId, EvalPoint, Json, Repository, Rights, Role, Round, Run,
    RunId, TemplateUse, Text,
};
use serde_json::{Map, Value, json};

use super::{
    RESULT_BYTES_MAX,
    analysis::{Path, state_variable},
    binding::{Bindings, MissingSegment, listed},
    budget::TimeLimit,
    cache,
    declared::DeclaredInputs,
    error::{ExpressionError, truncated},
    frame::Frame,
    program::Program,
    template,
    trigger::{is_absent_trigger, manual_trigger},
    value::to_json,
};

/// The time limit for all expressions of a step together.
const TIME_MAX: Duration = Duration::from_secs(5);
/// The maximum length of a chain of `env` entries that refer to each other.
const ENV_DEPTH_MAX: usize = 16;
/// The compiler puts this mark before an expression that a template's step inherits from the template's
/// caller.
const OF_CALLER: char = '^';
/// The maximum nesting depth of runs that share a definition.
const FAMILY_MAX: usize = 64;

/// A run, together with those ancestors that execute the same definition.
#[derive(Clone)]
pub struct RunAncestry {
    /// The run itself comes first, followed by its ancestors up to the top-level run.
    pub runs: Vec<Arc<Run>>,
    /// The runs of other workflows that wait for this one, innermost first.
    pub callers: Vec<Arc<Run>>,
    pub definition: Arc<Definition>,
    pub key: ReadKey,
    pub url: RunUrl,
    /// The repository of the run's commit. Without it, the file of a commit reads no state key.
    pub repository: Option<Arc<Repository>>,
}

impl RunAncestry {
    /// Collects an active run and the ancestors that share its definition. Returns `None` if any of these
    /// runs has ended.
    pub fn of(
        run: &RunId,
        runs: impl Fn(&RunId) -> Option<Arc<Run>>,
        definitions: impl Fn(&DefinitionId) -> Option<Arc<Definition>>,
        key: ReadKey,
        url: RunUrl,
    ) -> Option<RunAncestry> {
        let mut family = vec![runs(run)?];
        let definition = definitions(&family[0].definition)?;
        while let Some(parent) = family.last().filter(|run| run.block > 0).and_then(|run| run.parent.as_ref())
            && family.len() < FAMILY_MAX
        {
            family.push(runs(&parent.run)?);
        }
        let above = |run: &Arc<Run>| runs(&run.parent.as_ref()?.run);
        let callers = std::iter::successors(family.last().and_then(above), above).collect();
        Some(RunAncestry { runs: family, callers, definition, key, url, repository: None })
    }

    #[must_use]
    pub fn with_repository(self, find: impl FnOnce(&str) -> Option<Arc<Repository>>) -> RunAncestry {
        let repository = self.runs[0].origin.repository_file().and_then(|git| find(&git.repo));
        RunAncestry { repository, ..self }
    }

    fn read_key(&self, key: &str) -> Result<Option<Json>, ExpressionError> {
        if let Some(git) = self.runs[0].origin.repository_file() {
            Rights::of(git, self.repository.as_deref()).check_state(key).map_err(ExpressionError::Refused)?;
        }
        Ok((self.key)(key))
    }

    /// The block that the run at `level` executes, if that run is a round.
    pub(super) fn block(&self, level: usize) -> Option<&Block> {
        let (_, step) = self.runs[level].block_step()?;
        self.definition.block(self.runs.get(level + 1)?.block)[usize::from(step)].as_block()
    }

    /// The templates around the innermost run, from the inside out.
    pub(super) fn templates(&self) -> impl Iterator<Item = &TemplateUse> {
        (0..self.runs.len()).filter_map(|level| self.block(level)?.template.as_ref())
    }
}

/// Reads a state key. Returns `None` if the key has no value.
pub type ReadKey = Arc<dyn Fn(&str) -> Option<Json> + Send + Sync>;

/// Returns the link to a run in the dashboard.
pub type RunUrl = Arc<dyn Fn(RunId) -> String + Send + Sync>;

/// The names and values that are available at one point of a run.
pub(super) struct Scope<'a> {
    /// One frame for each run, from the current run up to the nearest template or the top-level run.
    frames: Vec<Frame<'a>>,
    family: &'a RunAncestry,
    /// The position of the first frame in the family.
    level: usize,
    /// The nearest template, and the scope of the step that uses it.
    template: Option<(&'a TemplateUse, Box<Scope<'a>>)>,
    definition: &'a Definition,
    /// Whether the outputs of a step or run are being evaluated. In outputs, missing values become null.
    in_outputs: bool,
    source: OnceCell<Value>,
    /// The `env` entries that are currently being evaluated. This list is used to detect cycles.
    open_env: RefCell<Vec<String>>,
    time: TimeLimit,
    inputs: OnceCell<Rc<Value>>,
    /// The names bound by [`Scope::bind`]. They shadow all other names.
    bound: RefCell<Vec<(String, Value)>>,
    /// Set in the scope of a step that has not begun.
    ahead: Option<Ahead>,
}

/// What a step that has not begun cannot know yet.
#[derive(Default)]
struct Ahead {
    /// The ids of steps and the names of items in the blocks between the step and the nearest live run.
    hidden: BTreeSet<String>,
    /// The step is in a template that has not begun, so no frame is its own.
    is_detached: bool,
}

/// The value of an expression, together with the variables used to compute it.
pub(super) struct Computed {
    pub(super) program: Arc<Program>,
    pub(super) value: Cel,
    names: Map<String, Value>,
}

impl Computed {
    pub(super) fn json(&self) -> Result<Value, ExpressionError> {
        to_json(&self.value).map_err(|what| self.program.no_json(what))
    }

    /// Returns the names and values that the expression used. They are recorded to explain the result of a
    /// condition.
    pub(super) fn inputs(&self) -> Json {
        Json::from(Value::Object(self.names.clone()).to_string())
    }
}

impl<'a> Scope<'a> {
    pub(super) fn new(family: &'a RunAncestry, point: EvalPoint) -> Self {
        let in_outputs = matches!(point, EvalPoint::Outputs | EvalPoint::StepOutputs(_));
        Scope { in_outputs, ..Scope::from_level(family, 0, point) }
    }

    /// The scope of a loop's `until` after a round. For a template, this is the scope of its caller.
    pub(super) fn after_round(family: &'a RunAncestry, block: &Block) -> Self {
        Scope::from_level(family, usize::from(block.template.is_some()), EvalPoint::Outputs)
    }

    fn from_level(family: &'a RunAncestry, level: usize, point: EvalPoint) -> Self {
        let count = family.runs.len();
        let nearest = (level..count).find_map(|at| Some((family.block(at)?.template.as_ref()?, at + 1)));
        let end = nearest.map_or(count, |(_, caller)| caller);
        Scope {
            frames: (level..end).map(|at| Frame::new(family, at, point)).collect(),
            family,
            level,
            template: nearest
                .map(|(used, caller)| (used, Box::new(Scope::from_level(family, caller, point)))),
            definition: &family.definition,
            in_outputs: false,
            source: OnceCell::new(),
            open_env: RefCell::default(),
            time: TimeLimit::new(TIME_MAX),
            inputs: OnceCell::new(),
            bound: RefCell::default(),
            ahead: None,
        }
    }

    /// A scope in the run at `level` that refuses each expression whose value may still change.
    pub(super) fn ahead(family: &'a RunAncestry, level: usize, point: EvalPoint) -> Self {
        fn mark(scope: &mut Scope<'_>) {
            scope.ahead = Some(Ahead::default());
            scope.template.iter_mut().for_each(|(_, caller)| mark(caller));
        }
        let mut scope = Scope::from_level(family, level, point);
        mark(&mut scope);
        scope
    }

    /// The scope inside a template that has not begun. Its `inputs` are `None` if they are not known yet.
    pub(super) fn enter_template(self, used: &'a TemplateUse, inputs: Option<&Json>) -> Self {
        let mut inner = Scope::ahead(self.family, self.level, EvalPoint::Outputs);
        inner.inputs = OnceCell::from(Rc::new(inputs.map_or(Value::Null, parsed)));
        inner.ahead = Some(Ahead { is_detached: true, ..Ahead::default() });
        inner.template = Some((used, Box::new(self)));
        inner
    }

    pub(super) fn hide<'n>(&mut self, names: impl IntoIterator<Item = &'n str>) {
        self.ahead.get_or_insert_default().hidden.extend(names.into_iter().map(str::to_owned));
    }

    /// Whether a path will have its present value when the step begins.
    fn is_settled(&self, ahead: &Ahead, path: &Path) -> bool {
        let second = path.names.get(1).map(String::as_str);
        match path.root() {
            "trigger" | "env" => true,
            "git" if self.git().is_some() => true,
            "inputs" => !self.inputs().is_null(),
            "run" => matches!(second, Some("id" | "url" | "workflow" | "number" | "createdAt")),
            "steps" => {
                second.filter(|id| !ahead.is_detached && !ahead.hidden.contains(*id)).is_some_and(|id| {
                    let mut steps =
                        self.frames.iter().flat_map(|frame| frame.steps.iter().zip(&frame.run.steps));
                    steps.find(|(def, _)| *def.id == *id).is_some_and(|(_, step)| step.status.is_terminal())
                })
            }
            "vars" | "repeat" | "output" => false,
            name => !ahead.hidden.contains(name) && !self.inputs().is_null(),
        }
    }

    /// Replaces the local variables of this scope.
    pub(super) fn bind(&self, names: Vec<(String, Value)>) {
        self.bound.replace(names);
    }

    /// Whether a step in the `needs` of this handler step has failed.
    pub(super) fn has_failed_need(&self) -> bool {
        self.frames[0].has_failed_need(self.definition)
    }

    /// The top-level run of the workflow.
    fn root_run(&self) -> &'a Run {
        &self.family.runs[self.family.runs.len() - 1]
    }

    pub(super) fn evaluate(&self, source: &str) -> Result<Computed, ExpressionError> {
        if self.time.is_over() {
            return Err(ExpressionError::Exhausted {
                expression: truncated(source),
                limit: "5 seconds for a step",
            });
        }
        if let (Some(inherited), Some((_, caller))) = (source.strip_prefix(OF_CALLER), &self.template) {
            return caller.evaluate(inherited);
        }
        let program = cache::program(source)?;
        let paths = program.paths();
        if let Some(ahead) = &self.ahead
            && (program.status().next().is_some()
                || program.keys().next().is_some()
                || !paths.iter().all(|path| self.is_settled(ahead, path)))
        {
            return Err(ExpressionError::UnknownName { name: truncated(source), have: String::new() });
        }
        let mut roots: BTreeMap<&str, Value> = BTreeMap::new();
        for path in &paths {
            if !roots.contains_key(path.root())
                && let Some(value) = self.root(path, &paths)?
            {
                roots.insert(path.root(), value);
            }
        }
        let root = |name: &str| roots.get(name);
        let mut bindings = Bindings::of(&paths, root, |path, gap| self.is_null(path, gap));
        for path in paths.iter().filter(|path| path.may_be_typed()) {
            if self.is_typed(path)? {
                bindings.mark_typed(path);
            }
        }
        for status in program.status() {
            bindings.add(status.to_owned(), &Value::Bool(self.status(0, status)));
        }
        for key in program.keys() {
            let value = self.family.read_key(key)?.map_or(Value::Null, |value| parsed(&value));
            bindings.add(state_variable(key), &value);
        }
        let (names, has_gaps) = (bindings.recorded(), bindings.has_gaps());
        let value = match program.run(bindings) {
            // In an `outputs` field, an expression that uses a missing value yields null instead of failing.
            Err(_) if has_gaps && self.in_outputs => Cel::Null,
            value => value?,
        };
        Ok(Computed { program, value, names })
    }

    /// Whether a missing path evaluates to null instead of causing an error. A declared input or output is
    /// null if it has no value. A field of `trigger` is null if it belongs to a different kind of trigger.
    /// While `outputs` are being evaluated, every missing step output is null.
    fn is_null(&self, path: &Path, gap: &MissingSegment<'_>) -> bool {
        let of_output = match path.root() {
            "inputs" | "trigger" => {
                return self.declared().is_null(path, gap) || is_absent_trigger(path, gap);
            }
            "run" | "env" => return false,
            "repeat" if gap.index == 2 && gap.parent.is_null() && self.repeat().is_some() => return true,
            "steps" => gap.index >= 3,
            _ => true,
        };
        let has_no_value = |name: usize| gap.index <= name || gap.parent.is_null();
        of_output && (self.in_outputs || self.declared_output(path).is_some_and(has_no_value))
    }

    /// If the path leads to a declared output of a step, also through blocks, returns the position of its name.
    fn declared_output(&self, path: &Path) -> Option<usize> {
        let [steps, id, outputs, ..] = path.names.as_slice() else { return None };
        let mut all = self.frames.iter().flat_map(|frame| frame.steps);
        let mut step =
            all.find(|step| *step.id == **id).filter(|_| steps == "steps" && outputs == "outputs")?;
        let is_named = |at: usize, known: &Text| path.names.get(at).is_some_and(|name| **known == **name);
        let mut at = 3;
        let declared = loop {
            let Some(block) = step.as_block().filter(|_| step.outputs.is_empty()) else {
                break &step.outputs;
            };
            match (&block.template, self.definition.block(block.body)) {
                (Some(used), _) if !used.outputs.is_empty() => break &used.outputs,
                (None, [.., wrapped]) if block.is_wrapper => step = wrapped,
                (_, inside) => {
                    step = inside.iter().find(|inner| is_named(at, &inner.id))?;
                    at += 1;
                }
            }
        };
        declared.iter().any(|(known, _)| is_named(at, known)).then_some(at)
    }

    /// Whether the path is an input declared as a number or boolean.
    fn is_typed(&self, path: &Path) -> Result<bool, ExpressionError> {
        match path.names.as_slice() {
            [input] => Ok(self.declared().is_typed(input) && self.bare(input)?.is_none()),
            [.., input] => Ok(self.declared().is_typed(input)),
            [] => Ok(false),
        }
    }

    /// Evaluates a status function. In a handler, the result also depends on the conclusion of the parent
    /// run. A step that the compiler has wrapped in a block also sees the steps before that block.
    fn status(&self, place: usize, function: &str) -> bool {
        let (frame, parent) = (&self.frames[place], self.frames.get(place + 1));
        let own = frame.status(function);
        if parent.is_some() && frame.block.is_some_and(|block| block.is_wrapper) {
            let outer = self.status(place + 1, function);
            return if function == "success()" { own && outer } else { own || outer };
        }
        let handling = parent.filter(|_| frame.is_handler());
        let Some(handling) = handling.and_then(|frame| frame.run.handling.as_ref()) else { return own };
        match function {
            "success()" => own && handling.conclusion == Conclusion::Success,
            "failure()" => own || matches!(handling.conclusion, Conclusion::Failure | Conclusion::TimedOut),
            _ => own,
        }
    }

    fn root(&self, path: &Path, paths: &[&Path]) -> Result<Option<Value>, ExpressionError> {
        match path.root() {
            "inputs" => Ok(Some(self.inputs().as_ref().clone())),
            "run" => Ok(Some(self.run_object())),
            "trigger" => {
                Ok(Some(self.root_run().origin.trigger.as_ref().map_or_else(manual_trigger, parsed)))
            }
            "git" if self.git().is_some() => Ok(self.git()),
            "env" => self.env(paths).map(|env| Some(Value::Object(env))),
            "steps" => self.steps_object(paths).map(Some),
            "vars" if !self.definition.options.vars.is_empty() => {
                let vars = self.root_run().vars(self.definition);
                Ok(Some(vars.map(|(name, value)| (name.to_string(), parsed(value))).collect()))
            }
            "repeat" if self.repeat().is_some() => Ok(self.repeat().map(
                |round| json!({ "index": round.index, "previous": round.previous.as_ref().map(parsed) }),
            )),
            "output" if self.frames[0].own_output().is_some() => {
                Ok(self.frames[0].own_output().map(|output| output.as_ref().clone()))
            }
            name => match self.bare(name)?.or_else(|| self.inputs().get(name).cloned()) {
                Some(value) => Ok(Some(value)),
                None if path.may_be_type() => Ok(None),
                None if self.in_outputs || self.declared().has(name) => Ok(Some(Value::Null)),
                None => Err(ExpressionError::UnknownName { name: name.to_owned(), have: self.bare_names() }),
            },
        }
    }

    /// The commit of the run. Without one, `git` is an ordinary name.
    fn git(&self) -> Option<Value> {
        parsed(self.root_run().origin.trigger.as_ref()?)
            .get_mut("git")
            .map(Value::take)
            .filter(Value::is_object)
    }

    /// The current round of the nearest loop. The step that repeats a template sees the template's round,
    /// too.
    fn repeat(&self) -> Option<&'a Round> {
        let repeats = |at: &usize| self.family.block(*at).is_some_and(|block| block.repeat.is_some());
        let at = (self.level.saturating_sub(1)..self.family.runs.len()).find(repeats)?;
        self.family.runs[at].round()
    }

    /// The inputs of the nearest template, or of the workflow.
    fn inputs(&self) -> Rc<Value> {
        self.inputs.get_or_init(|| Rc::new(parsed(&self.frames[self.frames.len() - 1].run.inputs))).clone()
    }

    /// The workflow's document, or the declarations of the nearest template.
    fn source(&self) -> &Value {
        self.source.get_or_init(|| {
            let source = parsed(&self.definition.source);
            let Some((used, _)) = &self.template else { return source };
            json!({ "inputs": parsed(&used.schema), "env": source["templates"][&*used.name]["env"] })
        })
    }

    fn declared(&self) -> DeclaredInputs<'_> {
        DeclaredInputs::of(self.source())
    }

    /// Evaluates the `env` entries that `paths` refer to. A bare `env` selects all entries. An entry may
    /// refer to other entries. A template inherits the entries that it does not set itself.
    fn env(&self, paths: &[&Path]) -> Result<Map<String, Value>, ExpressionError> {
        let of_env = || paths.iter().filter(|path| path.root() == "env");
        let all = of_env().any(|path| path.names.len() == 1);
        let entries = self.source().get("env").and_then(Value::as_object);
        let mut object = Map::new();
        if let Some((_, caller)) = &self.template {
            let is_own = |name| entries.is_some_and(|entries| entries.contains_key(name));
            let inherited: Vec<&Path> =
                of_env().copied().filter(|path| !path.names.get(1).is_some_and(is_own)).collect();
            object = caller.env(&inherited)?;
        }
        for (name, text) in entries.into_iter().flatten() {
            if all || of_env().any(|path| path.names.get(1) == Some(name)) {
                object.insert(name.clone(), self.env_entry(name, text)?);
            }
        }
        Ok(object)
    }

    fn env_entry(&self, name: &str, text: &Value) -> Result<Value, ExpressionError> {
        let open = self.open_env.borrow().len();
        if open >= ENV_DEPTH_MAX || self.open_env.borrow().iter().any(|open| open == name) {
            return Err(ExpressionError::EnvCycle { entry: name.to_owned() });
        }
        self.open_env.borrow_mut().push(name.to_owned());
        let mut bytes = 0;
        let filled = template::fill(text, &mut |source| {
            let value = self.evaluate(source)?.json()?;
            bytes += value.to_string().len();
            if bytes > RESULT_BYTES_MAX { Err(ExpressionError::Large { bytes }) } else { Ok(value) }
        });
        self.open_env.borrow_mut().truncate(open);
        filled
    }

    fn run_object(&self) -> Value {
        let run = self.root_run();
        let handled = self.handled_block().unwrap_or(run);
        let error =
            handled.error.as_ref().map(|error| json!({ "code": &*error.code, "message": &*error.message }));
        let labels = run.labels.iter().map(|(name, value)| (name.to_string(), Value::from(&**value)));
        let mut object = json!({
            "id": run.id.to_string(),
            "url": (self.family.url)(run.id),
            "workflow": &*run.workflow,
            "status": run.shown_status(),
            "priority": run.priority.name(),
            "labels": labels.collect::<Map<_, _>>(),
            "createdAt": run.created_at.0,
            "startedAt": run.started_at.map(|at| at.0),
            "conclusion": handled.handling.as_ref().map(|handling| handling.conclusion.name()),
            "error": error,
        });
        // Older rules number no runs. An expression must then fail, and not build a version without its number.
        if let Some(number) = run.origin.git.as_ref().map_or(Some(0), |git| git.run_number) {
            object["number"] = number.into();
        }
        object
    }

    /// The nearest block whose handlers or compensations are running because the block itself has ended.
    fn handled_block(&self) -> Option<&'a Run> {
        self.family.runs.windows(2).find_map(|pair| {
            let is_handler = matches!(pair[0].parent.as_ref()?.role, Role::Handler(_));
            (is_handler && pair[1].round().is_some() && !pair[1].undoes()).then_some(&*pair[1])
        })
    }

    /// Builds the `steps` object from the steps that `paths` refer to. A bare `steps` selects all steps.
    fn steps_object(&self, paths: &[&Path]) -> Result<Value, ExpressionError> {
        let of_steps = || paths.iter().filter(|path| path.root() == "steps");
        let all = of_steps().any(|path| path.names.len() == 1);
        let named: BTreeSet<&str> =
            of_steps().filter_map(|path| path.names.get(1).map(String::as_str)).collect();
        let mut object = Map::new();
        // If a run and one of its ancestors have steps with the same id, the step of the innermost run is
        // used.
        for frame in self.frames.iter().rev() {
            for (place, step) in (0..).zip(frame.steps) {
                if all || named.contains(&*step.id) {
                    object.insert(step.id.to_string(), frame.step_object(place));
                }
            }
        }
        let absent = of_steps().find(|path| {
            path.names.get(1).is_some_and(|id| !object.contains_key(id))
                && !(path.in_has && path.names.len() == 2)
        });
        match absent {
            Some(path) => {
                let steps = self.frames.iter().flat_map(|frame| frame.steps);
                let have = listed(steps.map(|step| step.id.to_string()));
                Err(ExpressionError::UnknownName { name: path.names[..2].join("."), have })
            }
            None => Ok(Value::Object(object)),
        }
    }

    /// Resolves an unqualified name to a `foreach` item or to an output of the nearest earlier step. Inputs
    /// are not considered here.
    fn bare(&self, name: &str) -> Result<Option<Value>, ExpressionError> {
        let bound =
            self.bound.borrow().iter().find(|(known, _)| known == name).map(|(_, value)| value.clone());
        if bound.is_some() || self.ahead.as_ref().is_some_and(|ahead| ahead.is_detached) {
            return Ok(bound);
        }
        for (place, frame) in self.frames.iter().enumerate() {
            let item = self.item_names(place).into_iter().find(|(known, _)| known == name);
            if let Some((_, value)) = item {
                return Ok(Some(value));
            }
            if let Some(value) = frame.nearest(name)? {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Returns the loop variables of a frame, if its run executes a `foreach` item.
    fn item_names(&self, place: usize) -> Vec<(String, Value)> {
        let parent = self.frames.get(place + 1);
        parent.map_or_else(Vec::new, |parent| parent.item_names(self.frames[place].run))
    }

    fn bare_names(&self) -> String {
        let keys = |value: &Value| value.as_object().map(|object| object.keys().cloned().collect::<Vec<_>>());
        let of_frame = |(place, frame): (usize, &Frame<'_>)| {
            let items = self.item_names(place).into_iter().map(|(name, _)| name);
            let outputs = frame.before().into_iter().filter_map(|step| keys(&frame.named(step))).flatten();
            items.chain(outputs).collect::<Vec<_>>()
        };
        let found = self.frames.iter().enumerate().flat_map(of_frame);
        let bound = self.bound.borrow();
        let bound = bound.iter().map(|(name, _)| name.clone());
        let names: BTreeSet<String> =
            bound.chain(found).chain(keys(&self.inputs()).into_iter().flatten()).collect();
        listed(names.into_iter())
    }
}

/// Parses JSON from the replicated state. The state does not validate JSON, so invalid JSON is treated as
/// null.
pub(super) fn parsed(json: &Json) -> Value {
    crate::json::parse(&crate::surrogates::replace_lone(json.as_str())).unwrap_or(Value::Null)
}
