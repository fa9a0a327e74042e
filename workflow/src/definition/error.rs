//! Errors in a workflow document, each with its position. All errors are collected and reported together.

use std::{collections::BTreeSet, fmt};

use super::{
    strict::Release,
    tree::{Entry, Node, Position},
};

/// The maximum number of errors to report in detail. Further errors are only counted.
const ERRORS_MAX: usize = 100;
/// The maximum number of warnings to report in detail.
const WARNINGS_MAX: usize = 100;
/// The most text to collect for errors, and again for warnings. Each of them can repeat a long name.
const TEXT_BYTES_MAX: usize = 4 << 20;

/// Stable, machine-readable error codes.
pub mod code {
    /// The text is neither YAML nor JSON.
    pub const SYNTAX: &str = "syntax";
    pub const UNKNOWN_FIELD: &str = "unknown-field";
    /// A field that this version does not support yet.
    pub const NOT_SUPPORTED: &str = "not-supported";
    pub const MISSING_FIELD: &str = "missing-field";
    pub const DUPLICATE_FIELD: &str = "duplicate-field";
    pub const WRONG_TYPE: &str = "wrong-type";
    /// The type is right, but the value is not allowed.
    pub const BAD_VALUE: &str = "bad-value";
    pub const BAD_DURATION: &str = "bad-duration";
    pub const BAD_EXPRESSION: &str = "bad-expression";
    /// Mutually exclusive fields are used together.
    pub const CONFLICT: &str = "conflict";
    /// Two steps have the same id.
    pub const DUPLICATE_ID: &str = "duplicate-id";
    /// `needs`, `goto` or an expression refers to a step that does not exist or is out of scope.
    pub const UNKNOWN_STEP: &str = "unknown-step";
    /// An expression refers to a step that does not run before the expression is evaluated.
    pub const NOT_BEFORE: &str = "not-before";
    /// An expression uses an undefined name.
    pub const UNKNOWN_NAME: &str = "unknown-name";
    /// Steps, templates or `env` entries that depend on each other.
    pub const CYCLE: &str = "cycle";
    /// A `${{ }}` expression inside a script.
    pub const RUN_INTERPOLATION: &str = "run-interpolation";
    /// The document exceeds a limit.
    pub const LIMIT: &str = "limit";
    /// An input that the workflow does not declare.
    pub const UNKNOWN_INPUT: &str = "unknown-input";
    /// A valid but probably unintended value. It is an error only in a file with `strict`.
    pub const WARNING: &str = "warning";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefinitionError {
    /// The file that has the error, if it is not the main file but one that `uses` names.
    pub file: Option<String>,
    /// JSON pointer to the value.
    pub pointer: String,
    /// The line number, starting at 1. `None` if the document was not parsed from text.
    pub line: Option<u32>,
    /// The column number, starting at 1.
    pub column: Option<u32>,
    /// One of the constants in [`code`].
    pub code: &'static str,
    /// One sentence that describes the error and may suggest a correction.
    pub message: String,
    /// How to fix the error, if the message does not already say so.
    pub hint: Option<String>,
}

impl DefinitionError {
    /// Formats one of [`super::Compiled::located_warnings`]. `file` is the name of the main file.
    pub fn render_as_warning(&self, file: &str) -> String {
        format!("{}{} warning: {}", self.file_prefix(file), self.place(), self.message)
    }

    fn file_prefix(&self, main: &str) -> String {
        let separator = if self.line.is_some() { ":" } else { " " };
        format!("{}{separator}", self.file.as_deref().unwrap_or(main))
    }

    fn place(&self) -> String {
        match self.line.zip(self.column) {
            Some((line, column)) => format!("{line}:{column}"),
            None => self.shown_pointer().to_owned(),
        }
    }

    pub(super) fn shown_pointer(&self) -> &str {
        if self.pointer.is_empty() { "/" } else { &self.pointer }
    }

    fn new(pointer: &str, position: Option<Position>, code: &'static str, message: String) -> Self {
        DefinitionError {
            file: None,
            pointer: pointer.to_owned(),
            line: position.map(|position| position.line),
            column: position.map(|position| position.column),
            code,
            message,
            hint: None,
        }
    }
}

impl fmt::Display for DefinitionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} error: {}", self.place(), self.message)?;
        match self.code {
            code::RUN_INTERPOLATION => write!(f, " [{}]", self.code),
            code::WARNING => f.write_str(" [strict]"),
            _ => Ok(()),
        }
    }
}

/// All errors in a document, in source order.
#[derive(Debug, Clone, Default, PartialEq, Eq, thiserror::Error)]
pub struct DefinitionErrors(pub Vec<DefinitionError>);

impl DefinitionErrors {
    /// Prepends `prefix` to the JSON pointer of every error. Use this when the document is embedded in a
    /// larger one.
    pub fn under(mut self, prefix: &str) -> Self {
        for error in &mut self.0 {
            error.pointer.insert_str(0, prefix);
        }
        self
    }

    /// Formats each error on its own line, prefixed with the file name. The last line gives the number of
    /// errors.
    pub fn render(&self, file: &str) -> String {
        let mut text = String::new();
        for error in &self.0 {
            text.push_str(&format!("{}{error}\n", error.file_prefix(file)));
            if let Some(hint) = &error.hint {
                text.push_str(&format!("  hint: {hint}\n"));
            }
        }
        let plural = if self.0.len() == 1 { "" } else { "s" };
        text.push_str(&format!("{} error{plural}\n", self.0.len()));
        text
    }
}

impl fmt::Display for DefinitionErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_slice() {
            [] => f.write_str("the workflow is not valid"),
            [only] => only.fmt(f),
            [first, rest @ ..] => write!(f, "{first} (and {} more)", rest.len()),
        }
    }
}

/// Collects errors and warnings while a document is read.
#[derive(Debug, Default)]
pub(super) struct Report {
    errors: Vec<DefinitionError>,
    warnings: Vec<DefinitionError>,
    error_bytes: usize,
    warning_bytes: usize,
    /// The number of errors beyond [`TEXT_BYTES_MAX`].
    dropped: usize,
    /// Whether the document comes from storage. If so, it may have been accepted by an earlier release that
    /// had fewer checks.
    pub(super) is_stored: bool,
    /// Whether the document is the file of a repository, in which a risk is an error.
    pub(super) is_of_repository: bool,
    /// The release whose checks the document's `strict` enforces.
    pub(super) strict: Option<Release>,
}

impl Report {
    /// Reports an error from a check that earlier releases did not have. In a stored workflow, the error
    /// becomes a warning, so that the workflow stays usable.
    pub(super) fn at_unless_stored(&mut self, node: &Node, code: &'static str, message: impl Into<String>) {
        if self.is_stored {
            self.advise(node, &message.into());
        } else {
            self.at(node, code, message);
        }
    }

    /// Reports an error in a value.
    pub(super) fn at(&mut self, node: &Node, code: &'static str, message: impl Into<String>) {
        self.push(&node.pointer, node.at, code, message.into());
    }

    /// Reports an error in the name of a field.
    pub(super) fn at_key(&mut self, entry: &Entry, code: &'static str, message: impl Into<String>) {
        self.push(&entry.value.pointer, entry.key_at, code, message.into());
    }

    /// Reports an error by its position in the text, for cases where no [`Node`] is available.
    pub(super) fn at_position(
        &mut self,
        position: Option<Position>,
        code: &'static str,
        message: impl Into<String>,
    ) {
        self.push("", position, code, message.into());
    }

    /// Adds a hint to the last error.
    pub(super) fn hint(&mut self, hint: impl Into<String>) {
        if let Some(last) = self.errors.last_mut().filter(|_| self.dropped == 0) {
            last.hint = Some(hint.into());
        }
    }

    /// Reports a value that is valid but probably unintended, once for each position. In a strict file, this is an
    /// error, so the warning must name a change that removes it.
    ///
    /// The checks that call this are frozen with release 0.3.
    pub(super) fn warn_once(&mut self, node: &Node, warning: &str) {
        self.warn_since(Release::V0_3, node, warning);
    }

    /// Like [`Report::warn_once`], for the checks that release 0.4 has added.
    pub(super) fn warn_since_0_4(&mut self, node: &Node, warning: &str) {
        self.warn_since(Release::V0_4, node, warning);
    }

    fn warn_since(&mut self, release: Release, node: &Node, warning: &str) {
        if self.strict >= Some(release) && !self.is_stored {
            self.at(node, code::WARNING, warning);
        } else {
            self.advise(node, warning);
        }
    }

    /// Reports a warning that leaves even a strict file valid. See decision 094.
    pub(super) fn advise(&mut self, node: &Node, warning: &str) {
        if self.warning_bytes < TEXT_BYTES_MAX {
            self.warning_bytes += node.pointer.len() + warning.len();
            self.warnings.push(DefinitionError::new(
                &node.pointer,
                node.at,
                code::WARNING,
                warning.to_owned(),
            ));
        }
    }

    /// Reports a valid value that can cause a wrong verdict, turn data into code, or escape a confinement.
    /// The warning must name a change to the file that removes it.
    pub(super) fn warn_of_risk(&mut self, node: &Node, warning: &str) {
        if self.is_of_repository && !self.is_stored {
            self.at(node, code::BAD_VALUE, warning);
        } else {
            self.warn_once(node, warning);
        }
    }

    /// Whether the forms that exist for programs, such as bare milliseconds, are probably mistakes here.
    pub(super) fn is_written_by_hand(&self) -> bool {
        self.is_of_repository || self.strict.is_some()
    }

    /// Prepends `prefix` to the JSON pointer of every error.
    pub(super) fn under(self, prefix: &str) -> Report {
        Report { errors: DefinitionErrors(self.errors).under(prefix).0, ..self }
    }

    pub(super) fn extend(&mut self, other: Report) {
        self.errors.extend(other.errors);
        self.warnings.extend(other.warnings);
        self.dropped += other.dropped;
    }

    /// Fails if there are errors. The warnings stay in the report.
    pub(super) fn finish(&mut self) -> Result<(), DefinitionErrors> {
        if self.errors.is_empty() {
            return Ok(());
        }
        sort_without_repeats(&mut self.errors);
        let more = self.errors.len().saturating_sub(ERRORS_MAX) + self.dropped;
        if more > 0 {
            self.errors.truncate(ERRORS_MAX);
            self.error_bytes = 0;
            self.push("", None, code::LIMIT, format!("{more} further mistakes are not shown"));
        }
        Err(DefinitionErrors(std::mem::take(&mut self.errors)))
    }

    pub(super) fn take_warnings(&mut self) -> Vec<DefinitionError> {
        let mut warnings = std::mem::take(&mut self.warnings);
        sort_without_repeats(&mut warnings);
        if warnings.len() > WARNINGS_MAX {
            warnings.truncate(WARNINGS_MAX);
            let message = "further warnings are not shown".to_owned();
            warnings.push(DefinitionError::new("", None, code::LIMIT, message));
        }
        warnings
    }

    fn push(&mut self, pointer: &str, position: Option<Position>, code: &'static str, message: String) {
        if self.error_bytes >= TEXT_BYTES_MAX {
            self.dropped += 1;
            return;
        }
        self.error_bytes += pointer.len() + message.len();
        self.errors.push(DefinitionError::new(pointer, position, code, message));
    }
}

/// A template is read once for each use, but its mistakes are shown only once.
fn sort_without_repeats(found: &mut Vec<DefinitionError>) {
    let mut seen = BTreeSet::new();
    found.retain(|one| seen.insert((one.pointer.clone(), one.to_string())));
    found.sort_by_key(|one| (one.line, one.column));
}
