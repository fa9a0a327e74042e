//! Drives a run forward in rounds. In each round, the test ends all running tasks. The rounds show the order
//! of the steps and which steps run in parallel.

use alloc::string::String;

use crate::tests::*;

/// The last character of a step's name determines the step's behaviour: `?` is a condition, `!` has
/// `if: always()`, `*` has `if: failure()`.
fn named(name: &str, needs: &[StepIx]) -> StepDef {
    let id = name.trim_end_matches(['?', '!', '*']);
    let kind = match name.contains('?') {
        true => StepKind::Condition { expression: "x".into(), on_false: OnFalse::Skip },
        false => does("a"),
    };
    let only_if = match name {
        _ if name.contains('!') => Some("always()".into()),
        _ if name.contains('*') => Some("failure()".into()),
        _ => None,
    };
    StepDef { only_if, ..step(id, needs, kind) }
}

/// Steps that follow one another.
pub(super) fn sequence(names: &[&str]) -> Vec<StepDef> {
    let needs = |place: usize| (place > 0).then(|| (place - 1) as StepIx);
    names.iter().enumerate().map(|(place, name)| named(name, needs(place).as_slice())).collect()
}

/// Starts a run with these steps and drives it to its end. Returns the cluster and the names of the tasks in
/// each round.
pub(super) fn rounds(rules: Rules, steps: Vec<StepDef>, bad: &[&str]) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::under(rules);
    cluster.connect(ANN, 20, vec![]);
    cluster.start_run(1, steps);
    let rounds = cluster.carry_out(bad);
    (cluster, rounds)
}

impl Cluster {
    /// Ends all running tasks, round by round, until none is left. Tasks named in `bad` fail, and conditions
    /// named in `bad` are false.
    pub(super) fn carry_out(&mut self, bad: &[&str]) -> Vec<String> {
        let mut rounds = Vec::new();
        loop {
            while let Some((run, point)) = self.awaited() {
                let evaluation = self.found(run, point, bad);
                self.ok(Command::RecordEvaluation { run, point, evaluation });
            }
            let at_work: Vec<TaskId> = self.state.tasks.iter().map(|(id, _)| *id).collect();
            if at_work.is_empty() {
                return rounds;
            }
            rounds.push(at_work.iter().map(|task| self.id_of(*task)).collect::<Vec<_>>().join("+"));
            for task in at_work {
                match bad.contains(&&*self.id_of(task)) {
                    true => self.fail(task, "BROKEN"),
                    false => self.complete(task, "1"),
                }
            }
        }
    }

    fn awaited(&self) -> Option<(RunId, EvalPoint)> {
        outstanding(&self.state).find_map(|effect| match effect {
            Effect::Evaluate { run, point } => Some((run, point)),
            _ => None,
        })
    }

    fn def(&self, run: RunId, place: StepIx) -> &StepDef {
        let run = self.state.runs.get(&run).expect("the run is live");
        let definition =
            self.state.definitions.get(&run.definition).expect("a live run's definition is in memory");
        &definition.block(run.block)[usize::from(place)]
    }

    fn id_of(&self, task: TaskId) -> String {
        let (run, place) = task.step().expect("all tasks belong to steps");
        self.def(run, place).id.to_string()
    }

    fn found(&self, run: RunId, point: EvalPoint, bad: &[&str]) -> Evaluation {
        let EvalPoint::Step(place) = point else { return Evaluation::Outputs("{\"x\":1}".into()) };
        let step = self.def(run, place);
        let decision = |value| Decision { value, inputs: "{}".into() };
        let failed = self.state.runs.get(&run).is_some_and(|run| run.error.is_some());
        match &step.kind {
            _ if step.only_if.as_deref() == Some("failure()") && !failed => Evaluation::Skip(decision(false)),
            StepKind::Condition { .. } => Evaluation::Condition(decision(!bad.contains(&&*step.id))),
            StepKind::ForEach { .. } => {
                Evaluation::Items((0..3).map(|n| Item::new(format!("{n}"))).collect())
            }
            _ => Evaluation::Proceed { config: None },
        }
    }
}
