//! What workers and approvers observed while a case ran.

use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub struct Trace {
    /// In the order in which they began.
    pub executions: Vec<Execution>,
    /// The conclusion of each run, oldest first.
    pub conclusions: Vec<String>,
}

/// One attempt of a script, or one request for an approval.
#[derive(Debug, Clone)]
pub struct Execution {
    pub role: Role,
    pub step: u32,
    /// The index of the top-level run.
    pub run: usize,
    /// The run's input, followed by one character for each enclosing item and round.
    pub at: String,
    /// The value of the variable `target`.
    pub target: String,
    /// The marks in the outputs that a `finally` step could read.
    pub seen: BTreeSet<String>,
    /// `began` and `ended` order all observations of a trace.
    pub began: usize,
    pub ended: usize,
    pub has_passed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Work,
    Ask,
    /// A `compensate` step.
    Undo,
    /// The step of `onFailure` that fails.
    Backup,
    /// The step that needs `Backup`.
    Wipe,
    OnCancel,
    Finally,
}

impl Execution {
    /// Reads the variables `$JOB` and `$SEEN` of a script, or the prompt of an approval.
    pub fn begin(job: &str, seen: &str, began: usize) -> Execution {
        let words: Vec<&str> = job.split(' ').collect();
        let [role, step, _form, who, at, target] = words[..] else { panic!("`{job}` is not a job") };
        let roles =
            [Role::Work, Role::Ask, Role::Undo, Role::Backup, Role::Wipe, Role::OnCancel, Role::Finally];
        Execution {
            role: roles.into_iter().find(|known| format!("{known:?}") == role).expect("a role"),
            step: step.parse().expect("a number"),
            run: who[1..].parse().expect("a number"),
            at: at.into(),
            target: target.into(),
            seen: seen.split('"').filter(|text| text.starts_with("mark-")).map(String::from).collect(),
            began,
            ended: began,
            has_passed: false,
        }
    }

    /// The output that a script writes before it does anything else.
    pub fn mark(&self) -> String {
        format!("mark-{}-{}-r{}", self.step, self.at, self.run)
    }
}

impl std::fmt::Display for Execution {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{:?} of s{} at {} in run {}", self.role, self.step, self.at, self.run)
    }
}

impl Trace {
    pub fn of(&self, role: Role) -> impl Iterator<Item = &Execution> {
        self.executions.iter().filter(move |execution| execution.role == role)
    }
}

/// Whether a position includes the second input, item or round.
pub fn is_second(at: &str) -> bool {
    at.contains(['b', '1'])
}
