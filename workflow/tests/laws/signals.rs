//! Law 13 over generated files and generated senders: an acknowledged signal is taken by exactly one wait, in order, or
//! is reported as not taken.
//!
//! Each file passes the signals that it takes to `echo` steps. The data of a signal is its number, so the completed
//! `echo` steps show what the workflow has handled, whatever the events of the rules claim.

use std::fmt::Write;

use fastrand::Rng;
use orc_domain::{
    Command, CreateRun, Earlier, Effect, Event, Failure, Repeat, RunId, RunStatus, SignalEvent, TaskId, Token,
};
use orc_workflow::definition::Compiled;
use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, compile},
    generator::setting,
};

const NAMES: [&str; 2] = ["add", "remove"];

/// How the sender reaches the workflow.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Sender {
    ById,
    ByKey,
    /// The workflow starts itself again with `detach`.
    ToContinuations,
}

/// A wait that needs the leader before it begins, after it has ended, or not at all.
fn member(rng: &mut Rng, name: &str) -> String {
    let wait = format!("wait: {{ signal: {name}, timeout: 5s }}");
    match rng.u8(..5) {
        0 => format!("{{ id: {name}, if: \"1 < 2\", {wait} }}"),
        1 => format!("{{ id: {name}, {wait}, outputs: {{ number: \"${{{{ output.number }}}}\" }} }}"),
        2 => format!("{{ id: {name}, steps: [{{ id: inner, {wait} }}] }}"),
        _ => format!("{{ id: {name}, {wait} }}"),
    }
}

/// A loop that handles one signal in each round. A task before the loop lets signals arrive early.
fn file(rng: &mut Rng, sender: Sender) -> String {
    let mut members = NAMES.map(|name| member(rng, name));
    rng.shuffle(&mut members);
    let mut file =
        String::from("name: mail\nsteps:\n  - { id: prepare, action: echo, retry: { limit: 1 } }\n");
    let (rounds, members) = (rng.u8(1..5), members.join(", "));
    write!(
        file,
        "  - id: rounds\n    repeat: {{ max: {rounds} }}\n    retry: {{ limit: 99, delay: 1ms }}\n    steps:\n      \
         - {{ id: choice, parallel: [{members}], join: first, continueOnError: true }}\n      \
         - {{ id: handle, action: echo, retry: {{ limit: 1 }}, with: {{ got: \"${{{{ steps.choice.outputs }}}}\" }} }}\n"
    )
    .expect("a string has room");
    if sender == Sender::ToContinuations {
        file += "  - { id: next, workflow: mail, detach: true }\n";
    }
    if rng.bool() {
        file += "finally: [{ id: tidy, action: echo }]\n";
    }
    file
}

struct World {
    cluster: Cluster,
    compiled: Compiled,
    rng: Rng,
    sender: Sender,
    /// The run that a sender by id addresses.
    run: RunId,
    attempts: Vec<(TaskId, Token)>,
    sent_count: u64,
    handled: Vec<u64>,
}

impl World {
    fn send(&mut self) {
        let (name, data) =
            (NAMES[self.rng.usize(..2)].into(), json!({ "number": self.sent_count }).to_string().into());
        let command = match self.sender {
            Sender::ById => Command::SignalRun { run: self.run, name, data },
            Sender::ByKey | Sender::ToContinuations => Command::CreateRun(Box::new(CreateRun {
                dedupe: Some("key".into()),
                signal: Some(Box::new((name, data))),
                ..self.cluster.request(&self.compiled, &json!({}), true)
            })),
        };
        self.sent_count += u64::from(self.cluster.propose(command).is_ok());
    }

    /// Lets the leader, the worker or the clock take one step, in any order.
    fn step(&mut self) {
        let delivered = self.cluster.effects.drain(..).filter_map(|effect| match effect {
            Effect::DeliverTask { task, token, .. } => Some((task, token)),
            _ => None,
        });
        self.attempts.extend(delivered);
        let (evaluations, attempts) = (self.cluster.evaluations.len(), self.attempts.len());
        match self.rng.usize(..(evaluations + attempts).max(1)) {
            choice if choice < evaluations => {
                let (run, point) = self.cluster.evaluations.remove(choice);
                self.cluster.evaluate(run, point);
            }
            choice if attempts > 0 => {
                let (task, token) = self.attempts.remove(choice - evaluations);
                self.execute(task, token);
            }
            _ => {
                self.cluster.now += 500;
                self.cluster.accept(Command::AdvanceTime);
            }
        }
    }

    fn execute(&mut self, task: TaskId, token: Token) {
        let row = self.cluster.state.tasks.share(&task).expect("nothing cancels a task");
        let may_fail = &*row.name == "handle" || (&*row.name == "prepare" && self.sender == Sender::ById);
        if !may_fail || self.rng.u8(..4) > 0 {
            self.handled
                .extend(number_in(&serde_json::from_str(row.payload.as_str()).expect("a payload is JSON")));
            return self.cluster.accept(Command::CompleteTask { task, token, output: "null".into() });
        }
        let failure = Failure::new("BROKEN", "it broke");
        self.cluster.accept(Command::FailTask { task, token, failure, retryable: true, retry_after: None });
    }

    fn retry_if_failed(&mut self) {
        let Some(failed) =
            self.cluster.state.runs.latest(&self.run).filter(|run| run.status == RunStatus::Failed)
        else {
            return;
        };
        let create = CreateRun {
            earlier: Some(Earlier { run: failed.id, how: Repeat::Retry }),
            mailbox: failed.mailbox_for_retry(),
            ..self.cluster.request(&self.compiled, &json!({}), true)
        };
        self.run = create.id;
        self.cluster.accept(Command::CreateRun(Box::new(create)));
    }

    /// The signals that the last try of a run has reported.
    fn reported(&self) -> impl Iterator<Item = u64> {
        self.cluster.state.journal.events.iter().filter_map(|recorded| {
            let Event::Signal(event) = &recorded.event else { return None };
            let SignalEvent::NotTaken { run, data, .. } = &**event else { return None };
            number_in(&serde_json::from_str(data.as_str()).ok()?)
                .filter(|_| self.sender != Sender::ById || *run == self.run)
        })
    }
}

fn number_in(value: &Value) -> Option<u64> {
    value["number"].as_u64().or_else(|| value.as_object()?.values().find_map(number_in))
}

#[test]
fn generated_signals_are_taken_once_and_in_order_or_reported() {
    let (from, mut handled_count, mut reported_count) = (setting("LAWS_FROM", 0), 0, 0);
    for seed in from..from + setting("LAWS_FILES", 200) {
        let mut rng = Rng::with_seed(seed);
        let sender = [Sender::ById, Sender::ByKey, Sender::ToContinuations][rng.usize(..3)];
        let (file, mut cluster) = (file(&mut rng, sender), Cluster::new(rng.u32(1..3)));
        let compiled = compile(&file);
        cluster.store(&compiled);
        let run = if sender == Sender::ById {
            cluster.start(&compiled, &json!({}), true)
        } else {
            RunId(cluster.new_id())
        };
        let mut world = World {
            cluster,
            compiled,
            rng,
            sender,
            run,
            attempts: Vec::new(),
            sent_count: 0,
            handled: Vec::new(),
        };
        for step in 0..600 {
            if step < 60 && world.rng.u8(..5) == 0 {
                world.send();
            }
            world.step();
            world.retry_if_failed();
        }
        let reported = Vec::from_iter(world.reported());
        let case = format!("make laws FROM={seed} FILES=1\n# {sender:?}\n{file}");
        assert_eq!(
            [&world.handled[..], &reported].concat(),
            Vec::from_iter(0..world.sent_count),
            "law 13: {case}"
        );
        assert!(sender == Sender::ById || reported.is_empty(), "law 13: a key has lost signals: {case}");
        (handled_count, reported_count) =
            (handled_count + world.handled.len(), reported_count + reported.len());
    }
    println!("{handled_count} signals were handled, and {reported_count} were reported");
}
