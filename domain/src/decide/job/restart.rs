//! Starts a job again after it has lost its folder, or ends it without a verdict. See decision 115.

use alloc::{boxed::Box, format, string::String, vec, vec::Vec};

use crate::{
    Event, FilesAt, JobEvent, Losses, Restart, Role, RunId, Seals, State, StepOutcome, Task, Text, Workspace,
    decide::run::terminate, state::seal::Obstacle,
};

const REASON: &str = "its job starts again";
/// How many steps a message names.
const NAMED_MAX: usize = 5;

/// Handles the first interrupted job whose attempts have all ended.
pub(crate) fn next(state: &State) -> Vec<Event> {
    let mut keys = state.indexes.scheduler.jobs.interrupted.iter();
    let key = keys.find(|key| state.tasks_in(key).all(|task| task.assignment.is_none()));
    let Some((row, seals)) =
        key.and_then(|key| state.workspaces.get(key)).and_then(|row| Some(row).zip(row.seals()))
    else {
        return Vec::new();
    };
    let workspace = row.key.clone();
    if let Some(seal) = state.seal_in(&row.key) {
        return vec![JobEvent::SealEnded { workspace, task: seal.id, failure: None }.into()];
    }
    match state.restart_of(row) {
        Ok(restart) => start_again(state, row, restart),
        Err(obstacle) => vec![JobEvent::Lost { workspace, cause: loss(row, seals, obstacle) }.into()],
    }
}

fn start_again(state: &State, row: &Workspace, mut restart: Restart) -> Vec<Event> {
    let (reason, mut events) = (Text::from(REASON), Vec::new());
    let children = |run: RunId| state.indexes.children(&run).filter_map(|child| state.runs.get(&child));
    let abandon = |child: RunId| terminate(state, child, &reason).expect("a child in the index is live");
    for &(id, place) in &restart.steps {
        let inside = children(id)
            .filter(|child| child.parent.as_deref().and_then(|parent| parent.role.step()) == Some(place));
        events.extend(inside.flat_map(|child| abandon(child.id)));
        if state.runs.get(&id).is_some_and(|run| run.steps[usize::from(place)].is_executing()) {
            events.push(Event::StepEnded {
                run: id,
                step: place,
                outcome: StepOutcome::Cancelled(reason.clone()),
            });
        }
    }
    if restart.reopens_run {
        let handlers = children(row.key.run).filter(|child| {
            child.parent.as_ref().is_some_and(|parent| matches!(parent.role, Role::Handler(_)))
        });
        events.extend(handlers.flat_map(|child| abandon(child.id)));
    }
    let is_removed = |task: &&Task| events.iter().any(|event| event.ended_task() == Some(task.id));
    for task in state.tasks_in(&row.key).filter(is_removed) {
        let losses = Losses { has_passed: false, lost: task.lost, interruptions: task.interruptions.clone() };
        restart.losses.extend(state.path_of_task(task).ok().map(|path| (Seals::key_of(&path), losses)));
    }
    events.push(JobEvent::Restarted { workspace: row.key.clone(), restart: Box::new(restart) }.into());
    events
}

fn loss(row: &Workspace, seals: &Seals, obstacle: Obstacle) -> Text {
    let cause = row.job.as_ref().and_then(|job| job.cause.as_deref()).unwrap_or("its folder is gone");
    let why = match (obstacle, &seals.failure) {
        _ if seals.restart_count >= Seals::RESTARTS_MAX => {
            format!("it has started {} times", Seals::RESTARTS_MAX)
        }
        (_, Some(failure)) => format!("it has no seal: {failure}"),
        (Obstacle::RunEnds, None) => "its run was already ending".into(),
        (Obstacle::OtherJob | Obstacle::ResultsLeft, None) => {
            "its results were used before it had a seal".into()
        }
    };
    seals.describe_loss(&format!("{cause}, and {why}"))
}

impl Seals {
    /// Names the steps whose files are not sealed, and the command that goes on.
    pub(crate) fn describe_loss(&self, cause: &str) -> Text {
        let lost = self.work.iter().filter(|(_, work)| work.is_done && work.last >= FilesAt::Folder);
        let inside = |path: &'_ Text| String::from(path.strip_prefix(&*self.root).unwrap_or(path));
        let mut names =
            Vec::from_iter(lost.clone().map(|(path, _)| format!("`{}`", inside(path).replace('/', "."))));
        if names.len() > NAMED_MAX {
            names.splice(NAMED_MAX.., ["others".into()]);
        }
        let files =
            if names.is_empty() { "its files".into() } else { format!("the files of {}", names.join(", ")) };
        let advice = match lost.clone().any(|(_, work)| work.has_effects) {
            true => "Check their effects, and then use `orc runs rerun --from-step`",
            false => "`orc runs retry` repeats these steps",
        };
        format!("no verdict: the job has lost {files}, because {cause}. {advice}").into()
    }
}
