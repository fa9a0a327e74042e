//! What the rules know about the action of a step. The compiler states these facts, so no rule compares a name.

use crate::stored::layout;

/// The actions of users' workers have none of these properties.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ActionFacts {
    /// It runs a script of the file. Only such an output may list values to mask.
    pub is_script: bool,
    /// It runs a coding agent, which continues from its own files after an interruption.
    pub is_agent: bool,
    /// A needless execution costs money, or disturbs people.
    pub is_costly: bool,
    /// It may merge a pull request.
    pub merges: bool,
    /// It waits for people, and returns their comments as the feedback for a further round.
    pub takes_feedback: bool,
}

layout! {
    ActionFacts;
    fixed: is_script is_agent is_costly [merges];
    4 since V7: takes_feedback;
}

impl ActionFacts {
    pub(crate) fn executes_commit(self) -> bool {
        self.is_script || self.is_agent
    }
}
