//! Meters, accounts and raises, and the questions that wait for a budget.

use crate::tests::{
    questions::{question, shown},
    *,
};

const HOUR: Duration = Duration::from_hours(1);
const LIMIT: MicroUsd = 1_000_000;
const NOTHING: CarriedBalance = CarriedBalance {
    balance: Balance { spent: 0, raised: 0, until: None, has_guess: false },
    expect: Expect::Absent,
};

type Reporter = (TaskId, Token);

fn key() -> StateKey {
    "orc.budget.workflow.test".parse().expect("a legal key")
}

fn terms() -> BudgetTerms {
    BudgetTerms {
        key: key(),
        scope: BudgetScope::Workflow,
        name: "test".into(),
        limit: Some(LIMIT),
        period: Some(HOUR),
        asks: true,
    }
}

/// Two runs, each with a running task.
fn running() -> (Cluster, [Reporter; 2]) {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 2, vec![]);
    let attempts = [1, 2].map(|run| {
        cluster.start_run(run, vec![step("work", &[], does("a"))]);
        (step_task(run, 0), cluster.token(step_task(run, 0)))
    });
    (cluster, attempts)
}

fn metered(terms: &BudgetTerms) -> (Cluster, [Reporter; 2]) {
    let (mut cluster, attempts) = running();
    for attempt in attempts {
        cluster.ok(open(attempt, terms, NOTHING, 0));
    }
    (cluster, attempts)
}

fn open((task, token): Reporter, terms: &BudgetTerms, carried: CarriedBalance, spent: MicroUsd) -> Command {
    BudgetCommand::OpenMeter { task, token, budgets: vec![(terms.clone(), carried)], spent }.into()
}

fn spend((task, token): Reporter, total: MicroUsd) -> Command {
    BudgetCommand::Spend { task, token, total, model: Some("model".into()) }.into()
}

fn guess((task, token): Reporter, total: MicroUsd) -> Command {
    BudgetCommand::SpendGuess { task, token, total, model: Some(format!("model-{total}").into()) }.into()
}

fn raise(amount: MicroUsd) -> Command {
    BudgetCommand::Raise { key: key(), amount, carried: NOTHING }.into()
}

fn ask((task, token): Reporter) -> Command {
    Command::AskQuestion(AskQuestion { budget: Some(key()), ..question(task, token, "q") }.into())
}

fn balance(cluster: &Cluster) -> Balance {
    cluster.state.accounts.get(&key()).expect("the account exists").balance.at(cluster.clock)
}

fn costs(cluster: &Cluster) -> [MicroUsd; 2] {
    [1, 2].map(|run| cluster.state.run_costs.get(&run_id(run)).copied().unwrap_or(0))
}

fn open_questions(cluster: &Cluster) -> [usize; 2] {
    [1, 2].map(|run| cluster.run(run).steps[0].open_questions().count())
}

#[test]
fn repeated_and_outdated_reports_count_once() {
    let (mut cluster, [first, second]) = metered(&terms());
    for (attempt, total, expected) in [
        (first, 10, [10, 0]),
        (first, 10, [10, 0]),
        (second, 50, [10, 50]),
        (first, 30, [30, 50]),
        (first, 20, [30, 50]),
    ] {
        cluster.ok(open(attempt, &terms(), NOTHING, 0));
        cluster.ok(spend(attempt, total));
        assert_eq!((costs(&cluster), balance(&cluster).spent), (expected, expected[0] + expected[1]));
    }
}

#[test]
fn a_cost_that_arrives_after_the_end_of_its_run_counts() {
    let (mut cluster, [first, second]) = running();
    cluster.ok(open(first, &terms(), NOTHING, 0));
    for run in [1, 2] {
        cluster.ok(Command::CancelRun { run: run_id(run), reason: "enough".into() });
    }
    cluster.pass(HOUR);
    assert!(cluster.state.runs.is_empty());
    cluster.ok(spend(first, 70));
    for unmetered in [open(second, &terms(), NOTHING, 0), spend(second, 5), spend((first.0, second.1), 99)] {
        assert!(matches!(cluster.refused(unmetered), Rejection::StaleAttempt { .. }));
    }
    assert_eq!((costs(&cluster), balance(&cluster).spent), ([70, 0], 70));
}

#[test]
fn spending_and_raises_end_with_their_period() {
    let (mut cluster, [first, _]) = metered(&terms());
    cluster.ok(spend(first, 10));
    cluster.ok(raise(5));
    assert_eq!(
        balance(&cluster),
        Balance { spent: 10, raised: 5, until: Some(cluster.clock + HOUR), has_guess: false }
    );
    cluster.pass(HOUR);
    cluster.ok(spend(first, 13));
    assert_eq!(
        balance(&cluster),
        Balance { spent: 3, raised: 0, until: Some(cluster.clock + HOUR), has_guess: false }
    );
}

#[test]
fn a_guess_marks_its_run_and_its_budget_until_the_period_ends() {
    let (mut cluster, [first, second]) = metered(&terms());
    cluster.ok(spend(second, 5));
    assert!(!balance(&cluster).has_guess);
    for total in 1..=20 {
        cluster.ok(guess(first, total));
    }
    cluster.ok(spend(first, 30));
    assert_eq!((costs(&cluster), balance(&cluster).has_guess), ([30, 5], true));
    assert!(!cluster.state.guesses.contains(&run_id(2)));
    cluster.pass(HOUR);
    assert!(!balance(&cluster).has_guess);
    let marked = cluster.state.guesses.get(&run_id(1)).expect("the run is marked");
    assert_eq!(marked.models.len(), Guess::MODELS_MAX);
    assert!(marked.steps.iter().eq(&[0]));
}

#[test]
fn a_guess_needs_rules_that_all_nodes_understand() {
    let (_, [attempt, _]) = running();
    assert_eq!(guess(attempt, 10).describe().feature.rules_min, Rules::V6);
}

#[test]
fn a_state_key_is_carried_over_once_and_can_no_longer_be_written() {
    let (mut cluster, [first, second]) = running();
    let write = |value| Command::SetState { key: key(), value, expect: Expect::Any };
    cluster.ok(write(Some("{}".into())));
    assert!(matches!(
        cluster.refused(open(first, &terms(), NOTHING, 0)),
        Rejection::StateVersionConflict { .. }
    ));
    let carried =
        CarriedBalance { balance: Balance { spent: 100, ..Balance::default() }, expect: Expect::Version(1) };
    cluster.ok(open(first, &terms(), carried, 30));
    cluster.ok(spend(first, 40));
    cluster.ok(open(second, &terms(), carried, 0));
    assert!(matches!(cluster.refused(write(None)), Rejection::Invalid(_)));
    assert_eq!((costs(&cluster), balance(&cluster).spent), ([40, 0], 110));
}

#[test]
fn deleting_runs_removes_their_costs_and_resets_no_budget() {
    for limit in [Some(LIMIT), None] {
        let (mut cluster, attempts) = metered(&BudgetTerms { limit, ..terms() });
        for attempt in attempts {
            cluster.ok(spend(attempt, 10));
            cluster.complete(attempt.0, "1");
        }
        cluster.ok(Command::DeleteEnded(DeleteEnded {
            runs: vec![run_id(1), run_id(2)],
            ..DeleteEnded::default()
        }));
        assert!(cluster.state.costs.is_empty() && cluster.state.run_costs.is_empty());
        assert_eq!(cluster.state.accounts.contains(&key()), limit.is_some());
        cluster.state.restore_indexes();
        cluster.pass(Account::RETENTION);
        assert!(cluster.state.accounts.is_empty());
    }
}

#[test]
fn one_approval_raises_a_budget_once_for_all_waiting_tasks() {
    for (approved, raised, waiting) in [(true, LIMIT + 7, [0, 0]), (false, 0, [0, 1])] {
        let (mut cluster, [first, second]) = metered(&terms());
        cluster.ok(spend(first, LIMIT + 7));
        cluster.ok(ask(first));
        cluster.ok(ask(second));
        cluster.fail(second.0, TASK_PARKED);
        cluster.ok(Command::DecideShown(ShownDecision { approved, ..shown(Some(1)) }.into()));
        assert_eq!((balance(&cluster).raised, open_questions(&cluster)), (raised, waiting));
        assert_eq!(cluster.state.counts().tasks_running, 1 + usize::from(approved));
    }
}

#[test]
fn a_raise_that_leaves_money_answers_earlier_and_later_questions() {
    let (mut cluster, [first, second]) = metered(&terms());
    cluster.ok(spend(first, 2 * LIMIT));
    cluster.ok(ask(first));
    cluster.ok(raise(LIMIT));
    assert_eq!(open_questions(&cluster), [1, 0]);
    cluster.ok(raise(LIMIT));
    cluster.ok(ask(second));
    assert_eq!((balance(&cluster).raised, open_questions(&cluster)), (2 * LIMIT, [0, 0]));
}

#[test]
fn a_task_cannot_ask_for_a_budget_that_must_fail() {
    let (mut cluster, [first, _]) = metered(&BudgetTerms { asks: false, ..terms() });
    assert!(matches!(cluster.refused(ask(first)), Rejection::Invalid(_)));
}

#[test]
fn the_slices_of_all_attempts_fit_into_the_remainder() {
    for (spent, attempts, slice) in
        [(0, 1, 500_000), (0, 20, 50_000), (900_000, 2, 50_000), (2 * LIMIT, 0, 0)]
    {
        assert_eq!(Balance { spent, ..Balance::default() }.slice(LIMIT, attempts), slice);
    }
}
