//! Tests of control flow. This file has the fixture: a run whose steps are addressed by id, and a leader that
//! answers its evaluations.

mod blocks;
mod branches;
mod random;
mod signals;

use crate::tests::*;

const SECOND: Duration = Duration::from_secs(1);

struct Flow {
    cluster: Cluster,
    definition: Arc<Definition>,
}

fn work(id: &str, needs: &[StepIx]) -> StepDef {
    step(id, needs, does("a"))
}

fn body(body: BlockIx) -> Block {
    Block { body, ..Block::default() }
}

fn block(id: &str, needs: &[StepIx], block: Block) -> StepDef {
    step(id, needs, StepKind::Block(Box::new(block)))
}

fn stop(needs: &[StepIx], block: BlockIx, ends_as: StopAs) -> StepDef {
    step(
        "stop",
        needs,
        StepKind::Stop(Box::new(Stop { block, ends_as, outputs: Some("7".into()), reason: None })),
    )
}

fn join(members: &[StepIx], count: u32, cancel: bool) -> StepDef {
    let mut group = step("join", members, StepKind::Parallel { children: members.to_vec() });
    group.options.join = Some(Join { count, cancel });
    group
}

/// The first list is the workflow's, and the others are its blocks.
fn workflow(mut lists: Vec<Vec<StepDef>>) -> Definition {
    let main = definition(1, lists.remove(0));
    Definition { blocks: lists.into_iter().map(linked).collect(), ..(*main).clone() }
}

impl Flow {
    fn start(definition: Definition) -> Flow {
        let mut flow = Flow { cluster: Cluster::new(), definition: Arc::new(definition) };
        flow.cluster.connect(ANN, 10, vec![]);
        flow.send(create_run(1, &flow.definition));
        flow
    }

    fn send(&mut self, command: Command) {
        self.cluster.ok(command);
        while let Some(command) = self.next_answer() {
            self.cluster.ok(command);
        }
    }

    /// Answers an evaluation, or confirms the cancellation of an attempt.
    fn next_answer(&self) -> Option<Command> {
        outstanding(&self.cluster.state).find_map(|effect| match effect {
            Effect::Evaluate { run, point } => {
                Some(Command::RecordEvaluation { run, point, evaluation: self.evaluate(run, point) })
            }
            Effect::CancelAttempt { task, .. } => Some(self.failure(task)),
            _ => None,
        })
    }

    /// Conditions and `if` fields are false. `until` is true if the round's first step returned `true`.
    fn evaluate(&self, run: RunId, point: EvalPoint) -> Evaluation {
        let run = self.cluster.state.runs.get(&run).expect("the run is live");
        let EvalPoint::Step(place) = point else {
            return Evaluation::Round { outputs: None, until: run.steps[0].output == Some("true".into()) };
        };
        let no = Decision { value: false, inputs: "{}".into() };
        match &self.definition.block(run.block)[usize::from(place)].kind {
            StepKind::Block(block) => {
                let group = |of: &Concurrency| Group {
                    name: "g".into(),
                    limit: of.limit,
                    on_conflict: of.on_conflict,
                };
                Evaluation::Block(Box::new(BlockStart {
                    group: block.concurrency.as_ref().map(group),
                    ..BlockStart::default()
                }))
            }
            StepKind::Stop(stop) => Evaluation::Stop { outputs: stop.outputs.clone(), reason: None },
            StepKind::ForEach { items, .. } if &**items == "three" => {
                Evaluation::Items(["0", "1", "2"].map(Item::new).into())
            }
            StepKind::Condition { .. } => Evaluation::Condition(no),
            _ => Evaluation::Skip(no),
        }
    }

    fn failure(&self, task: TaskId) -> Command {
        let (token, failure) = (self.cluster.token(task), Failure::new("BROKEN", "it broke"));
        Command::FailTask { task, token, failure, retryable: true, retry_after: None }
    }

    fn tasks(&self) -> impl Iterator<Item = (&str, TaskId)> {
        self.cluster.state.tasks.iter().filter_map(|(id, _)| {
            let (run, place) = id.step()?;
            let steps = self.definition.block(self.cluster.state.runs.get(&run)?.block);
            Some((&*steps[usize::from(place)].id, *id))
        })
    }

    fn running(&self) -> Vec<&str> {
        self.tasks().map(|(id, _)| id).collect()
    }

    fn task(&self, id: &str) -> TaskId {
        self.tasks()
            .find(|(step, _)| *step == id)
            .unwrap_or_else(|| panic!("{id} is not among {:?}", self.running()))
            .1
    }

    /// Executes words: `a` completes the step, `a=2` does so with this output, `!a` fails it, and `.` lets a
    /// second pass. `cancel`, `pause` and `resume` apply to the run. `+go` sends it a signal, and `+go=2` one with data.
    fn play(&mut self, script: &str) {
        for word in script.split_whitespace() {
            let time = if word == "." { SECOND } else { Duration::from_millis(1) };
            self.cluster.clock = self.cluster.clock + time;
            let run = run_id(1);
            self.send(match (word, word.strip_prefix('!')) {
                (".", _) => Command::AdvanceTime,
                ("cancel", _) => Command::CancelRun { run, reason: "enough".into() },
                ("pause", _) => Command::PauseRun { run },
                ("resume", _) => Command::ResumeRun { run },
                _ if word.starts_with('+') => {
                    let (name, data) = word[1..].split_once('=').unwrap_or((&word[1..], "1"));
                    Command::SignalRun { run, name: name.into(), data: data.into() }
                }
                (_, Some(id)) => self.failure(self.task(id)),
                (_, None) => {
                    let (id, output) = word.split_once('=').unwrap_or((word, "1"));
                    let task = self.task(id);
                    Command::CompleteTask { task, token: self.cluster.token(task), output: output.into() }
                }
            });
        }
    }

    /// The run's error code, its outputs, or the status of a live run.
    fn result(&self) -> &str {
        let run = self.cluster.run(1);
        match (&run.error, &run.outputs) {
            (Some(error), Some(_)) => &error.code,
            (None, Some(outputs)) => outputs.as_str(),
            (_, None) => run.status.name(),
        }
    }
}

/// Plays each script on a new run, and compares the result.
#[track_caller]
fn check(definition: &Definition, cases: &[(&str, &str)]) {
    for (script, result) in cases {
        let mut flow = Flow::start(definition.clone());
        flow.play(script);
        assert_eq!((flow.result(), flow.running()), (*result, vec![]), "after `{script}`");
    }
}
