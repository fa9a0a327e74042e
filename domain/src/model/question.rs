//! The questions that the task of a step asks people. They are listed and answered like any approval. See
//! decision 078.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    Event, JournalChange, JournalEvent, Json, RunId, Step, StepIx, StepStatus, Task, TaskId, TaskStatus,
    Text, Timestamp, Token,
};

/// The error code with which a worker gives up its slot until its questions are answered.
pub const TASK_PARKED: &str = "TASK_PARKED";

/// The questions of a step. They outlive its task, so that a retry of the run finds their answers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Questions {
    /// A question's number is its position, counted from 1.
    pub asked: Vec<Question>,
    /// A task may park once for each time it has asked, so that a faulty worker cannot park for ever.
    pub may_park: bool,
    pub is_parked: bool,
}

impl Questions {
    pub const ASKED_MAX: u32 = 500;
    pub const OPEN_MAX: u32 = 32;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    /// Identifies the question when the task asks again.
    pub key: Text,
    pub status: QuestionStatus,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuestionStatus {
    Open(Box<OpenQuestion>),
    Answered(Json),
    Expired,
    /// A later attempt asked something else.
    Withdrawn,
}

impl QuestionStatus {
    /// The answer that a task gets for an expired question.
    pub const EXPIRED_ANSWER: &str = r#"{"approved":false,"timedOut":true}"#;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenQuestion {
    /// The JSON that is shown to the approvers.
    pub request: Json,
    pub approvers: Vec<Text>,
    pub self_approval: bool,
    /// The assignment that asked most recently.
    pub token: Token,
    pub since: Timestamp,
    pub until: Timestamp,
    /// The budget that an approval raises.
    pub budget: Option<crate::StateKey>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskQuestion {
    pub task: TaskId,
    pub token: Token,
    pub key: Text,
    pub request: Json,
    pub approvers: Vec<Text>,
    pub self_approval: bool,
    pub timeout: Duration,
    pub budget: Option<crate::StateKey>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuestionEvent {
    pub run: RunId,
    pub step: StepIx,
    pub change: QuestionChange,
}

/// It is stored, so add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuestionChange {
    Asked {
        number: u32,
        key: Text,
        question: Box<OpenQuestion>,
    },
    /// A later attempt took over an open question.
    Repeated {
        number: u32,
        token: Token,
    },
    Answered {
        number: u32,
        approved: bool,
        by: Text,
        comment: Option<Text>,
        answer: Json,
    },
    Expired {
        number: u32,
    },
    Withdrawn {
        number: u32,
    },
    /// The assignment ended, but its attempt continues after the answers.
    Parked,
}

impl QuestionChange {
    pub(crate) fn of(self, run: RunId, step: StepIx) -> Event {
        Event::Question(Box::new(QuestionEvent { run, step, change: self }))
    }

    pub(crate) fn bytes(&self) -> usize {
        match self {
            QuestionChange::Asked { question, .. } => question.request.as_str().len(),
            QuestionChange::Answered { answer, .. } => answer.as_str().len(),
            _ => 0,
        }
    }

    pub(crate) fn ends_wait(&self) -> bool {
        matches!(self, QuestionChange::Answered { .. } | QuestionChange::Expired { .. })
    }
}

impl Event {
    /// Returns the task whose questions or waits this event changes, if any.
    pub fn waiting_task(&self) -> Option<TaskId> {
        match self {
            Event::Question(event) => Some(TaskId::Step(event.run, event.step)),
            Event::Journal(event) => match **event {
                JournalEvent::Changed { change: JournalChange::Written(_), .. }
                | JournalEvent::Released(_) => None,
                JournalEvent::Changed { task, .. } => Some(task),
            },
            _ => None,
        }
    }

    /// Returns the task that gives up its assignment with this event, if any.
    pub fn parked_task(&self) -> Option<TaskId> {
        use JournalChange::{Diverged, Parked};
        match self {
            Event::Question(event) if event.change == QuestionChange::Parked => {
                Some(TaskId::Step(event.run, event.step))
            }
            Event::Journal(event)
                if let JournalEvent::Changed { task, change: Parked { .. } | Diverged(_) } = **event =>
            {
                Some(task)
            }
            _ => None,
        }
    }
}

impl Step {
    fn numbered_questions(&self) -> impl Iterator<Item = (u32, &Question)> {
        (1..).zip(self.questions.iter().flat_map(|questions| &questions.asked))
    }

    /// The number and status of the question with this key, unless it was withdrawn.
    pub fn question(&self, key: &str) -> Option<(u32, &QuestionStatus)> {
        self.numbered_questions()
            .find(|(_, question)| *question.key == *key && question.status != QuestionStatus::Withdrawn)
            .map(|(number, question)| (number, &question.status))
    }

    /// The questions that await an answer, with their numbers, oldest first.
    pub fn open_questions(&self) -> impl Iterator<Item = (u32, &OpenQuestion)> {
        let is_running = self.status == StepStatus::Running;
        self.numbered_questions().filter_map(move |(number, question)| match &question.status {
            QuestionStatus::Open(open) if is_running => Some((number, &**open)),
            _ => None,
        })
    }

    pub fn open_question(&self, wanted: u32) -> Option<&OpenQuestion> {
        self.open_questions().find_map(|(number, question)| (number == wanted).then_some(question))
    }

    pub fn is_parked(&self) -> bool {
        let awaits_answers = self.questions.as_ref().is_some_and(|all| all.is_parked);
        self.status == StepStatus::Running
            && (awaits_answers || self.journal.as_ref().is_some_and(|journal| journal.is_parked))
    }
}

impl Task {
    /// Whether the task waits without a worker, for answers or for an entry in its journal.
    pub fn is_parked(&self) -> bool {
        self.status == TaskStatus::Blocked && self.time_left.is_some()
    }
}
