//! The word that people read for the status of a step or a task.

use orc_api::{TaskStatus, WaitingFor};

/// The `reason` of `repo.land` and `repo.plan` between two reads of the host.
pub const LANDING: &str = "landing";
/// The same for `repo.merge`.
pub const MERGE: &str = "merge";

/// The API has the status `retrying` also for a task that waits for its git host, although nothing has failed.
pub fn shown_status<'a>(status: &'a str, waiting: Option<&WaitingFor>) -> &'a str {
    let awaits_host = waiting.is_some_and(|waiting| [LANDING, MERGE].contains(&waiting.reason.as_str()));
    if awaits_host && status == TaskStatus::Retrying.as_str() { "waiting" } else { status }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wait_for_the_host_is_no_retry() {
        for (status, reason, expected) in [
            ("retrying", LANDING, "waiting"),
            ("retrying", MERGE, "waiting"),
            ("retrying", "timer", "retrying"),
            ("running", LANDING, "running"),
        ] {
            let waiting = WaitingFor { reason: reason.to_owned(), detail: None, on: Vec::new(), until: None };
            assert_eq!(shown_status(status, Some(&waiting)), expected);
        }
    }
}
