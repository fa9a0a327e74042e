//! The writers of a backlog. They link, edit, close and reopen issues, steer the agents, and approve the plan.

use std::{rc::Rc, time::Duration};

use anyhow::Result;
use fastrand::Rng;
use orc_api::repo_actions::{LAND, PLAN};
use orc_internal::git_host::{MergeMethod, ReviewVerdict};
use serde::Serialize;
use serde_json::json;
use tokio::time::sleep;

use super::{
    super::project::{SOLUTIONS, first_files},
    LABELLED, MANUAL, REQUIREMENT,
};
use crate::{
    repositories::{
        World,
        forum::{LABEL, STRANGER, WRITERS},
        git::{Changes, MAIN},
        repository::Repository,
        team::Team,
    },
    system::elapsed,
};

pub const APPROVE: &str = "/orc approve";
pub const START: &str = "/orc start";
pub const STOP: &str = "/orc stop";
pub const RETRY: &str = "/orc retry";
/// Precedes the time of an edit.
pub const EDITED: &str = "Edited at ";
/// Precedes the number of a blocker in a body.
pub const BLOCKED_BY: &str = "Blocked by #";

#[derive(Serialize)]
#[serde(tag = "do", rename_all = "camelCase")]
enum Step {
    Label {
        issue: u64,
        name: &'static str,
    },
    Unlabel {
        issue: u64,
    },
    Link {
        issue: u64,
        blocker: u64,
        is_set: bool,
    },
    /// Adds a line to the start of the body.
    Edit {
        issue: u64,
        line: String,
    },
    /// A person's commit to `main` closes the issue.
    Resolve {
        issue: u64,
    },
    Close {
        issue: u64,
    },
    Reopen {
        issue: u64,
    },
    Comment {
        issue: u64,
        author: &'static str,
        body: &'static str,
    },
    Review {
        number: u64,
    },
    Outage {
        seconds: u64,
    },
}

pub struct People {
    world: Rc<World>,
    history: usize,
    pub team: Team,
    rng: Rng,
}

impl People {
    pub fn new(world: &Rc<World>, history: usize, mut rng: Rng) -> People {
        People { world: world.clone(), history, team: world.add(history, false, rng.fork()), rng }
    }

    pub async fn connect(&mut self) -> Result<()> {
        self.team.with(|repository| {
            repository.forum.methods = MergeMethod::ALL.to_vec();
            let mut files = first_files();
            files.insert(".orc/split.yaml".to_owned(), Some(include_str!("split.yaml").to_owned()));
            let first = repository.commits.add(Vec::new(), &files, "Start");
            repository.change(|state| state.refs.extend([(MAIN.to_owned(), first)]));
            for issue in LABELLED.into_iter().chain(MANUAL).chain([REQUIREMENT]) {
                repository.add_issue(issue, WRITERS[0], &format!("Issue {issue}"), "Resolve it.");
            }
        });
        self.team.add_repository(json!({"grantActions": ["agent", LAND, PLAN]})).await
    }

    pub async fn work(&mut self) {
        for issue in LABELLED {
            for _ in 0..self.rng.u32(1..3) {
                let step = draw_blocker(issue, &mut self.rng);
                self.perform(step);
            }
            self.perform(Step::Label { issue, name: LABEL });
        }
        self.perform(Step::Label { issue: REQUIREMENT, name: "split" });
        for _ in 0..self.rng.u32(40..55) {
            let longest = [300, 3_000, 20_000, 40_000][self.rng.usize(..4)];
            sleep(Duration::from_millis(self.rng.u64(..longest))).await;
            let rng = &mut self.rng;
            if let Some(step) = self.team.with(|repository| draw(repository, rng)) {
                self.perform(step);
            }
            if self.rng.u32(..3) == 0 {
                self.review();
            }
        }
    }

    pub fn review(&mut self) {
        let numbers: Vec<u64> = self.team.with(|repository| {
            let pulls = repository.now().pulls.iter();
            let due =
                pulls.filter(|(number, pull)| pull.is_open && !repository.is_approved(**number, pull.head));
            due.map(|(number, _)| *number).collect()
        });
        numbers.into_iter().for_each(|number| self.perform(Step::Review { number }));
    }

    /// Does what the comments of the cluster ask for. No blocker is removed, so the order stays.
    pub fn remove_obstacles(&mut self) {
        let open: Vec<(u64, bool)> = self.team.with(|repository| {
            let all = repository.forum.issues.keys().filter_map(|number| repository.issue(*number));
            let open = all.map(|version| &version.issue).filter(|issue| issue.open);
            open.map(|issue| (issue.number, !issue.labels.is_empty())).collect()
        });
        for (issue, has_label) in open {
            let comment = |body| Step::Comment { issue, author: WRITERS[0], body };
            match issue {
                _ if MANUAL.contains(&issue) => self.perform(Step::Resolve { issue }),
                REQUIREMENT => self.perform(comment(APPROVE)),
                _ if has_label => self.perform(comment(if issue < REQUIREMENT { START } else { RETRY })),
                ..REQUIREMENT => self.perform(Step::Label { issue, name: LABEL }),
                _ => {}
            }
        }
    }

    fn perform(&mut self, step: Step) {
        let mut entry = json!(step);
        tracing::info!(history = self.history, %entry, "a step");
        entry["at"] = json!(elapsed().as_secs_f64());
        self.team.log.push(entry);
        self.world.with_work(self.history, |repository, _| step.apply(repository));
    }
}

/// A blocker has a lower number or is manual, so no cycle arises.
fn draw_blocker(issue: u64, rng: &mut Rng) -> Step {
    let candidates: Vec<u64> = (1..issue).chain(MANUAL).collect();
    let blocker = candidates[rng.usize(..candidates.len())];
    match rng.bool() {
        true => Step::Link { issue, blocker, is_set: true },
        false => Step::Edit { issue, line: format!("{BLOCKED_BY}{blocker}") },
    }
}

/// Returns `None` if the drawn kind of step is impossible now.
fn draw(repository: &Repository, rng: &mut Rng) -> Option<Step> {
    let is_open = |issue: &u64| repository.issue(*issue).is_some_and(|version| version.issue.open);
    let tasks: Vec<u64> =
        repository.forum.issues.range(REQUIREMENT + 1..).map(|(number, _)| *number).collect();
    let (task, manual) = (rng.choice(tasks).filter(is_open), rng.choice(MANUAL)?);
    let issue = rng.choice(LABELLED).filter(is_open);
    let comment = |issue: u64, body| Step::Comment { issue, author: WRITERS[1], body };
    Some(match rng.u32(..100) {
        0..14 if is_open(&manual) => Step::Resolve { issue: manual },
        14..22 if is_open(&manual) => Step::Close { issue: manual },
        14..22 => Step::Reopen { issue: manual },
        22..28 => draw_blocker(issue?, rng),
        28..34 => {
            let blocker = rng.choice(repository.issue(issue?)?.links.clone())?;
            Step::Link { issue: issue?, blocker, is_set: false }
        }
        34..40 if repository.issue(issue?)?.issue.labels.is_empty() => {
            Step::Label { issue: issue?, name: LABEL }
        }
        34..38 => Step::Unlabel { issue: issue? },
        40..46 => comment(if rng.bool() { issue? } else { task? }, STOP),
        46..52 => comment(if rng.bool() { issue? } else { task? }, RETRY),
        52..58 => comment(issue?, START),
        58..64 => Step::Comment { issue: task?, author: STRANGER, body: START },
        64..70 => Step::Comment { issue: REQUIREMENT, author: STRANGER, body: APPROVE },
        70..80 if is_open(&REQUIREMENT) => comment(REQUIREMENT, APPROVE),
        80..97 => Step::Edit { issue: task?, line: format!("{EDITED}{}.", elapsed().as_millis()) },
        97.. => Step::Outage { seconds: rng.u64(1..20) },
        _ => return None,
    })
}

impl Step {
    fn apply(self, repository: &mut Repository) {
        match self {
            Step::Label { issue, name } => {
                repository.change_issue(issue, |version| version.label(name, WRITERS[0]));
            }
            Step::Unlabel { issue } => repository.change_issue(issue, |version| version.issue.labels.clear()),
            Step::Link { issue, blocker, is_set } => repository.link(issue, blocker, is_set),
            Step::Edit { issue, line } => {
                repository
                    .change_issue(issue, |version| version.edit(format!("{line}\n\n{}", version.issue.body)));
            }
            Step::Resolve { issue } => {
                let edits =
                    Changes::from([(format!("{SOLUTIONS}{issue}"), Some(format!("{:?}", elapsed())))]);
                let tip = repository.now().refs[MAIN];
                let commit = repository.commits.add(vec![tip], &edits, "Resolve");
                repository.change(|state| state.refs.extend([(MAIN.to_owned(), commit)]));
                repository.change_issue(issue, |version| version.close(Some(commit)));
            }
            Step::Close { issue } => repository.close_issue(issue),
            Step::Reopen { issue } => repository.change_issue(issue, |version| version.issue.open = true),
            Step::Comment { issue, author, body } => drop(repository.comment(issue, author, body)),
            Step::Review { number } => {
                let head = repository.now().pulls[&number].head;
                repository.review(number, WRITERS[1], ReviewVerdict::Approved, head, String::new());
            }
            Step::Outage { seconds } => repository.down_until = elapsed() + Duration::from_secs(seconds),
        }
    }
}
