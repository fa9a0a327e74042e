//! Which run holds a concurrency group. Workflow files pass through the compiler, the rules and expressions.

use orc_domain::{
    ApplyWorkflow, Command, Effect, Entry, Expect, Failure, Origin, Rejection, Rules, Task, WorkflowRef,
    apply, outstanding,
};

use super::{
    cleanup::{Cluster, compiled},
    *,
};

/// Expands `@NAME` to a step whose task is called `NAME1` in run 1, and ends when the test says so.
fn expand(text: &str) -> String {
    let step = |part: &str| {
        let (name, rest) = part.split_at(part.find([',', ' ']).expect("the step goes on"));
        format!("id: {name}, action: hang, with: {{ v: '{name}${{{{ inputs.v }}}}' }}{rest}")
    };
    let mut parts = text.split('@');
    let head = parts.next().unwrap_or_default();
    format!("inputs: {{ v: number }}\n{head}{}", parts.map(step).collect::<String>())
}

fn id(number: u128) -> RunId {
    RunId(Uuid::from_u128(100 - number)) // ids say nothing about age
}

/// Starts the runs 1 to `count` of a file.
pub(super) fn started(text: &str, count: u128) -> Cluster {
    let mut cluster = Cluster::new("");
    (1..=count).for_each(|number| cluster.run_file(number, text));
    cluster
}

fn request(number: u128, text: &str) -> CreateRun {
    let (definition, inputs) = (compiled(&expand(text)), Json::from(format!("{{\"v\":{number}}}")));
    let group = group_of(&definition, &inputs, &Value::Null).expect("the group is valid");
    CreateRun { inputs, group, body: Some(definition.clone()), ..CreateRun::new(id(number), definition.id) }
}

fn name_of(task: &Task) -> String {
    text_of(&scope::parsed(&task.payload)["v"])
}

impl Cluster {
    pub(super) fn run_file(&mut self, number: u128, text: &str) {
        self.settle(Command::CreateRun(Box::new(request(number, text))));
    }

    fn store(&mut self, name: &str, text: &str) -> Origin {
        let stored = WorkflowRef { name: name.parse().expect("a legal name"), version: 1 };
        self.send(Command::ApplyWorkflow(Box::new(ApplyWorkflow {
            name: stored.name.clone(),
            definition: compiled(&expand(text)),
            expect: Expect::Any,
            schedules: Vec::new(),
            others: Vec::new(),
        })));
        Origin { workflow: Some(stored), ..Origin::default() }
    }

    /// Sends a command, and answers the evaluations, the latest first.
    pub(super) fn settle(&mut self, command: Command) {
        self.send(command);
        assert_eq!(self.state.stuck(), Vec::<String>::new());
        self.state.restore_indexes(); // as after a restart
        let last = outstanding(&self.state).filter(|effect| matches!(effect, Effect::Evaluate { .. })).last();
        if let Some(answer) = last.and_then(|effect| self.answer(&effect)) {
            self.settle(answer);
        }
    }

    /// Ends tasks: `a1` completes and `!a1` fails. Then compares the running tasks, where `~a1` is being stopped.
    #[track_caller]
    pub(super) fn play(&mut self, script: &str, running: &str) {
        for word in script.split_whitespace() {
            let found =
                self.state.tasks.iter().find(|(_, task)| name_of(task) == word.trim_start_matches('!'));
            let (task, token) =
                found.and_then(|(id, task)| Some((*id, task.assignment.as_ref()?.token))).expect(word);
            let failure = Failure::new("BROKEN", "it broke");
            self.settle(match word.starts_with('!') {
                true => Command::FailTask { task, token, failure, retryable: true, retry_after: None },
                false => Command::CompleteTask { task, token, output: Json::null() },
            });
        }
        let tasks = self.state.tasks.iter().map(|(_, task)| task).filter(|task| task.assignment.is_some());
        let mut names: Vec<String> = tasks
            .map(|task| format!("{}{}", if task.is_stopping() { "~" } else { "" }, name_of(task)))
            .collect();
        names.sort();
        assert_eq!(names.join(" "), running, "after `{script}`");
    }

    pub(super) fn run(&self, number: u128) -> &Run {
        self.state.runs.latest(&id(number)).expect("the run was started")
    }

    fn error(&self, number: u128) -> String {
        let error = self.run(number).error.as_ref().expect("the run has an error");
        format!("{}: {}", error.code, error.message)
    }
}

pub(super) fn pipeline(policy: &str, more: &str) -> String {
    format!(
        "steps: [{{ @build }}, {{ @deploy, concurrency: {{ group: prod, onConflict: {policy} }}{more} }}, {{ @smoke }}]"
    )
}

#[test]
fn a_slow_older_run_does_not_replace_a_newer_deployment() {
    for (script, running) in [("build2", "deploy2"), ("build2 deploy2 smoke2", ""), ("build2 !deploy2", "")] {
        let mut cluster = started(&pipeline("cancelRunning", ""), 2);
        cluster.play(&format!("{script} build1"), running);
        let error = cluster.error(1);
        assert!(error.starts_with("CHILD_CANCELLED") && error.contains(&id(2).to_string()), "{error}");
    }
    let mut cluster = started(&pipeline("cancelRunning", ""), 3);
    cluster.play("build1 build3 build2", "~deploy1");
    cluster.play("!deploy1", "deploy3");
}

#[test]
fn a_timed_out_step_holds_its_group_until_it_has_stopped() {
    let mut cluster = started(&pipeline("queue", ", timeout: 2s"), 2);
    cluster.play("build1 build2", "deploy1");
    cluster.now = cluster.now + Duration::from_secs(3);
    cluster.settle(Command::AdvanceTime);
    cluster.play("", "~deploy1");
    cluster.play("!deploy1", "deploy2");
}

#[test]
fn a_wider_group_keeps_its_newest_runs() {
    let mut cluster = started(&pipeline("cancelRunning, limit: 2", ""), 4);
    cluster.play("build4 build2 build1 build3", "deploy4 ~deploy2");
    cluster.play("!deploy2", "deploy3 deploy4");
}

#[test]
fn an_outdated_step_is_skipped_with_the_steps_after_it() {
    let mut cluster = started(&pipeline("skipOutdated", ""), 4);
    cluster.play("build1 build3 build4", "build2 deploy1");
    cluster.play("deploy1 smoke1 deploy4 smoke4 build2", "");
    for run in [cluster.run(2), cluster.run(3)] {
        assert_eq!((run.conclusion, run.steps[1].skip), (Some(Conclusion::Gated), Some(Skip::Outdated)));
    }
    started(&pipeline("queue", ""), 2).play("build2 build1 deploy2 smoke2", "deploy1");
}

#[test]
fn a_called_workflow_has_the_age_of_its_caller() {
    let called = "concurrency: { onConflict: cancelRunning }\nsteps: [{ @deploy }]";
    for detach in [false, true] {
        let call = format!("workflow: called, inputs: {{ v: '${{{{ inputs.v }}}}' }}, detach: {detach}");
        let mut cluster = Cluster::new(&expand(called));
        (1..=3).for_each(|number| cluster.run_file(number, &format!("steps: [{{ @build }}, {{ {call} }}]")));
        cluster.play("build3 build2", "build1 deploy3");
        cluster.play("deploy3 build1", "");
    }
}

#[test]
fn a_retry_does_not_replace_a_newer_run() {
    let text = "concurrency: { group: prod, onConflict: cancelRunning }\nsteps: [{ @deploy }]";
    let mut cluster = started(text, 2);
    let retry =
        |of: &Run| Command::CreateRun(Box::new(CreateRun { age: Some(of.age()), ..request(3, text) }));
    for (script, running) in [("!deploy1", "deploy2"), ("!deploy2", "")] {
        cluster.play(script, running);
        let (rev, proposal) = (cluster.state.meta.rev + 1, retry(cluster.run(1)).into());
        let applied = apply(&mut cluster.state, &Entry { rev, proposed_at: cluster.now, proposal });
        assert_eq!(applied.outcome.result, Err(Rejection::Outdated { group: "prod".into(), run: id(2) }));
    }
    cluster.settle(retry(cluster.run(2)));
    cluster.play("", "deploy3");
}

#[test]
fn newer_runs_wait_once_an_uninterruptible_step_has_begun() {
    let text = "concurrency: { onConflict: cancelRunning }
steps: [{ @build }, { steps: [{ @deploy, interruptible: false }] }, { @smoke }]";
    let mut cluster = started(text, 2);
    cluster.play("", "~build1");
    cluster.play("!build1 build2", "deploy2");
    cluster.run_file(3, text);
    cluster.play("deploy2", "smoke2");
    cluster.run_file(4, text);
    cluster.play("", "smoke2");
    cluster.play("smoke2", "build4");
    started(&pipeline("cancelRunning", ", interruptible: false"), 2).play("build1 build2", "deploy1");
}

#[test]
fn an_expression_chooses_the_policy() {
    let policy = r#""${{ inputs.v == 2 ? 'queue' : 'cancelRunning' }}""#;
    let mut cluster = started(&pipeline(policy, ""), 3);
    cluster.play("build1 build2", "build3 deploy1");
    cluster.play("build3", "~deploy1");
    let whole = format!("concurrency: {{ onConflict: {policy} }}\nsteps: [{{ @deploy }}]");
    started(&whole, 2).play("", "deploy1");
    started(&whole, 3).play("", "~deploy1");
    let mut cluster = started(&pipeline("'${{ inputs.v }}'", ""), 1);
    cluster.play("build1", "");
    assert!(cluster.error(1).contains("`skipOutdated` or `reject`"), "{}", cluster.error(1));
}

#[test]
fn items_take_their_group_in_the_order_of_the_list() {
    let work = "action: hang, with: { v: '${{ item }}' }, concurrency";
    for body in [
        format!("{work}: {{ limit: 1 }}"),
        format!("{work}: {{ onConflict: cancelRunning }}"),
        format!("steps: [{{ id: inner, {work}: {{ onConflict: skipOutdated }} }}]"),
    ] {
        let each = r#"id: each, foreach: { items: [dev, none, qa, canary, prod] }, if: "item != 'none'""#;
        let mut cluster = started(&format!("steps: [{{ {each}, {body} }}]"), 1);
        cluster.play("dev qa canary prod", "");
        assert_eq!(cluster.run(1).conclusion, Some(Conclusion::Success));
    }
}

#[test]
fn a_rollback_takes_the_group_of_its_step() {
    let in_block = "steps: [{ @build },
  { concurrency: { group: prod }, steps: [{ @deploy, compensate: { @undo } }] }, { @smoke }]";
    for text in [
        pipeline("queue", ", compensate: { @undo }"),
        pipeline("queue", ", compensate: { @undo }, foreach: { items: [a] }"),
        in_block.to_owned(),
    ] {
        let mut cluster = started(&text, 3);
        cluster.play("build1 build2 build3 deploy1 !smoke1", "deploy2");
        cluster.play("deploy2 smoke2", "undo1");
        cluster.play("undo1", "deploy3");
    }
    let own = pipeline("queue", ", compensate: { @undo, concurrency: { group: other } }");
    started(&own, 2).play("build1 build2 deploy1 !smoke1", "deploy2 undo1");
}

#[test]
fn a_rollback_neither_undoes_a_newer_deployment_nor_is_cancelled_by_one() {
    let text = pipeline("cancelRunning", ", compensate: { @undo }");
    let mut cluster = started(&text, 2);
    cluster.play("build1 deploy1 build2 !smoke1 deploy2", "smoke2");
    assert_eq!(cluster.run(1).status, RunStatus::Failed);
    let mut cluster = started(&text, 2);
    cluster.play("build1 deploy1 !smoke1 build2", "undo1");
    cluster.play("undo1", "deploy2");
}

#[test]
fn the_rollback_of_outdated_items_does_not_undo_a_newer_deployment() {
    let text = pipeline("skipOutdated", ", compensate: { @undo }, foreach: { items: [a] }");
    let mut cluster = started(&text.replace("@smoke", "@smoke, if: always()"), 2);
    cluster.play("build2 build1 !smoke1", "deploy2");
    cluster.play("deploy2", "smoke2");
}

#[test]
fn stored_workflows_share_a_group_of_the_cluster_but_files_do_not() {
    let text = pipeline("cancelRunning, scope: cluster", "");
    let mut cluster = Cluster::new("");
    for (number, name) in [(1, "deploy"), (2, "migrate"), (3, "backup")] {
        let origin = cluster.store(name, &text);
        cluster.settle(Command::CreateRun(Box::new(CreateRun { origin, ..request(number, &text) })));
    }
    cluster.run_file(4, &text);
    cluster.play("build4 build2 build1 build3", "deploy2 deploy4");
    cluster.play("deploy2 smoke2", "deploy1 deploy4");
}

#[test]
fn a_cycle_of_groups_fails_and_names_them() {
    let text = "steps:
- parallel:
  - { concurrency: { group: one }, steps: [{ @a }, { @b, concurrency: { group: two } }] }
  - { concurrency: { group: two }, steps: [{ @c }, { @d, concurrency: { group: one } }] }";
    let mut cluster = started(text, 1);
    cluster.play("a1", "c1");
    cluster.play("c1 b1", "");
    let error = cluster.error(1);
    assert!(error.starts_with("CONCURRENCY_DEADLOCK") && error.contains("`one` and `two`"), "{error}");
    started(&text.replace("group: one", "group: one, limit: 2"), 1).play("a1 c1 d1", "b1");
}

#[test]
fn a_cycle_of_groups_spares_the_rollback() {
    let text = "steps:
- parallel:
  - { concurrency: { group: one }, steps: [{ @a, concurrency: { group: two }, compensate: { @undo } }, { @b }] }
  - steps: [{ @c }, { concurrency: { group: two }, steps: [{ @d, concurrency: { group: one } }] }]";
    started(text, 1).play("a1 c1 !b1", "undo1");
}

#[test]
fn older_clusters_refuse_the_newer_settings_of_groups() {
    let config = orc_domain::ClusterConfig::default();
    for (policy, more, rules) in [
        ("queue", "", Rules::V3),
        ("skipOutdated", "", Rules::V5),
        ("'${{ inputs.v }}'", "", Rules::V5),
        ("queue, scope: cluster", "", Rules::V5),
        ("queue", ", interruptible: false", Rules::V5),
    ] {
        let text = format!("name: W\n{}", expand(&pipeline(policy, more)));
        let compiled = crate::definition::Compiler::new(&config).under(Rules::V4).text(&text);
        assert_eq!(compiled.ok().map(|compiled| compiled.definition.rules_min()), Some(rules), "{text}");
    }
}
