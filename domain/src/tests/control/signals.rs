//! Law 13: which wait takes a signal, and where the other signals go. `workflow/tests/laws` generates such cases.

use alloc::string::String;

use super::*;

fn wait(name: &str, needs: &[StepIx]) -> StepDef {
    step(name, needs, StepKind::Signal { name: name.into() })
}

fn not_taken(cluster: &Cluster) -> Vec<&str> {
    let events = cluster.state.journal.events.iter().filter_map(|recorded| match &recorded.event {
        Event::Signal(event) => Some(&**event),
        _ => None,
    });
    events
        .filter_map(
            |event| if let SignalEvent::NotTaken { data, .. } = event { Some(data.as_str()) } else { None },
        )
        .collect()
}

#[test]
fn the_oldest_signal_wins_a_join_and_the_loser_takes_none() {
    for (count, script, winners, left) in [
        (1, "+c=3 +b=2 +a=1 first", r#"["c"]"#, vec!["2", "1"]),
        (2, "+c=3 +b=2 +a=1 first", r#"["c","b"]"#, vec!["1"]),
        (1, "first pause +b=2 +a=1 resume", r#"["b"]"#, vec!["1"]),
    ] {
        let steps = vec![
            work("first", &[]),
            wait("a", &[0]),
            wait("b", &[0]),
            wait("c", &[0]),
            join(&[1, 2, 3], count, true),
        ];
        let mut flow = Flow::start(workflow(vec![steps]));
        flow.play(script);
        assert!(flow.result().contains(&format!("\"winners\":{winners}")), "{script}: {}", flow.result());
        assert_eq!(not_taken(&flow.cluster), left, "{script}");
    }
}

#[test]
fn a_block_that_loses_a_join_gives_its_signal_back() {
    let steps =
        vec![block("slow", &[], body(1)), work("quick", &[]), join(&[0, 1], 1, true), wait("go", &[2])];
    check(&workflow(vec![steps, vec![wait("go", &[]), work("then", &[0])]]), &[("+go=7 +go=8 quick", "7")]);
}

#[test]
fn a_retried_block_takes_the_same_signal_again() {
    let retried = Block { retry: Some(Retry { delay: Duration::ZERO, ..retry() }), ..body(1) };
    let lists =
        vec![vec![block("x", &[], retried), wait("go", &[0])], vec![wait("go", &[]), work("then", &[0])]];
    let mut flow = Flow::start(workflow(lists));
    flow.play("+go=7 +go=8 !then . then");
    assert_eq!((flow.result(), not_taken(&flow.cluster)), ("8", vec![]));
}

#[test]
fn a_signal_to_a_child_run_reaches_its_next_try() {
    let retried = Block { retry: Some(Retry { delay: Duration::ZERO, ..retry() }), ..body(1) };
    let mut flow = Flow::start(workflow(vec![
        vec![block("x", &[], retried)],
        vec![work("first", &[]), wait("go", &[0])],
    ]));
    let (run, _) = flow.task("first").step().unwrap();
    flow.send(Command::SignalRun { run, name: "go".into(), data: "7".into() });
    flow.play("!first . first");
    assert_eq!(flow.result(), r#"{"first":1,"go":7}"#);
}

#[test]
fn a_retry_has_the_signals_of_the_steps_that_it_repeats() {
    for reused in [0, 1] {
        let steps = vec![wait("go", &[]), work("then", &[0]), wait("go", &[1])];
        let mut flow = Flow::start(workflow(vec![steps]));
        flow.play("+go=7 +go=8 !then");
        assert_eq!(not_taken(&flow.cluster), ["8"]);
        let earlier = flow.cluster.run(1);
        flow.send(Command::CreateRun(Box::new(CreateRun {
            earlier: Some(Earlier { run: earlier.id, how: Repeat::Retry }),
            carried: (0..).zip(earlier.steps.clone()).take(reused).collect(),
            mailbox: earlier.mailbox_for_retry(),
            ..CreateRun::new(run_id(2), earlier.definition)
        })));
        flow.play("then");
        let outputs = Vec::from_iter(
            flow.cluster.run(2).steps.iter().filter_map(|step| Some(step.output.as_ref()?.as_str())),
        );
        assert_eq!(outputs, ["7", "1", "8"]);
    }
}

/// Runs of one key that each take one item and then work.
fn batcher(has_finally: bool) -> Flow {
    let mut definition = workflow(vec![
        vec![work("first", &[]), wait("item", &[0]), work("flush", &[1])],
        vec![work("tidy", &[])],
    ]);
    definition.handlers.finally = has_finally.then_some(1);
    let mut flow = Flow { cluster: Cluster::new(), definition: Arc::new(definition) };
    flow.cluster.connect(ANN, 10, vec![]);
    flow
}

fn add(flow: &mut Flow, item: u128) {
    let Command::CreateRun(mut create) = create_run(item, &flow.definition) else { unreachable!() };
    (create.dedupe, create.signal) =
        (Some("cart".into()), Some(Box::new(("item".into(), item.to_string().into()))));
    flow.send(Command::CreateRun(create));
}

fn taken(flow: &Flow) -> String {
    let items = flow.cluster.state.journal.events.iter().filter_map(|recorded| match &recorded.event {
        Event::StepEnded { step: 1, outcome: StepOutcome::Completed(item), .. } => Some(item.as_str()),
        _ => None,
    });
    items.collect()
}

#[test]
fn the_next_run_of_a_key_gets_the_signals_that_a_run_leaves() {
    for (script, expected, left) in [
        ("first flush first flush first flush", "123", vec![]),
        ("first !flush first flush first flush", "123", vec![]),
        ("first cancel", "1", vec!["2", "3"]),
        ("!first first flush first flush first flush", "123", vec![]),
        ("!first !first", "", vec!["1", "2", "3"]),
        ("first +item=9 flush first flush first flush", "123", vec!["9"]),
    ] {
        let mut flow = batcher(false);
        (1..=3).for_each(|item| add(&mut flow, item));
        flow.play(script);
        assert_eq!(
            (&*taken(&flow), not_taken(&flow.cluster), flow.cluster.state.runs.len()),
            (expected, left, 0),
            "{script}"
        );
    }
}

#[test]
fn the_next_run_of_a_key_waits_for_the_group_of_its_predecessor() {
    for on_conflict in [OnConflict::Reject, OnConflict::CancelRunning] {
        let mut flow = batcher(true);
        let Command::CreateRun(mut create) = create_run(1, &flow.definition) else { unreachable!() };
        (create.dedupe, create.signal) = (Some("cart".into()), Some(Box::new(("item".into(), "1".into()))));
        create.group = Some(Group { name: "carts".into(), limit: 1, on_conflict });
        flow.send(Command::CreateRun(create));
        add(&mut flow, 2);
        flow.play("first flush tidy first");
        assert_eq!((&*taken(&flow), not_taken(&flow.cluster)), ("12", vec![]));
    }
}

#[test]
fn the_next_run_of_a_key_does_not_follow_a_newer_run_with_its_old_inputs() {
    let mut flow = batcher(false);
    for (item, key) in [(1_u128, "old"), (2, "old"), (3, "new")] {
        let Command::CreateRun(mut create) = create_run(item, &flow.definition) else { unreachable!() };
        (create.dedupe, create.signal) =
            (Some(key.into()), Some(Box::new(("item".into(), item.to_string().into()))));
        create.group = Some(Group { name: "live".into(), limit: 1, on_conflict: OnConflict::SkipOutdated });
        flow.send(Command::CreateRun(create));
    }
    flow.play("first flush first flush");
    assert_eq!(
        (&*taken(&flow), not_taken(&flow.cluster), flow.cluster.state.runs.len()),
        ("13", vec!["2"], 0)
    );
}

#[test]
fn a_signal_during_the_cleanup_does_not_overtake_older_ones() {
    let mut flow = batcher(true);
    (1..=2).for_each(|item| add(&mut flow, item));
    flow.play("first flush");
    add(&mut flow, 3);
    flow.play("first flush first");
    assert_eq!(taken(&flow), "123");
}

#[test]
fn signals_from_before_an_upgrade_keep_their_order() {
    let definition = Arc::new(workflow(vec![vec![work("first", &[]), wait("go", &[0])]]));
    let mut flow = Flow { cluster: Cluster::under(Rules::V6), definition };
    flow.cluster.connect(ANN, 1, vec![]);
    flow.send(create_run(1, &flow.definition));
    flow.play("+go=7");
    flow.send(Command::RaiseRules { to: Rules::V7 });
    flow.play("+go=8 first");
    assert_eq!((flow.result(), not_taken(&flow.cluster)), ("7", vec!["8"]));
}

#[test]
fn only_the_newest_taken_signals_are_kept_for_a_retry() {
    let signal = |bytes: usize, is_taken: bool| Signal {
        taken_by: is_taken.then(|| [(0, 0)].into()),
        ..Signal::new("go".into(), "1".repeat(bytes).into(), false)
    };
    for (count, bytes, kept) in [(1_005, 1, 1_000), (5, 200 * 1024, 2)] {
        let mut mailbox = Mailbox {
            signals: [vec![signal(bytes, false)], vec![signal(bytes, true); count]].concat(),
            ..Mailbox::default()
        };
        mailbox.trim(None);
        assert_eq!((mailbox.signals.len(), mailbox.signals[0].is_waiting()), (1 + kept, true));
    }
}

#[test]
fn a_forgotten_signal_is_listed_for_each_item_but_only_for_the_latest_round() {
    let (items, item, index) = ("three".into(), "item".into(), "index".into());
    let each =
        StepKind::ForEach { items, block: 1, item, index, key: None, parallel_max: 3, fail_fast: true };
    let definition =
        workflow(vec![vec![step("each", &[], each), block("loop", &[], body(1))], vec![wait("go", &[])]]);
    let taken = |place, index| Signal {
        taken_by: Some([(place, index), (0, 0)].into()),
        ..Signal::new("go".into(), "1".repeat(Mailbox::KEPT_BYTES_MAX + 1).into(), false)
    };
    let mut mailbox =
        Mailbox { signals: vec![taken(0, 0), taken(0, 1), taken(1, 5), taken(1, 4)], ..Mailbox::default() };
    mailbox.trim(Some(&definition));
    assert_eq!(Vec::from_iter(mailbox.forgotten.iter().map(|path| path[0])), [(0, 0), (0, 1), (1, 5)]);
}
