//! Keeps one comment on the issue of each run that has a landing, with the run's state, cost and question. A failed
//! run of the trigger `review` or `comment` gets one on its pull request. A state key lists the unfinished comments, so
//! a new leader needs nothing from the old one. The end of a run also replaces the state of its unfinished
//! landings. See decisions 101 and 103.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_api::{
    Timestamp,
    repo_actions::{LAND, PLAN, REVIEW},
};
use orc_domain::{
    Command, Event, Expect, GitEvent, GitOrigin, Json, Recorded, Repository, Rights, Run, RunId, State,
    StateKey, Trust, pattern::covers,
};
use orc_internal::{
    commit_status::{Phase, Status, one_line},
    git_host::{Comment, Thread},
};
use orc_raft::store::EventsError;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::{
    Reporter,
    progress::{self, Progress},
    replies::{Asked, QuestionId},
    send::Unsent,
};
use crate::{
    replica::Cluster,
    repositories::{
        RepositoryError,
        comment_text::{COMMAND, cut},
        place::Place,
        work::takes_commands,
    },
};

pub const COMMENTS_KEY: &str = "orc.commented";
const HEADING_START: &str = "**orc:** the run ";
pub(super) const MARKER_START: &str = "<!-- orc:run ";
/// A new leader finds further runs by their events, and their comments by the markers.
const STORED_MAX: usize = 500;
/// Further runs get their comment when others have theirs, also if they have ended by then.
const RUNS_MAX: usize = 20_000;
/// The limits for reading events in one turn.
const PAGES_MAX: usize = 20;
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The stored position follows after this many events, which a new leader may have to read.
const UNSTORED_EVENTS_MAX: u64 = 100_000;
const TURN_PAUSE: Duration = Duration::from_secs(1);
/// Only the cost and the reason of a wait change without a new stage.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_PAUSE_MAX: Duration = Duration::from_hours(1);
const DESCRIPTION_CHARS_MAX: usize = 500;
/// With its indentation, a question must fit into a comment.
const PROMPT_BYTES_MAX: usize = 12_000;

/// The run's status, its open question, and the progress of its landing.
type Stage = (Option<&'static str>, Option<QuestionId>, Option<Progress>);

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct Saved {
    comment: Option<u64>,
    /// The shown question, and the id of the newest comment before it. Only a later one is a reply.
    asked: Option<(QuestionId, u64)>,
}

#[derive(Default)]
struct Tracked {
    saved: Saved,
    /// The events after this one lead to the run. It is 0 for a run from the key, which must stay listed.
    after: u64,
    shown: String,
    stage: Stage,
    due_at: Option<Instant>,
    failure_count: u32,
}

#[derive(Default)]
struct Backlog {
    runs: BTreeMap<RunId, Tracked>,
    /// The last examined event.
    after: u64,
    /// Whether the live runs are examined. Their events may be gone, or older than the first comment.
    has_live_runs: bool,
    stored: Stored,
}

/// The value of [`COMMENTS_KEY`].
#[derive(Default, Serialize, Deserialize)]
struct Stored {
    /// Each run that has begun up to this event is listed, or needs no further comment.
    after: u64,
    runs: Vec<(RunId, Saved)>,
}

impl Reporter {
    /// Returns only when the node stops.
    pub(super) async fn comment_on_issues(&self) -> Option<()> {
        let cluster = &self.service.cluster;
        let mut access = cluster.watch_access();
        while !grants_comments(cluster) {
            access.changed().await.ok()?;
        }
        let first_seq = cluster.last_seq();
        while cluster.read_barrier().await.is_err() {
            sleep(TURN_PAUSE).await;
        }
        let value = cluster.key(&state_key()).and_then(|record| record.value.clone());
        let text = value.as_ref().map_or("", |json| json.as_str());
        let mut backlog =
            serde_json::from_str(text).map_or_else(|_| Backlog::starting_at(first_seq, text), Backlog::of);
        // The key may come from the snapshot of another cluster.
        backlog.after = backlog.after.min(cluster.last_seq());
        loop {
            // If the cluster cannot answer, the next turn finds the same work.
            self.take_turn(&mut backlog).await.ok();
            sleep(TURN_PAUSE).await;
        }
    }

    async fn take_turn(&self, backlog: &mut Backlog) -> Result<(), Unsent> {
        let cluster = &self.service.cluster;
        backlog.admit(cluster).await?;
        self.store(backlog).await?;
        if backlog.runs.is_empty() {
            return Ok(());
        }
        let (questions, mut finished) = (self.open_questions().await?, Vec::<RunId>::new());
        let progress = cluster.inspect(progress::of_live_runs).await?;
        for (id, one) in &mut backlog.runs {
            let question = questions.get(id);
            let stage = (
                cluster.run(id).map(|run| run.shown_status()),
                question.map(|asked| asked.id),
                progress.get(id).copied(),
            );
            if stage == one.stage && one.due_at.is_some_and(|due_at| Instant::now() < due_at) {
                continue;
            }
            let pause = match self.update(*id, one, question).await {
                Ok(is_final) => {
                    finished.extend(is_final.then_some(*id));
                    one.failure_count = 0;
                    question.map_or(REFRESH_INTERVAL, |asked| asked.pause.min(REFRESH_INTERVAL))
                }
                Err(_) => {
                    one.failure_count = one.failure_count.saturating_add(1);
                    (TURN_PAUSE * 2_u32.pow(one.failure_count.min(12))).min(RETRY_PAUSE_MAX)
                }
            };
            (one.stage, one.due_at) = (stage, Some(Instant::now() + pause));
        }
        backlog.runs.retain(|id, _| !finished.contains(id));
        self.store(backlog).await
    }

    /// Returns whether the run needs no further update.
    async fn update(&self, id: RunId, one: &mut Tracked, question: Option<&Asked>) -> Result<bool, Unsent> {
        let cluster = &self.service.cluster;
        // A replaced leader must send nothing old.
        cluster.read_barrier().await.map_err(|_| Unsent::Unready)?;
        let Some(run) = cluster.find_run(id).await? else { return Ok(true) };
        // A locked issue must not hide the end from the pull request.
        let commented = self.update_comment(&run, one, question).await;
        let is_marked = run.status.is_terminal() && self.end_landings(&run).await?;
        Ok(commented? && is_marked)
    }

    /// Returns whether the pull requests of an ended run need no further update.
    async fn end_landings(&self, run: &Arc<Run>) -> Result<bool, Unsent> {
        let Some(repository) = landing_repository(&self.service.cluster, run).await? else { return Ok(true) };
        let status = self.status_of(run.id).await?;
        let marked = self.service.mark_abandoned(&repository, run, &state_of(&status)).await;
        match marked {
            Ok(is_marked) => Ok(is_marked),
            Err(RepositoryError::Host(error)) => {
                warn!(repository = %repository.name, run = %run.id, %error, "a pull request keeps its state");
                let is_hopeless = status.is_hopeless(&error, Timestamp(run.created_at.0));
                if is_hopeless { Ok(true) } else { Err(Unsent::Host(error)) }
            }
            Err(_) => Err(Unsent::Unready),
        }
    }

    /// Returns whether the comment needs no further update.
    async fn update_comment(
        &self,
        run: &Run,
        one: &mut Tracked,
        question: Option<&Asked>,
    ) -> Result<bool, Unsent> {
        let (cluster, id) = (&self.service.cluster, run.id);
        let Some((repository, thread)) = thread_of(cluster, run) else { return Ok(true) };
        let status = self.status_of(id).await?;
        let progress = progress::describe(cluster, &repository, run).await?;
        let (text, question) = match run.origin.repository_file().filter(|git| git.event.is_review()) {
            Some(git) if matches!(status.phase, Phase::Failed | Phase::TimedOut) => {
                (text_of_failure(&status, git), None)
            }
            Some(_) => return Ok(status.phase.is_final()),
            None if let Some(progress) = progress.filter(|text| question.is_none() && !text.is_empty()) => {
                (format!("{}\n\n{progress}", text_of(&status, None)), None)
            }
            None if matches!(status.phase, Phase::Failed | Phase::TimedOut | Phase::Cancelled) => {
                (text_of_unresolved(&status), None)
            }
            None => (text_of(&status, question), question.filter(|asked| asked.takes_reply)),
        };
        if text == one.shown && question.is_none() {
            return Ok(status.phase.is_final());
        }
        let hosts = &**self.service.hosts().map_err(|_| Unsent::Unready)?;
        let remote = self.service.polling_remote(&repository).await;
        let sent = match remote {
            Ok(remote) => {
                let place = Place { hosts, remote: &remote, thread };
                self.exchange(place, id, one, text, question).await
            }
            Err(RepositoryError::Host(error)) => Err(Unsent::Host(error)),
            Err(_) => Err(Unsent::Unready),
        };
        if let Err(Unsent::Host(error)) = &sent {
            warn!(repository = %repository.name, run = %id, %error, "cannot update the comment of a run");
            if status.is_hopeless(error, Timestamp(run.created_at.0)) {
                return Ok(true);
            }
        }
        sent.map(|()| status.phase.is_final())
    }

    async fn exchange(
        &self,
        place: Place<'_>,
        id: RunId,
        one: &mut Tracked,
        mut text: String,
        question: Option<&Asked>,
    ) -> Result<(), Unsent> {
        if let Some(asked) = question
            && one.saved.asked.is_none_or(|(known, _)| known != asked.id)
        {
            let all = place.hosts.comments(place.remote, place.thread, "").await?;
            one.saved.asked = Some((asked.id, last_before(asked.id, &all, id, one.saved.comment)));
        }
        if let Some((question, after)) = question.and(one.saved.asked) {
            text = format!("{text}\n\n{}{after} -->", start_of_question_marker(question));
        }
        if text != one.shown {
            one.saved.comment = Some(place.show(one.saved.comment, &marker_of(id), &text).await?);
            one.shown = text;
        }
        match (question, &mut one.saved.asked) {
            (Some(asked), Some((_, after))) => self.take_reply(place, asked, after).await,
            _ => Ok(()),
        }
    }

    async fn store(&self, backlog: &mut Backlog) -> Result<(), Unsent> {
        let stored = backlog.to_stored();
        if stored.runs != backlog.stored.runs
            || stored.after.abs_diff(backlog.stored.after) > UNSTORED_EVENTS_MAX
        {
            let value = Some(Json::from(serde_json::to_string(&stored).expect("it has no map")));
            let command = Command::SetState { key: state_key(), value, expect: Expect::Any };
            let outcome = self.proposer.propose(command).await.map_err(|_| Unsent::Unready)?;
            if let Err(rejection) = outcome.result {
                warn!(%rejection, "the next leader may leave the comments of runs unfinished");
            }
            backlog.stored = stored;
        }
        Ok(())
    }
}

impl Backlog {
    fn of(stored: Stored) -> Backlog {
        let after = stored.after;
        let runs = stored.runs.iter().map(|&(id, saved)| (id, Tracked { saved, ..Tracked::default() }));
        Backlog { runs: runs.collect(), after, has_live_runs: false, stored }
    }

    /// The key is absent, or its `text` is a list without a position. The first turn writes it.
    fn starting_at(after: u64, text: &str) -> Backlog {
        let runs = serde_json::from_str(text).unwrap_or_default();
        Backlog { after, ..Backlog::of(Stored { after: u64::MAX, runs }) }
    }

    fn to_stored(&self) -> Stored {
        let mut all = Vec::from_iter(&self.runs);
        all.sort_by_key(|(_, one)| one.after);
        let after = all.get(STORED_MAX).map_or(self.after, |(_, one)| one.after);
        Stored { after, runs: all.iter().take(STORED_MAX).map(|(id, one)| (**id, one.saved)).collect() }
    }

    /// Tracks the new runs that may need a comment.
    async fn admit(&mut self, cluster: &Cluster) -> Result<(), Unsent> {
        if !self.has_live_runs {
            let live = cluster.inspect(live_runs).await?;
            for id in live {
                self.track(cluster, id).await?;
            }
            self.has_live_runs = true;
        }
        for _ in 0..PAGES_MAX {
            let room = RUNS_MAX.saturating_sub(self.runs.len());
            if room == 0 || self.after >= cluster.last_seq() {
                break;
            }
            let is_start = |recorded: &Recorded| started(&recorded.event).is_some();
            let page = cluster.events_within(self.after, room, PAGE_BYTES_MAX, is_start).await;
            match page {
                Ok(page) => {
                    for recorded in &page.events {
                        if let Some(id) = started(&recorded.event) {
                            self.track(cluster, id).await?;
                        }
                        self.after = recorded.seq;
                    }
                    self.after = page.upto;
                }
                Err(EventsError::Compacted { first_seq }) => {
                    (self.after, self.has_live_runs) = (first_seq.saturating_sub(1), false);
                }
                Err(EventsError::Read(error)) => return Err(error.into()),
            }
        }
        Ok(())
    }

    async fn track(&mut self, cluster: &Cluster, id: RunId) -> Result<(), Unsent> {
        if !self.runs.contains_key(&id) && may_need_comment(cluster, id).await? {
            self.runs.insert(id, Tracked { after: self.after, ..Tracked::default() });
        }
        Ok(())
    }
}

fn state_key() -> StateKey {
    COMMENTS_KEY.parse().expect("the key is valid")
}

fn marker_of(run: RunId) -> String {
    format!("{MARKER_START}{run} -->")
}

/// The run of a comment that shows no result yet.
pub(super) fn unfinished_run(body: &str) -> Option<RunId> {
    let mut lines = body.strip_prefix(HEADING_START)?.trim_end().lines();
    let state = lines.nth(2)?.trim_start();
    let id = lines.next_back()?.strip_prefix(MARKER_START)?.strip_suffix(" -->")?;
    let is_live =
        ["Queued", "Running", "Paused", "Waiting for "].into_iter().any(|word| state.starts_with(word));
    id.parse().ok().filter(|_| is_live)
}

pub(super) fn text_of_lost(run: RunId) -> String {
    format!(
        "{HEADING_START}`{run}` was lost in a restore. If it has opened a pull request, merge or close that one \
         yourself.\n\n{}",
        marker_of(run)
    )
}

fn start_of_question_marker((run, step, number): QuestionId) -> String {
    format!("<!-- orc:asked {run} {step} {} ", number.unwrap_or_default())
}

/// The id of the newest comment before a question. An earlier leader may have shown the question without storing that
/// id, so the run's comment has it too. `own` is the id of that comment.
fn last_before(question: QuestionId, all: &[Comment], run: RunId, own: Option<u64>) -> u64 {
    let (marker, start) = (marker_of(run), start_of_question_marker(question));
    let shown =
        all.iter().find(|comment| own.map_or_else(|| comment.body.contains(&marker), |id| id == comment.id));
    let mut lines = shown.into_iter().flat_map(|comment| comment.body.lines());
    let recorded = lines.find_map(|line| line.strip_prefix(&start)?.strip_suffix(" -->")?.parse().ok());
    recorded.or_else(|| all.iter().map(|comment| comment.id).max()).unwrap_or(0)
}

pub(super) fn grants_landings(cluster: &Cluster) -> bool {
    let rows = cluster.access();
    rows.repositories.values().any(|row| takes_commands(&row.settings))
}

fn grants_comments(cluster: &Cluster) -> bool {
    let rows = cluster.access();
    rows.repositories.values().any(|row| takes_comments(row))
}

fn takes_comments(repository: &Repository) -> bool {
    let grants = &repository.settings.grants;
    takes_commands(&repository.settings) || grants.actions.iter().any(|pattern| covers(pattern, REVIEW))
}

fn may_write(git: &GitOrigin) -> bool {
    git.event.is_review() || git.trust == Trust::Trusted || matches!(git.event, GitEvent::Issue(_))
}

fn started(event: &Event) -> Option<RunId> {
    let Event::RunCreated(run) = event else { return None };
    (run.parent.is_none() && run.origin.repository_file().is_some_and(may_write)).then_some(run.id)
}

fn live_runs(state: &State) -> Vec<RunId> {
    let top_level = state.runs_with_commit().filter(|run| run.parent.is_none());
    top_level.filter(|run| run.origin.repository_file().is_some_and(may_write)).map(|run| run.id).collect()
}

async fn may_need_comment(cluster: &Cluster, id: RunId) -> Result<bool, Unsent> {
    // The event of a new run can precede its row.
    cluster.read_barrier().await.map_err(|_| Unsent::Unready)?;
    let Some(run) = cluster.find_run(id).await? else { return Ok(false) };
    let is_review = matches!(thread_of(cluster, &run), Some((_, Thread::PullRequest(_))));
    Ok(is_review || landing_repository(cluster, &run).await?.is_some())
}

/// `None` unless the run's file has a landing or a plan, and its grant.
async fn landing_repository(cluster: &Cluster, run: &Run) -> Result<Option<Arc<Repository>>, Unsent> {
    let Some(git) = run.origin.repository_file() else { return Ok(None) };
    let repository = cluster.repository(&git.repo).filter(|row| git.is_of(row));
    let granted = granted_actions(git, repository.as_deref());
    if granted.is_empty() {
        return Ok(None);
    }
    let Some(definition) = cluster.find_definition(run.definition).await? else { return Ok(None) };
    Ok(repository.filter(|_| granted.iter().any(|action| definition.has_action(action))))
}

fn granted_actions(git: &GitOrigin, repository: Option<&Repository>) -> Vec<&'static str> {
    [LAND, PLAN]
        .into_iter()
        .filter(|action| Rights::of(git, repository).check_named_action(action).is_ok())
        .collect()
}

/// `None` without a grant, which is the operator's consent to the comment and its replies.
fn thread_of(cluster: &Cluster, run: &Run) -> Option<(Arc<Repository>, Thread)> {
    let git = run.origin.repository_file()?;
    let repository = cluster.repository(&git.repo).filter(|row| git.is_of(row))?;
    let thread = if let GitEvent::Issue(number) = git.event {
        let is_of_tracker = repository.settings.issue(number).team == git.team;
        granted_actions(git, Some(&repository)).first().filter(|_| is_of_tracker)?;
        Thread::Issue(number)
    } else {
        Thread::PullRequest(git.pr.filter(|_| git.event.is_review() && takes_comments(&repository))?)
    };
    Some((repository, thread))
}

fn text_of_failure(status: &Status, git: &GitOrigin) -> String {
    let (path, sha) = (&*git.path, &*git.sha);
    format!(
        "{}\n\n`{path}` has failed on {sha:.12}. The run has the details. To try again, give the file's command, or use \
         `orc runs retry {}`.",
        text_of(status, None),
        status.run_id
    )
}

/// The comment may have asked for a reply, which no run reads any more.
fn text_of_unresolved(status: &Status) -> String {
    format!(
        "{}\n\nThe run has ended, and reads no replies. To continue, use `orc runs retry {}`.",
        text_of(status, None),
        status.run_id
    )
}

/// The issue may be public, so an error has its step and its code, but not its message.
fn state_of(status: &Status) -> String {
    let mut state = status.description.clone();
    if let Some(report) = &status.report
        && let Some(error) = &report.run.error
    {
        let of_step = report.failed_step.as_ref().and_then(|step| step.code.as_ref());
        state = format!("{state} ({})", of_step.unwrap_or(&error.code));
    }
    one_line(&state, DESCRIPTION_CHARS_MAX)
}

fn text_of(status: &Status, question: Option<&Asked>) -> String {
    let id = &status.run_id;
    let mut heading = status.url().map_or_else(|| format!("`{id}`"), |url| format!("[{id}]({url})"));
    if let Some(report) = &status.report
        && let Some(cost) = report.cost_usd
    {
        let note = if report.is_cost_guessed {
            ", which includes a guess: an answer broke off, or `orc worker --model-prices` lacks a price"
        } else {
            ""
        };
        heading = format!("{heading} has cost ${cost:.2}{note}");
    }
    let text = format!("{HEADING_START}{heading}\n\n{}", as_code(&state_of(status)));
    match question.filter(|_| !status.phase.is_final()) {
        Some(asked) if asked.takes_reply => {
            let prompt = cut(&asked.prompt, PROMPT_BYTES_MAX);
            format!(
                "{text}\n\nThe agent asks:\n\n{}\n\nTo answer, write a new comment that begins with `{COMMAND}`. \
                 You need write access.",
                as_code(&prompt)
            )
        }
        Some(asked) if asked.is_about_budget => format!(
            "{text}\n\nA budget is used up. An approver of the cluster can allow more in the dashboard, or with `orc approval`."
        ),
        Some(_) => format!("{text}\n\nIt waits for a decision in the dashboard, or with `orc approval`."),
        None => text,
    }
}

/// An indented text has no links, mentions or markup, and cannot end its block.
fn as_code(text: &str) -> String {
    let lines: Vec<String> = text.trim().split(['\n', '\r']).map(|line| format!("    {line}")).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_comment_has_the_cost_and_the_code_of_an_error_but_not_its_message() {
        let report = json!({
            "id": "run_1", "workflow": "ci", "status": "failed", "createdAt": "2026-01-01T00:00:00.000Z",
            "error": { "code": "STEP_FAILED", "message": "private" }, "costUsd": 1.5,
            "failedStep": { "path": "work.code", "runId": "run_2", "stepId": "code", "code": "AGENT_FAILED" },
        });
        let status =
            Status::new("run_1".to_owned(), Some(serde_json::from_str(&report.to_string()).unwrap()));
        let expected =
            "**orc:** the run `run_1` has cost $1.50\n\n    Failed at step work.code (AGENT_FAILED)";
        assert_eq!(text_of(&status, None), expected);
    }

    #[test]
    fn a_comment_marks_a_guessed_cost() {
        let report = json!({
            "id": "run_1", "workflow": "ci", "status": "completed", "createdAt": "2026-01-01T00:00:00.000Z",
            "costUsd": 1.5, "isCostGuessed": true,
        });
        let status =
            Status::new("run_1".to_owned(), Some(serde_json::from_str(&report.to_string()).unwrap()));
        assert!(text_of(&status, None).contains("$1.50, which includes a guess: an answer broke off, or"));
    }

    #[test]
    fn a_new_leader_takes_the_reply_to_a_question_that_was_shown_but_not_stored() {
        let run = RunId(uuid::Uuid::from_u128(1));
        let question = |number| (run, 0, Some(number));
        let shown =
            |number| format!("{}2 -->\n\n{}", start_of_question_marker(question(number)), marker_of(run));
        // The last comment is a stranger's imitation.
        let all = [(1, shown(1)), (2, "/orc early".to_owned()), (3, "/orc Blue".to_owned()), (4, shown(2))]
            .map(|(id, body)| Comment { id, author: String::new(), body, at: Timestamp(0) });
        for own in [Some(1), None] {
            assert_eq!([1, 2].map(|number| last_before(question(number), &all, run, own)), [2, 4]);
        }
    }

    #[test]
    fn a_new_leader_reads_the_events_of_the_runs_that_the_key_has_no_room_for() {
        let mut backlog = Backlog { after: 1_000, ..Backlog::default() };
        for after in 0..=STORED_MAX as u64 {
            assert_eq!(backlog.to_stored().after, 1_000);
            backlog
                .runs
                .insert(RunId(uuid::Uuid::from_u128(after.into())), Tracked { after, ..Tracked::default() });
        }
        let next = Backlog::of(backlog.to_stored());
        assert_eq!((next.runs.len(), next.after), (STORED_MAX, STORED_MAX as u64));
    }

    #[test]
    fn only_a_comment_without_a_result_is_unfinished() {
        let run = RunId(uuid::Uuid::from_u128(1));
        for (state, is_live) in
            [("queued", true), ("running", true), ("paused", true), ("completed", false), ("failed", false)]
        {
            let report = json!({"id": "run_1", "workflow": "ci", "status": state, "createdAt": "2026-01-01T00:00:00.000Z"});
            let status =
                Status::new(run.to_string(), Some(serde_json::from_str(&report.to_string()).unwrap()));
            let body = format!("{}\n\n{}", text_of(&status, None), marker_of(run));
            assert_eq!(unfinished_run(&body), is_live.then_some(run), "{body}");
            assert_eq!(unfinished_run(&format!("> {body}")), None);
        }
        assert_eq!(unfinished_run(&text_of_lost(run)), None);
    }

    #[test]
    fn a_question_stays_inside_its_block() {
        assert_eq!(as_code("a\r@all\n<!-- orc -->"), "    a\n    @all\n    <!-- orc -->");
    }
}
