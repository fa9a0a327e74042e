//! Reaches each phase without a host. A row changes a usual situation, and names the phase and the step.

mod checks;
mod failures;

use orc_domain::RunId;
use orc_internal::git_host::{
    CommitStatus, HostKind, MergeMethod, MergeResult, MergeRules, PullRequest, QueueState, QueueTests,
    ReviewVerdict, SentState,
};
use orc_workflow::definition::repository::HostFile;
use serde::de::IgnoredAny;

use super::{
    super::{
        facts::{Answers, Change, CheckPatterns, Command, Known, Report},
        failures::Failures,
        reviewers::Progress,
        step::Query,
        talk::tests::{HEAD, review, talk},
    },
    *,
};
use crate::repositories::host_ci::checks::{Checks, HostWorkflow, tests::run};

const CI: &str = "orc/ci.yaml (pull request)";
/// Each commit and its ancestors. `moved` follows `tip` on the target, and `pushed` is a person's commit.
const HISTORY: [(&str, &[&str]); 6] = [
    ("tip", &[]),
    ("moved", &["tip"]),
    (HEAD, &["tip"]),
    ("merge", &["tip", "moved", HEAD]),
    ("pushed", &["tip", HEAD]),
    ("rewritten", &["tip"]),
];

struct Case {
    ledger: Ledger,
    facts: Facts,
}

type Row = (fn(&mut Case), &'static str);

/// The agent's first commit is green, and waits for a review.
fn published() -> Case {
    let change =
        Change { base: "tip".into(), tree: "tree".into(), files: vec![IgnoredAny], ..Change::default() };
    let request = PullRequest {
        number: 7,
        sha: HEAD.into(),
        branch: "orc-agent/issue-1".into(),
        base: "main".into(),
        is_fork: false,
        source_id: None,
        author: "bot".into(),
        title: "Fix".into(),
    };
    let facts = Facts {
        request: Request::Round(Round { change, issue: Some(1), is_wanted: true, ..Round::default() }),
        round: "first".into(),
        top: Some(RunId(uuid::Uuid::from_u128(1))),
        run: Some(RunId(uuid::Uuid::from_u128(1))),
        has_lost_note: false,
        method: None,
        patterns: CheckPatterns::default(),
        host: HostKind::Gitea,
        now: 0,
        branch: request.branch.clone(),
        head: HEAD.into(),
        target: "main".into(),
        tip: "tip".into(),
        proposal: Some(Proposal {
            request,
            body: String::new(),
            is_open: true,
            merged_as: None,
            obstacle: None,
            may_conflict: false,
        }),
        listed: None,
        report: Report::default(),
        known: quiet_host(),
        answers: Answers { chores: vec![Chore::AwaitTurn], ..Answers::default() },
    };
    let mut case = Case { ledger: Ledger::default().with_round("first", HEAD, "tip", None), facts };
    case.set_statuses(HEAD, &[(CI, SentState::Green)]);
    case
}

fn quiet_host() -> Known {
    let mut known = Known {
        failures: Some(Failures::default()),
        talk: Some(Ok(talk(Vec::new(), &[], &[]))),
        authors: Some(()),
        absent: Some(Vec::new()),
        namesakes: Some(Vec::new()),
        required: Some(Vec::new()),
        waivers: Some(Vec::new()),
        hides_checks: Some(false),
        objector: Some(None),
        progress: Some(Progress::Done),
        block: Some(None),
        is_command_edited: Some(false),
        may_commander_write: Some(true),
        publishable: Some(()),
        is_settled: Some(true),
        worker_moves_commits: Some(true),
        place: Some(QueueState::Absent),
        queue_tests: Some(QueueTests::Statuses(vec![CI.into()])),
        is_still_open: Some(true),
        rules: Some(rules(&MergeMethod::ALL)),
        is_behind: Some(false),
        tip_now: Some(Some("tip".into())),
        late_push: Some(None),
        late_veto: Some(None),
        late_failure: Some(None),
        ..Known::default()
    };
    for (sha, ancestors) in HISTORY {
        known.tests.insert(sha.into(), vec![".orc/ci.yaml".into()]);
        known.checks.insert(sha.into(), Checks::default());
        known.parents.insert(
            sha.into(),
            ancestors.iter().rev().take(2).rev().map(|parent| (*parent).into()).collect(),
        );
        for (other, _) in HISTORY {
            known.ancestry.insert((sha.into(), other.into()), Ok(sha == other || ancestors.contains(&other)));
        }
    }
    known.parents.insert("squash".into(), vec!["tip".into()]);
    known
}

fn rules(allowed: &[MergeMethod]) -> MergeRules {
    let [allows_fast_forward, allows_merge, allows_squash, allows_rebase] =
        MergeMethod::ALL.map(|method| Some(allowed.contains(&method)));
    MergeRules {
        allows_fast_forward,
        allows_merge,
        allows_squash,
        allows_rebase,
        requires_up_to_date: Some(false),
    }
}

fn approved() -> Case {
    let mut case = published();
    case.set_review(ReviewVerdict::Approved);
    case.ledger.is_audited = true;
    case
}

fn commanded() -> Case {
    let mut case = published();
    let base = Some("main".into());
    case.facts.request =
        Request::Command(Command { author: "ann".into(), commit: HEAD.into(), base, ..Command::default() });
    case.facts.known.talk = None;
    case.proposal().request.branch = "topic".into();
    case.ledger =
        Ledger { round: "first".into(), heads: vec![HEAD.into()], is_audited: true, ..Ledger::default() };
    case
}

impl Case {
    fn proposal(&mut self) -> &mut Proposal {
        self.facts.proposal.as_mut().unwrap()
    }

    fn round(&mut self) -> &mut Round {
        let Request::Round(round) = &mut self.facts.request else { panic!("the case has a command") };
        round
    }

    fn set_head(&mut self, sha: &str) {
        (self.facts.head, self.proposal().request.sha) = (sha.into(), sha.into());
    }

    fn set_statuses(&mut self, sha: &str, all: &[(&str, SentState)]) {
        let statuses = all.iter().map(|(name, state)| CommitStatus::new(*name, *state)).collect();
        self.facts.known.checks.insert(sha.into(), Checks::of(statuses, None, &self.facts.patterns.ignore));
    }

    /// The target has the workflow `ci.yml`, which the head has not started.
    fn set_workflow(&mut self, on: &str) {
        let triggers =
            HostFile::read(format!("on: {on}").as_bytes()).triggers(&self.facts.branch, "main", None);
        self.facts.known.absent = Some(vec![HostWorkflow { file: "ci.yml".into(), triggers }]);
    }

    /// `rewritten` was an earlier head, and had a run of that workflow with the job `job`.
    fn set_past_run(&mut self, event: &str) {
        let job = CommitStatus { suite: Some(1), ..CommitStatus::new("job", SentState::Red) };
        let runs = vec![run(1, "ci.yml", event, SentState::Red)];
        self.facts.known.checks.insert("rewritten".into(), Checks::of(vec![job], Some(runs), &[]));
        self.ledger.past_heads = vec!["rewritten".into()];
    }

    fn set_parents(&mut self, sha: &str, parents: &[&str]) {
        self.facts.known.parents.insert(sha.into(), parents.iter().map(|parent| (*parent).into()).collect());
    }

    /// GitHub accepts a push, and has these buttons.
    fn set_buttons(&mut self, allowed: &[MergeMethod]) {
        self.facts.host = HostKind::GitHub;
        self.facts.known.rules = Some(MergeRules { allows_fast_forward: Some(true), ..rules(allowed) });
        (self.ledger.merged_onto, self.ledger.merged_count) = (Some(self.facts.tip.clone()), 1);
    }

    fn set_review(&mut self, verdict: ReviewVerdict) {
        self.facts.known.talk = Some(Ok(talk(vec![review("ann", verdict, Some(HEAD), "")], &[], &[])));
    }

    fn set_built(&mut self, parents: &[&str], commit: Option<&str>) {
        let parents = parents.iter().map(|parent| (*parent).into()).collect();
        self.facts.report =
            Report { parents, commit: commit.map(Into::into), conflicts: vec!["a.py".into()] };
    }

    fn unopened(&mut self) {
        (self.facts.proposal, self.facts.head, self.ledger) = (None, String::new(), Ledger::default());
    }

    fn second_round(&mut self) {
        self.facts.round = "second".into();
        (self.round().index, self.round().change.parents) = (1, vec!["tip".into()]);
    }

    /// The target has moved, and the landing has merged it into the branch.
    fn updated(&mut self) {
        self.facts.tip = "moved".into();
        self.set_head("merge");
        self.ledger.heads.push("merge".into());
        self.ledger.base = "moved".into();
    }

    /// The phase, each chore, and the first other step.
    fn decide(mut self) -> String {
        let mut chores = Vec::new();
        for _ in 0..10 {
            let Decision { phase, step, .. } = decide(&self.ledger, &self.facts);
            let step = match step {
                Step::Chore(chore) => {
                    chores.push(format!("{chore:?}, ").split('(').next().unwrap().replace(", ", "") + ", ");
                    self.facts.answers.chores.push(chore);
                    continue;
                }
                Step::Read(query) => format!("Read({query:?})"),
                Step::Act(act) => format!("{act:?}"),
            };
            let phase = phase.map_or_else(|| "-".to_owned(), |phase| format!("{phase:?}"));
            return format!("{phase}: {}{step}", chores.concat()).replace('"', "");
        }
        panic!("the chores do not end: {chores:?}");
    }
}

/// `…` in an expectation stands for any text.
#[track_caller]
fn check(usual: fn() -> Case, rows: &[Row]) {
    for (change, expected) in rows {
        let mut case = usual();
        change(&mut case);
        let actual = case.decide();
        let mut parts = expected.split('…');
        let first = actual.strip_prefix(parts.next().unwrap());
        let fits = parts.fold(first, |rest, part| Some(rest?.split_once(part)?.1)).is_some();
        assert!(fits, "\n  actual: {actual}\nexpected: {expected}");
    }
}

#[test]
fn the_first_round_opens_a_pull_request_unless_it_has_no_use() {
    let usual = || {
        let mut case = published();
        case.unopened();
        case
    };
    check(
        usual,
        &[
            (|_| {}, "Opening: Order(CommitOrder { parents: [tip], is_merge: false"),
            (|case| case.set_built(&["tip"], Some(HEAD)), "Opening: Open"),
            (|case| case.set_built(&["older"], Some(HEAD)), "Opening: Order"),
            (|case| case.round().change.files.clear(), "Opening: Answer, End(Unopened)"),
            (|case| case.round().is_wanted = false, "Opening: End(Unopened)"),
            (|case| case.round().change.base = "pushed".into(), "Opening: Fail { code: BASE_MOVED"),
            (|case| case.facts.listed = Some(3), "Opening: WrongTarget(3)"),
        ],
    );
}

#[test]
fn a_later_round_is_pushed_only_if_it_undoes_no_commit() {
    let usual = || {
        let mut case = published();
        case.second_round();
        case
    };
    check(
        usual,
        &[
            (|_| {}, "Publishing: Order(CommitOrder { parents: [0123456789abcdef]"),
            (
                |case| case.set_statuses(HEAD, &[(CI, SentState::Red)]),
                "Publishing: Order…[tip, 0123456789abcdef]",
            ),
            (|case| case.set_built(&[HEAD], Some("next")), "Publishing: Answer, Push"),
            (
                |case| case.set_built(&[HEAD], Some(HEAD)),
                "Publishing: Answer, Wait(the agent has just answered",
            ),
            (|case| case.set_head("pushed"), "Publishing: Answer, GiveBack…onto: [pushed, tip]"),
            (
                |case| case.set_head("rewritten"),
                "Publishing: GiveBack…rewritten…onto: [0123456789abcdef...rewritten, tip]",
            ),
            (|case| case.round().change.parents.clear(), "Publishing: Fail { code: INVALID_PAYLOAD"),
        ],
    );
}

#[test]
fn a_published_round_waits_for_a_writer_or_returns_to_the_agent() {
    check(
        published,
        &[
            (|_| {}, "Reviewing: Wait(it needs a writer's approving review"),
            (|case| case.set_review(ReviewVerdict::Approved), "Reviewing: Audit, Save(ann has approved"),
            (
                |case| case.set_review(ReviewVerdict::ChangesRequested),
                "Reviewing: GiveBack…ann has requested changes",
            ),
            (
                |case| case.set_statuses(HEAD, &[(CI, SentState::Red)]),
                "Reviewing: GiveBack…fails `orc/ci.yaml",
            ),
            (
                |case| case.facts.known.talk = Some(Err("a flood".into())),
                "Reviewing: Wait(its discussion cannot be read",
            ),
            (|case| case.set_head("pushed"), "Adopting: Wait(it needs…/orc merge pushed"),
            (|case| case.set_head(""), "-: Wait(its branch is deleted"),
            (|case| case.proposal().request.base = "other".into(), "-: Pause(#7 no longer targets main"),
            (|case| case.proposal().is_open = false, "Closed: End(Closed"),
            (|case| case.round().is_wanted = false, "Closed: End(Closed"),
        ],
    );
}

#[test]
fn only_a_green_head_that_contains_the_tip_is_merged() {
    check(
        approved,
        &[
            (|_| {}, "Queued: Merge { method: FastForward, is_waived: false }"),
            (|case| case.set_statuses(HEAD, &[]), "Queued: Wait(it has no result of `orc/ci.yaml"),
            (|case| case.set_statuses(HEAD, &[(CI, SentState::Pending)]), "Queued: Wait(it has no result"),
            (
                |case| case.set_statuses(HEAD, &[(CI, SentState::Cancelled)]),
                "Queued: Wait(…without a verdict",
            ),
            (
                |case| case.facts.known.progress = Some(Progress::Running),
                "Queued: TakeBack, Wait(a review agent",
            ),
            (|case| case.proposal().request.sha = "older".into(), "Queued: Wait(the host has not read"),
            (Case::updated, "Queued: Wait(it has no result of `orc/ci.yaml"),
        ],
    );
}

#[test]
fn a_moved_target_is_merged_into_the_branch_in_turn() {
    let usual = || {
        let mut case = approved();
        case.facts.tip = "moved".into();
        case
    };
    check(
        usual,
        &[
            (
                |_| {},
                "Queued: Order(CommitOrder { parents: [moved, 0123456789abcdef], is_merge: true…Merge orc-agent/issue-1 into main",
            ),
            (|case| case.facts.known.is_behind = Some(true), "Queued: Wait(an older pull request"),
            (|case| case.set_built(&["moved", HEAD], Some("merge")), "Queued: Push"),
            (|case| case.set_built(&["moved", HEAD], None), "Queued: GiveBack…conflicts with main in a.py"),
        ],
    );
}

#[test]
fn a_refused_method_is_followed_by_the_next_one() {
    let usual = || {
        let mut case = approved();
        case.facts.answers.refusals.push(MergeResult::MethodRefused("protected".into()));
        case
    };
    let expect =
        |case: &mut Case| (case.ledger.merged_onto, case.ledger.merged_count) = (Some("tip".into()), 1);
    check(
        usual,
        &[
            (|_| {}, "Queued: Save(The host is merging"),
            (expect, "Queued: Merge { method: Merge,"),
            (|case| case.ledger.merged_onto = Some("older".into()), "Queued: Save(The host is merging"),
            (
                |case| case.facts.method = Some(MergeMethod::FastForward),
                "Queued: End(Refused(#7 cannot be merged",
            ),
            (
                |case| case.facts.answers.refusals = vec![MergeResult::Pending("a review".into())],
                "Queued: Wait(a review",
            ),
        ],
    );
}

#[test]
fn the_target_gets_only_a_history_that_a_button_could_write() {
    use MergeMethod::{Merge, Rebase, Squash};
    fn updated(case: &mut Case, allowed: &[MergeMethod]) {
        case.updated();
        case.set_statuses("merge", &[(CI, SentState::Green)]);
        case.set_buttons(allowed);
    }
    let hidden_rule = |case: &mut Case| {
        case.set_buttons(&[Squash]);
        case.facts.known.rules.as_mut().unwrap().allows_merge = None;
        case.facts.answers.refusals.push(MergeResult::Refused("The history has to be linear".into()));
    };
    let behind = |case: &mut Case| {
        case.set_buttons(&[Rebase]);
        case.facts.tip = "moved".into();
    };
    check(
        approved,
        &[
            (|case| case.set_buttons(&[Merge, Squash, Rebase]), "Queued: Merge { method: FastForward,"),
            (|case| case.set_buttons(&[Squash, Rebase]), "Queued: Merge { method: Squash,"),
            (|case| case.set_buttons(&[Merge]), "Queued: Merge { method: Merge,"),
            (|case| updated(case, &[Merge]), "Queued: Merge { method: FastForward,"),
            (|case| updated(case, &[Squash]), "Queued: Merge { method: Squash,"),
            (|case| case.set_buttons(&[Rebase]), "Queued: Merge { method: Rebase,"),
            (|case| updated(case, &[Rebase]), "Queued: Order…onto: Some(moved)"),
            (behind, "Queued: Order…onto: Some(moved)"),
            (hidden_rule, "Queued: Merge { method: Squash,"),
            (|case| case.set_buttons(&[]), "Queued: End(Refused(…the host's settings forbid it"),
        ],
    );
    check(commanded, &[(behind, "Queued: …Dropped(…Rebase its branch onto main")]);
    let usual = || {
        let mut case = approved();
        case.set_buttons(&[Rebase]);
        case.facts.tip = "moved".into();
        case
    };
    check(
        usual,
        &[
            (|case| case.ledger.is_adopted = true, "Queued: Wait(…has a person's commit"),
            (
                |case| case.facts.known.worker_moves_commits = Some(false),
                "Queued: Wait(…a newer `orc worker`",
            ),
        ],
    );
}

#[test]
fn a_conflict_is_resolved_before_a_review_is_requested() {
    let usual = || {
        let mut case = published();
        (case.facts.tip, case.proposal().may_conflict) = ("moved".into(), true);
        case
    };
    check(
        usual,
        &[
            (|_| {}, "Reviewing: Order"),
            (|case| case.set_built(&["moved", HEAD], None), "Reviewing: GiveBack…conflicts with main"),
            (|case| case.set_built(&["moved", HEAD], Some("merge")), "Reviewing: Wait(it needs a writer's"),
            (|case| case.ledger.clean_with = Some("moved".into()), "Reviewing: Wait(it needs a writer's"),
        ],
    );
}

#[test]
fn a_refused_first_commit_is_built_again_on_the_tip() {
    let usual = || {
        let mut case = published();
        case.unopened();
        case.set_built(&["tip"], Some(HEAD));
        (case.facts.tip, case.facts.answers.push_refusal) = ("moved".into(), Some("no permission".into()));
        case
    };
    let again = |case: &mut Case| {
        case.set_built(&["tip", "moved"], Some("rewritten"));
        case.facts.answers.push_refusal = None;
    };
    let conflict = |case: &mut Case| {
        case.set_built(&["tip", "moved"], None);
        case.facts.answers.push_refusal = None;
    };
    check(
        usual,
        &[
            (|_| {}, "Opening: Order…onto: Some(moved)"),
            (again, "Opening: Open"),
            (conflict, "Opening: GiveBack…conflicts with main"),
            (|case| case.set_built(&["tip", "moved"], Some("rewritten")), "Opening: Fail…no permission"),
            (|case| case.facts.tip = "tip".into(), "Opening: Fail…no permission"),
            (|case| case.facts.known.worker_moves_commits = Some(false), "Opening: Fail…no permission"),
        ],
    );
}

#[test]
fn the_merge_of_an_earlier_change_is_not_reported_for_a_later_one() {
    let usual = || {
        let mut case = approved();
        case.proposal().merged_as = Some("squash".into());
        (case.ledger.run, case.ledger.is_final, case.ledger.ended_in) =
            (case.facts.top, true, Some((String::new(), 0)));
        case
    };
    check(
        usual,
        &[
            (|_| {}, "Merged"),
            (Case::second_round, "-: Fail…its own `branch`"),
            (|case| case.round().step = "other".into(), "-: Fail…its own `branch`"),
            (
                |case| (case.round().step, case.facts.top) = ("retried".into(), None),
                "-: Fail…its own `branch`",
            ),
        ],
    );
}

#[test]
fn the_queue_of_the_host_keeps_a_pull_request_only_while_it_is_approved() {
    let outside = || {
        let mut case = approved();
        case.facts.known.place = Some(QueueState::Outside);
        case
    };
    check(
        outside,
        &[
            (|_| {}, "Queued: HandOver { is_train: false }"),
            (
                |case| case.facts.known.hides_checks = Some(true),
                "Queued: Wait(the token cannot read its checks",
            ),
            (
                |case| case.facts.answers.hand_over = Some(QueueState::Inside),
                "Queued: Wait(it is in the host's",
            ),
            (
                |case| case.facts.known.queue_tests = Some(QueueTests::Statuses(Vec::new())),
                "Queued: Wait(…untested",
            ),
            (|case| case.ledger.is_handed_over = true, "HandedOver: GiveBack…has removed the pull request"),
        ],
    );
    let inside = || {
        let mut case = approved();
        (case.facts.known.place, case.ledger.is_handed_over) = (Some(QueueState::Inside), true);
        case
    };
    check(
        inside,
        &[
            (|_| {}, "HandedOver: Wait(it is in the host's"),
            (|case| case.set_review(ReviewVerdict::ChangesRequested), "HandedOver: TakeBack, GiveBack"),
            (|case| case.round().is_wanted = false, "Closed: TakeBack, End(Closed"),
            (|case| case.facts.has_lost_note = true, "Queued: TakeBack"),
        ],
    );
}

#[test]
fn a_merge_is_reported_with_each_objection_that_arrived_during_it() {
    let usual = || {
        let mut case = approved();
        (case.proposal().merged_as, case.ledger.merged_onto) = (Some("squash".into()), Some("tip".into()));
        case
    };
    check(
        usual,
        &[
            (|_| {}, "Merged(squash): RemoveBranch, End(Merged(squash))"),
            (|case| case.set_head("pushed"), "Merged(squash): End(Merged(squash))"),
            (|case| case.set_parents("squash", &["moved"]), "Merged…Unapproved…main had moved"),
            (
                |case| case.facts.known.late_failure = Some(Some("it fails".into())),
                "Merged…Unapproved…it fails",
            ),
            (|case| case.set_review(ReviewVerdict::ChangesRequested), "Merged…Unapproved…ann has requested"),
        ],
    );
}

#[test]
fn an_obstacle_takes_a_persons_pull_request_out_of_the_queue() {
    check(
        commanded,
        &[
            (|_| {}, "Queued: Merge { method: FastForward, is_waived: false }"),
            (|case| case.ledger.round = "earlier".into(), "Reviewing: Audit, Save(ann has approved"),
            (
                |case| case.set_head("pushed"),
                "Adopting: TakeBack, Reply, End(Dropped(…has changed since the command",
            ),
            (
                |case| case.set_statuses(HEAD, &[(CI, SentState::Red)]),
                "Queued: TakeBack, Reply, End(Dropped(…it fails",
            ),
            (
                |case| case.facts.known.may_commander_write = Some(false),
                "Queued: …Dropped(…ann has no write access",
            ),
            (
                |case| case.facts.known.objector = Some(Some("bob".into())),
                "Queued: …Dropped(…bob has requested",
            ),
            (
                |case| case.proposal().request.base = "other".into(),
                "-: …Dropped(…only pull requests for main",
            ),
            (|case| case.proposal().is_open = false, "Closed: End(Closed"),
        ],
    );
}

#[test]
fn the_host_updates_a_fork_and_a_worker_checks_the_result() {
    let behind = || {
        let mut case = commanded();
        (case.proposal().request.is_fork, case.facts.tip) = (true, "moved".into());
        case.set_built(&["moved", HEAD], Some("merge"));
        case
    };
    check(
        behind,
        &[
            (|_| {}, "Queued: UpdateFork"),
            (
                |case| case.ledger.update = Some(("moved".into(), 0)),
                "Queued: Wait(the host is merging the target",
            ),
            (
                |case| case.facts.answers.is_update_refused = true,
                "Queued: …Dropped(…the host does not update it",
            ),
        ],
    );
    let updated = || {
        let mut case = commanded();
        (case.facts.tip, case.ledger.update) = ("moved".into(), Some(("moved".into(), 0)));
        case.set_head("merge");
        case
    };
    check(
        updated,
        &[
            (|_| {}, "Adopting: Order…existing: Some(merge)"),
            (|case| case.set_built(&[HEAD, "moved"], Some("merge")), "Adopting: Wait(it has a new commit"),
            (
                |case| case.set_built(&[HEAD, "moved"], None),
                "Adopting: …Dropped(…has changed since the command",
            ),
        ],
    );
}

#[test]
fn the_progress_of_review_agents_is_read_before_the_discussion() {
    let mut case = published();
    (case.facts.known.progress, case.facts.known.talk) = (None, None);
    let step = decide(&case.ledger, &case.facts).step;
    assert!(
        matches!(step, Step::Read(Query::Discussion(super::super::step::Discussion::Progress))),
        "{step:?}"
    );
}
