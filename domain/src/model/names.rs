//! Names that users give to workflows and schedules.

use alloc::format;
use core::{fmt, str::FromStr};
use serde::{Deserialize, Serialize};

use crate::model::ids::{BadId, Text};

macro_rules! name {
    ($(#[$doc:meta])* $type:ident, $length_max:literal, $what:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub struct $type(Text);

        impl $type {
            pub fn as_str(&self) -> &str {
                &self.0
            }

            pub fn text(&self) -> Text {
                self.0.clone()
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl FromStr for $type {
            type Err = BadId;
            fn from_str(text: &str) -> Result<Self, BadId> {
                if is_legal(text, $length_max) {
                    return Ok($type(Text::from(text)));
                }
                let shown = text.chars().take(80).collect();
                Err(BadId { text: shown, expected: $what })
            }
        }
    };
}

name! {
    /// Matches `[a-z0-9][a-z0-9._-]{0,62}`.
    WorkflowName, 63, "a workflow's name ([a-z0-9][a-z0-9._-]{0,62})"
}

name! {
    /// Matches `[a-z0-9][a-z0-9._-]{0,126}`. If a workflow file defines the schedule, the id begins with the
    /// workflow's name.
    ScheduleId, 127, "a schedule's name ([a-z0-9][a-z0-9._-]{0,126})"
}

impl ScheduleId {
    /// The name of a schedule that a workflow file defines.
    pub fn of_workflow(workflow: &WorkflowName, own: &str) -> Result<ScheduleId, BadId> {
        format!("{workflow}.{own}").parse()
    }
}

fn is_legal(text: &str, length_max: usize) -> bool {
    let first = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    text.len() <= length_max
        && text.bytes().next().is_some_and(first)
        && text.bytes().all(|byte| first(byte) || matches!(byte, b'.' | b'_' | b'-'))
}
