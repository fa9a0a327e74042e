//! The real compiler, rules and evaluator over one state, without consensus and with a virtual clock.

use std::{collections::BTreeMap, sync::Arc};

use orc_domain::{
    Answer, ApplyWorkflow, ChildStart, ClusterConfig, Command, ComponentId, CreateRun, Effect, Entry,
    EvalPoint, Evaluation, Expect, NodeId, Origin, RegisterComponent, Rejection, Rules, RunId, SessionId,
    State, Timestamp, WorkflowRef, apply,
};
use orc_workflow::{
    definition::{Compiled, Compiler},
    expression::{Evaluated, RunAncestry, WorkflowCall, evaluate, group_of},
};
use serde_json::Value;
use uuid::Uuid;

const SLOTS: u32 = 1_000;

pub struct Cluster {
    pub state: State,
    /// In milliseconds.
    pub now: u64,
    /// The effects that the worker has not received yet.
    pub effects: Vec<Effect>,
    pub evaluations: Vec<(RunId, EvalPoint)>,
    workflows: BTreeMap<String, Compiled>,
}

pub fn compile(file: &str) -> Compiled {
    let compiled = Compiler::new(&ClusterConfig::default()).text(file);
    compiled.unwrap_or_else(|errors| panic!("the file is invalid\n{errors}"))
}

impl Cluster {
    /// A cluster with one worker that is never full.
    pub fn new(runs_active_max: u32) -> Cluster {
        let mut cluster = Cluster {
            state: State::default(),
            now: 1_000_000,
            effects: Vec::new(),
            evaluations: Vec::new(),
            workflows: BTreeMap::new(),
        };
        cluster.state.meta.version = Rules::LATEST.number();
        let config = ClusterConfig { runs_active_max, tasks_running_max: SLOTS, ..ClusterConfig::default() };
        cluster.accept(Command::Configure(config.into()));
        let component: ComponentId = "worker".parse().expect("a legal name");
        cluster.accept(Command::RegisterComponent(Box::new(RegisterComponent {
            id: component.clone(),
            name: "worker".into(),
            kind: "worker".into(),
            version: "1".into(),
            capabilities: vec!["run".into(), "echo".into()],
            labels: [("orc.setup".into(), "1".into())].into(),
            slots: SLOTS,
            ttl: None,
        })));
        let session = SessionId(Uuid::max());
        cluster.accept(Command::ConnectComponent { component, session, node: NodeId(1), held: Vec::new() });
        cluster
    }

    pub fn propose(&mut self, command: Command) -> Result<Answer, Rejection> {
        let entry = Entry {
            rev: self.state.meta.rev + 1,
            proposed_at: Timestamp(self.now),
            proposal: command.into(),
        };
        let applied = apply(&mut self.state, &entry);
        for effect in applied.effects {
            match effect {
                Effect::Evaluate { run, point } => self.evaluations.push((run, point)),
                other => self.effects.push(other),
            }
        }
        applied.outcome.result
    }

    pub fn accept(&mut self, command: Command) {
        self.propose(command).expect("the command is accepted");
    }

    /// An id that is greater than all earlier ones, like the ids of a node.
    pub fn new_id(&self) -> Uuid {
        let rev = self.state.meta.rev;
        Uuid::from_u64_pair((self.now << 16) | rev, fastrand::Rng::with_seed(rev).u64(..))
    }

    pub fn store(&mut self, compiled: &Compiled) {
        self.accept(Command::ApplyWorkflow(Box::new(ApplyWorkflow {
            name: stored(compiled).name,
            definition: compiled.definition.clone(),
            expect: Expect::Any,
            schedules: Vec::new(),
            others: Vec::new(),
        })));
        self.workflows.insert(compiled.workflow.clone(), compiled.clone());
    }

    pub fn start(&mut self, compiled: &Compiled, inputs: &Value, is_stored: bool) -> RunId {
        let create = self.request(compiled, inputs, is_stored);
        let id = create.id;
        self.accept(Command::CreateRun(Box::new(create)));
        id
    }

    pub fn request(&self, compiled: &Compiled, inputs: &Value, is_stored: bool) -> CreateRun {
        let (id, definition) = (RunId(self.new_id()), &compiled.definition);
        let inputs = compiled.inputs.resolve(inputs).expect("valid inputs");
        let mut labels = compiled.labels_of_run(&inputs, None);
        compiled.set_cache_scope(&mut labels, &inputs, None);
        CreateRun {
            body: Some(definition.clone()),
            labels,
            group: group_of(definition, &inputs, &Value::Null).expect("a valid group"),
            origin: Origin { workflow: is_stored.then(|| stored(compiled)), ..Origin::default() },
            inputs,
            ..CreateRun::new(id, definition.id)
        }
    }

    /// Evaluates as the leader does. The rules reject the result if the step has ended in the meantime.
    pub fn evaluate(&mut self, run: RunId, point: EvalPoint) {
        if let Some(evaluation) = self.evaluation(run, point) {
            self.propose(Command::RecordEvaluation { run, point, evaluation }).ok();
        }
    }

    pub fn evaluation(&self, run: RunId, point: EvalPoint) -> Option<Evaluation> {
        let (runs, definitions) = (&self.state.runs, &self.state.definitions);
        let family = RunAncestry::of(
            &run,
            |id| runs.share(id),
            |id| definitions.share(id),
            Arc::new(|_| None),
            Arc::new(|_| String::new()),
        );
        Some(match evaluate(&family?, point) {
            Evaluated::Known(evaluation) => evaluation,
            Evaluated::Workflow(call) => Evaluation::Child(Box::new(self.child(&call))),
        })
    }

    fn child(&self, call: &WorkflowCall) -> ChildStart {
        let compiled = &self.workflows[&*call.name];
        ChildStart {
            workflow: stored(compiled),
            definition: compiled.definition.id,
            body: Some(compiled.definition.clone()),
            inputs: call.inputs.clone(),
            labels: compiled.labels_of_run(&call.inputs, None),
            group: None,
        }
    }
}

fn stored(compiled: &Compiled) -> WorkflowRef {
    WorkflowRef { name: compiled.workflow.parse().expect("a legal name"), version: 1 }
}
