//! Command errors, their exit codes, and how they are printed on stderr.

use std::{process::ExitCode, time::Duration};

use orc_client::{
    Error, WorkerError,
    wire::{Problem, ProblemError, paths},
    writes::{Outcome, Repeat},
};

use crate::{
    node::NodeError,
    output::{
        Format,
        hints::translated,
        note,
        style::{Color, bold, paint},
    },
};

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A request to the cluster failed.
    #[error(transparent)]
    Call(#[from] Error),
    /// The node that `--local` names cannot be reached.
    #[error(transparent)]
    LocalNodeDown(Error),
    /// Invalid command line.
    #[error("{0}")]
    Usage(String),
    /// Invalid configuration.
    #[error("{}", .0.join("\n"))]
    Config(Vec<String>),
    #[error("{0}")]
    NotFound(String),
    /// The authority of a cluster is not the expected one.
    #[error("{0}")]
    Untrusted(String),
    /// The current status does not allow this action.
    #[error("{0}")]
    Conflict(String),
    /// A file that the command would create exists already.
    #[error("{0}")]
    FileExists(String),
    /// A workflow file is invalid. The errors have been printed already.
    #[error("the workflow is not valid")]
    Definition,
    /// A watched run or task did not complete. The result has been printed already.
    #[error("not completed")]
    NotCompleted,
    /// `orc doctor` or `orc repo check` found a problem, which has been printed already.
    #[error("a check failed")]
    ChecksFailed,
    /// `--timeout` expired.
    #[error("no result within {0:?}")]
    Timeout(Duration),
    /// The user pressed Ctrl-C. The command has already reported any work that continues in the cluster.
    #[error("interrupted")]
    Interrupted,
    #[error("{0}")]
    NotReady(String),
    /// A worker stopped unexpectedly.
    #[error(transparent)]
    Worker(#[from] WorkerError),
    /// A node or a bridge stopped with an error, or a backup cannot be used.
    #[error(transparent)]
    Node(NodeError),
    /// An error with additional advice.
    #[error("{0}")]
    Advised(Box<Failure>, String),
    /// The command has failed, but its change may have been made. The advice replaces the usual hint.
    #[error("{0}")]
    AfterWrite(Box<Failure>, String),
    /// A node error that has already been logged.
    #[error("{0}")]
    Logged(Box<Failure>),
    /// The reader of stdout closed the pipe.
    #[error("stdout is closed")]
    StdoutClosed,
    #[error("{0}")]
    Unexpected(String),
}

pub(super) const START_LOCAL_NODE: &str =
    "start the node; for a service, `systemctl status orc` shows why it has stopped";

/// The exit codes of all commands. The codes of `orc server` are defined in the `node` package.
pub(super) const EXIT_CODES: [(&str, &str); 17] = [
    ("0", "success"),
    ("1", "an unexpected error, or `orc healthcheck`, `orc doctor` or `orc repo check` found a problem"),
    ("2", "the command line or the configuration is invalid"),
    ("3", "the run or task that the command waited for did not complete"),
    ("4", "not allowed"),
    ("5", "not found"),
    ("6", "a conflict: another version, or the status does not allow this"),
    ("7", "no node can be reached, or the cluster has no leader"),
    ("8", "a workflow or its inputs are invalid"),
    ("124", "--timeout was exceeded"),
    ("130", "Ctrl-C; runs and tasks continue"),
    ("64, 78", "`orc server`: its settings do not fit its data, or are refused by the cluster"),
    ("69", "`orc server`: an address is in use, or no member can be reached to join"),
    ("71", "`orc server`: a part of the node does not start"),
    ("74", "`orc server`, a backup or a restore: the data is damaged or foreign, or the disk is full"),
    ("75", "`orc server`: another process uses the data"),
    ("77", "`orc server`: the cluster does not admit it, it was removed, or it is a copy of a running node"),
];

impl Failure {
    /// Adds advice to the error.
    pub(super) fn advise(self, advice: String) -> Failure {
        Failure::Advised(Box::new(self), advice)
    }

    /// Warns against a plain repetition if the command's latest write has, or may have, taken effect.
    pub(super) fn after_write(self, outcome: Outcome) -> Failure {
        let is_cut_off = match &self {
            Failure::Call(error) | Failure::LocalNodeDown(error) => {
                matches!(error, Error::Unreachable { .. } | Error::DeadlineExceeded { last: Some(_), .. })
            }
            _ => false,
        };
        let advice = match outcome {
            Outcome::Unknown(repeat) => {
                let how = match repeat {
                    Repeat::WithKey(key) => format!("to repeat it safely, use --idempotency-key {key}"),
                    Repeat::Unchanged => "it is safe to repeat it".to_owned(),
                    _ => "check that first, because repeating it would take effect again".to_owned(),
                };
                format!("the command may have taken effect: {how}")
            }
            Outcome::Done if is_cut_off => {
                "the cluster accepted the change before this error: check it before you repeat the command"
                    .to_owned()
            }
            _ => return self,
        };
        Failure::AfterWrite(Box::new(self), advice)
    }

    /// Replaces the usual advice for an unreachable node, `orc dev`, which is wrong on a node's machine.
    pub(super) fn on_local_node(self) -> Failure {
        match self {
            Failure::Call(error @ Error::Unreachable { .. })
                if error.problem().is_none() && !orc_client::tls::is_untrusted(&error) =>
            {
                Failure::LocalNodeDown(error)
            }
            other => other,
        }
    }

    /// Logs the error instead of printing it, because plain text on stderr would corrupt a JSON log.
    pub fn log(self) -> Failure {
        match &self {
            Failure::Config(errors) => errors.iter().for_each(|error| tracing::error!("{error}")),
            other => tracing::error!("{}", with_sources(other)),
        }
        Failure::Logged(Box::new(self))
    }

    /// Creates the error for a value that cannot be converted to JSON.
    pub(super) fn serialization(error: serde_json::Error) -> Failure {
        Failure::Unexpected(format!("an answer has no JSON form: {error}"))
    }

    /// Creates the error for a file that cannot be read or written.
    pub(super) fn file(path: &std::path::Path, error: &std::io::Error) -> Failure {
        Failure::Usage(format!("{}: {error}", path.display()))
    }

    /// Treats a closed stdout as success, so that the exit code still reflects the result of the command.
    pub(super) fn ignoring_closed_stdout(printed: Result<(), Failure>) -> Result<(), Failure> {
        match printed {
            Err(Failure::StdoutClosed) => Ok(()),
            printed => printed,
        }
    }

    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            Failure::Call(error) | Failure::LocalNodeDown(error) => code_of(error),
            Failure::Usage(_) | Failure::Config(_) => 2,
            Failure::Untrusted(_) => 4,
            Failure::Worker(WorkerError::Refused(problem)) if matches!(problem.status, 401 | 403) => 4,
            Failure::NotFound(_) => 5,
            Failure::Conflict(_) | Failure::FileExists(_) => 6,
            Failure::Definition => 8,
            Failure::NotCompleted => 3,
            Failure::Timeout(_) => 124,
            Failure::Interrupted => 130,
            Failure::Node(error) => error.exit_code,
            Failure::Advised(failure, _) | Failure::AfterWrite(failure, _) | Failure::Logged(failure) => {
                return failure.exit_code();
            }
            Failure::StdoutClosed => 0,
            Failure::ChecksFailed | Failure::NotReady(_) | Failure::Worker(_) | Failure::Unexpected(_) => 1,
        })
    }

    /// Prints the error on stderr. With `-o json`, a node's error response is printed unchanged.
    pub fn print(&self, format: Format) {
        match self {
            Failure::Definition
            | Failure::NotCompleted
            | Failure::ChecksFailed
            | Failure::Interrupted
            | Failure::Logged(_)
            | Failure::StdoutClosed => {}
            Failure::Call(error) => print_call_error(error, format),
            Failure::LocalNodeDown(error) => {
                headline(error.code(), &with_sources(error));
                hint(START_LOCAL_NODE);
            }
            Failure::Advised(failure, advice) => {
                failure.print(format);
                if !matches!(format, Format::Json | Format::Jsonl) {
                    hint(advice);
                }
            }
            Failure::AfterWrite(failure, advice) => print_after_write(failure, advice, format),
            Failure::Config(errors) => errors.iter().for_each(|error| headline("CONFIG", error)),
            Failure::Usage(message) => headline("USAGE", message),
            Failure::Untrusted(message) => headline("UNTRUSTED", message),
            Failure::NotFound(message) => headline("NOT_FOUND", message),
            Failure::Conflict(message) => headline("INVALID_TRANSITION", message),
            Failure::FileExists(message) => headline("FILE_EXISTS", message),
            Failure::Timeout(_) => headline("TIMEOUT", &self.to_string()),
            Failure::NotReady(message) => headline("NOT_READY", message),
            Failure::Worker(error) => {
                headline("WORKER", &with_sources(self));
                if let WorkerError::Refused(problem) = error {
                    problem.hint.iter().for_each(|text| hint(text));
                }
            }
            Failure::Node(error) => headline(error.subject, &with_sources(self)),
            Failure::Unexpected(message) => headline("UNEXPECTED", message),
        }
    }
}

pub(super) fn is_forbidden(error: &Error) -> bool {
    error.problem().is_some_and(|problem| problem.status == 403)
}

fn code_of(error: &Error) -> u8 {
    match error {
        Error::Unreachable { .. } => 7,
        Error::Usage(_) => 2,
        Error::NotCompleted { .. } => 3,
        Error::DeadlineExceeded { .. } => error.problem().map_or(124, code_of_problem),
        Error::Problem(problem) => code_of_problem(problem),
        _ => 1,
    }
}

fn code_of_problem(problem: &Problem) -> u8 {
    match (problem.status, problem.code.as_str()) {
        (_, "VALIDATION_FAILED") if is_about_a_definition(problem) => 8,
        (401 | 403, _) => 4,
        (404, _) => 5,
        (409 | 412, _) | (_, "IDEMPOTENCY_KEY_REUSED") => 6,
        (502 | 503 | 507, _) => 7,
        (504, _) => 124,
        (400..=499, _) => 2,
        _ => 1,
    }
}

/// Fields of a request that are not part of the workflow or its inputs.
const REQUEST_FIELDS: [&str; 6] =
    ["/reason", "/comment", "/dedupe", "/concurrencyKey", "/startedBy", "/labels"];

/// Whether the problem concerns a workflow definition or its inputs. Other validation errors, such as an
/// invalid setting or event type, have a different exit code.
fn is_about_a_definition(problem: &Problem) -> bool {
    let is_about_request =
        problem.errors.iter().any(|error| REQUEST_FIELDS.contains(&error.pointer.as_str()));
    !is_about_request && [paths::WORKFLOWS, paths::RUNS].iter().any(|path| problem.instance.starts_with(path))
}

fn print_after_write(failure: &Failure, advice: &str, format: Format) {
    match failure {
        Failure::Call(error) => match error.problem() {
            Some(problem) => {
                // A node's advice to try again assumes a caller that keeps its key.
                let own = problem.hint.as_ref().filter(|hint| !hint.contains("idempotency key"));
                let hint = own.map_or_else(|| advice.to_owned(), |own| format!("{own}; {advice}"));
                return print_problem(&Problem { hint: Some(hint), ..problem.clone() }, format);
            }
            None => headline(error.code(), &with_sources(error)),
        },
        other => other.print(format),
    }
    hint(advice);
}

fn print_call_error(error: &Error, format: Format) {
    let Some(problem) = error.problem() else {
        headline(error.code(), &with_sources(error));
        if orc_client::tls::is_untrusted(error) {
            hint(
                "the certificate must name this host, and come from an authority of the system or of ORC_CA",
            );
            hint("`orc login ADDRESS` shows and saves the cluster's own authority");
        } else if matches!(error, Error::Unreachable { .. }) {
            hint("is a node running there? `orc dev` starts one; --addr or ORC_ADDR say where nodes are");
        }
        return;
    };
    print_problem(problem, format);
}

fn print_problem(problem: &Problem, format: Format) {
    if matches!(format, Format::Json | Format::Jsonl) {
        // Serializing a problem cannot fail.
        note(&serde_json::to_string(problem).unwrap_or_default());
        return;
    }
    problem_lines(problem).iter().for_each(|line| note(line));
    if !problem.request_id.is_empty() {
        note(&format!("  (request id {})", problem.request_id));
    }
}

/// Formats a node's error response. Duplicate messages are left out, and API routes in the hint are replaced
/// by commands.
fn problem_lines(problem: &Problem) -> Vec<String> {
    let detail = if problem.detail.is_empty() { &problem.title } else { &problem.detail };
    let detail =
        &if problem.status == 403 { detail.replace("?workflow=", "--workflow ") } else { detail.clone() };
    let location = |error: &ProblemError| match (error.line, error.column) {
        (Some(line), Some(column)) => format!("{line}:{column}"),
        _ => error.pointer.clone(),
    };
    let mut lines = match problem.errors.as_slice() {
        [only] if only.detail == *detail && location(only).is_empty() => {
            vec![headline_text(&problem.code, detail)]
        }
        [only] if only.detail == *detail => {
            vec![headline_text(&problem.code, &format!("{detail} ({})", location(only)))]
        }
        many => {
            let first = headline_text(&problem.code, detail);
            let rest = many.iter().map(|error| format!("  {} {}", location(error), error.detail));
            [first].into_iter().chain(rest).collect()
        }
    };
    lines.extend(problem.hint.as_deref().map(|advice| hint_text(&translated(advice))));
    lines
}

/// Prints `error[CODE]: message`.
pub(super) fn headline(code: &str, message: &str) {
    note(&headline_text(code, message));
}

fn headline_text(code: &str, message: &str) -> String {
    format!("{} {message}", bold(&paint(Color::Red, &format!("error[{code}]:"))))
}

/// Prints `hint: message`.
pub(super) fn hint(text: &str) {
    note(&hint_text(text));
}

fn hint_text(text: &str) -> String {
    format!("{} {text}", paint(Color::Blue, "hint:"))
}

/// Joins the messages of an error and its causes.
fn with_sources(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        let shown = inner.to_string();
        if !text.contains(&shown) {
            text.push_str(": ");
            text.push_str(&shown);
        }
        source = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed_lines(errors: &[(&str, &str)]) -> Vec<String> {
        let error = |(pointer, detail): &(&str, &str)| ProblemError {
            pointer: (*pointer).to_owned(),
            line: None,
            column: None,
            detail: (*detail).to_owned(),
        };
        let mut problem = Problem::new("VALIDATION_FAILED", "a reason has at most 4096 bytes");
        problem.errors = errors.iter().map(error).collect();
        problem.hint = Some("GET /api/v1/runs lists runs".to_owned());
        problem_lines(&problem).iter().map(|line| anstream::adapter::strip_str(line).to_string()).collect()
    }

    #[test]
    fn repeated_error_messages_are_printed_once() {
        let (first, hint) =
            ("error[VALIDATION_FAILED]: a reason has at most 4096 bytes", "hint: `orc runs list` lists runs");
        let same = "a reason has at most 4096 bytes";
        assert_eq!(printed_lines(&[("/reason", same)]), [&format!("{first} (/reason)"), hint]);
        assert_eq!(printed_lines(&[("", same)]), [first, hint]);
        assert_eq!(
            printed_lines(&[("/a", "is no text"), ("/b", "is missing")]),
            [first, "  /a is no text", "  /b is missing", hint]
        );
    }
}
