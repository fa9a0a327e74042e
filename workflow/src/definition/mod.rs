//! The workflow compiler. It turns YAML or JSON into an [`orc_domain::Definition`], or reports all errors in
//! the document.

mod action_hints;
mod action_warnings;
mod agent;
mod agent_warnings;
mod artifacts;
mod block;
mod budget;
mod bundle;
mod cache;
pub mod cache_images;
mod cache_scope;
mod call;
mod calls;
mod container;
mod dash_habits;
mod document;
pub mod drawing;
pub mod duration;
mod env;
mod environment;
mod error;
mod facts;
mod field_hints;
mod fields;
mod file_cache;
mod foreach;
mod form;
mod graph;
mod growth;
mod handlers;
mod inherit;
mod inputs;
mod limits;
mod lost_commands;
mod lost_failures;
mod matrix;
mod name_warnings;
mod names;
mod normalize;
mod order_warnings;
pub mod outline;
mod outputs;
mod permissions;
mod placeholders;
mod publish_warnings;
mod read;
pub mod readers;
pub mod repository;
mod sandbox;
mod script;
mod script_habits;
mod script_slips;
mod script_variables;
mod script_warnings;
mod selection;
mod service_warnings;
mod services;
mod setup;
mod shell_text;
mod size;
mod step;
mod storable;
mod strict;
pub mod suggest;
mod template;
#[cfg(test)]
mod tests;
mod title;
mod tools;
mod tree;
pub mod triggers;
mod uses;
mod vars;
mod wait;
mod workspace;
mod yaml;
mod yaml_hints;

use std::{
    borrow::Cow,
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::expression;
use orc_domain::{ClusterConfig, Definition, Labels, Rules};

pub use budget::{BUDGET_FIELD, BadAmount, Budgets};
use bundle::Bundler;
pub use cache::Definitions;
pub use call::custom_event_type;
pub use calls::{is_function, is_handler};
use error::Report;
pub use error::{DefinitionError, DefinitionErrors, code};
pub use inputs::InputSchema;
pub use orc_domain::TITLE_LABEL;
use read::Reader;
pub use selection::{BadSelection, Selection};
pub use setup::SETUP as SETUP_FIELD;
pub use size::{STORED_MAX, stored_bytes};
pub use storable::Storable;
use tree::{Node, Position};
use triggers::Triggers;
pub use uses::template_inputs;

use crate::text::{self, NotText};

/// The maximum size of a workflow document, in bytes.
pub const DOCUMENT_MAX: usize = 256 * 1024;
/// The JSON Schema of workflow files, for editors.
pub const SCHEMA: &str = include_str!("workflow.schema.json");
/// The maximum nesting of values in a document.
pub const DEPTH_MAX: usize = 64;

/// Parses an expression. Returns the data paths that the expression uses, or an error message.
pub type CheckExpression<'c> = &'c dyn Fn(&str) -> Result<Vec<Vec<String>>, String>;

/// Checks a CEL expression and returns the paths of the data that it uses.
pub fn check_expression(text: &str) -> Result<Vec<Vec<String>>, String> {
    expression::names(text).map_err(|error| error.to_string())
}

/// A valid document.
#[derive(Debug, Clone)]
pub struct Compiled {
    pub definition: Arc<Definition>,
    /// The workflow's id in lists and URLs: the `id` field, or an id derived from the name.
    pub workflow: String,
    /// Whether the document has an explicit `id`. An id derived from the name may collide with the id of
    /// another workflow.
    pub has_id: bool,
    pub mode: Mode,
    /// The fixed labels for the workflow's runs.
    pub labels: Labels,
    /// The title and the labels with expressions, which can use a run's inputs and trigger.
    pub label_templates: Labels,
    pub inputs: InputSchema,
    /// Warnings about things that are valid but probably unintended. Each begins with a JSON pointer.
    pub warnings: Vec<String>,
    /// The same warnings with their files, lines and columns.
    pub located_warnings: Vec<DefinitionError>,
    pub triggers: Triggers,
    /// Names of the secrets that the workflow uses.
    pub secrets: Vec<String>,
    /// Whether the workflow runs for a commit. See [`repository`].
    pub is_of_repository: bool,
}

/// The outcome of compiling a file, with the warnings that an invalid file has too.
#[derive(Debug, Clone)]
pub struct Checked {
    pub result: Result<Compiled, DefinitionErrors>,
    pub warnings: Vec<DefinitionError>,
}

/// How the order of steps is determined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Steps run one after another, in the order in which they appear in the file.
    Sequence,
    /// Steps are ordered only by their `needs`.
    Graph,
}

impl Mode {
    /// The value of `mode` in the workflow file.
    pub fn name(self) -> &'static str {
        match self {
            Mode::Sequence => "sequence",
            Mode::Graph => "graph",
        }
    }
}

#[derive(Clone, Copy)]
pub struct Compiler<'c> {
    /// The defaults to use when a document omits a value.
    pub config: &'c ClusterConfig,
    pub check_expression: CheckExpression<'c>,
    /// The rules of the cluster that will store the definition.
    pub rules: Rules,
}

impl<'c> Compiler<'c> {
    /// Creates a compiler for the newest rules, with the standard expression checker.
    pub fn new(config: &'c ClusterConfig) -> Self {
        Compiler { config, check_expression: &check_expression, rules: Rules::LATEST }
    }

    pub fn under(self, rules: Rules) -> Self {
        Compiler { rules, ..self }
    }

    /// Compiles a file or request body in any Unicode encoding.
    pub fn bytes(&self, bytes: &[u8]) -> Result<Compiled, DefinitionErrors> {
        let mut report = Report::default();
        self.text(&decode(bytes, &mut report).ok_or_else(|| DefinitionErrors::of(report))?)
    }

    /// Compiles the content of the file at `path`, together with the files that it uses. This reads from the
    /// disk, so a node must never call it for a submitted document.
    pub fn file(&self, path: &Path, bytes: &[u8]) -> Result<Compiled, DefinitionErrors> {
        self.bundle(Bundler::new(path), bytes, |_| {}).result
    }

    fn bundle(&self, mut bundler: Bundler<'_>, bytes: &[u8], prepare: fn(&mut Node)) -> Checked {
        let mut reader = self.reader();
        let compiled = match bundled(&mut bundler, bytes, &mut reader.report) {
            Some(mut root) => {
                prepare(&mut root);
                normalize::normalize(&mut root);
                document::compile(&mut reader, &root)
            }
            None => Err(reader.report.finish().err().unwrap_or_default()),
        };
        match compiled {
            Ok(mut compiled) => {
                compiled.located_warnings = bundler.locate(compiled.located_warnings);
                let warnings = compiled.located_warnings.clone();
                Checked { result: Ok(compiled), warnings }
            }
            Err(errors) => Checked {
                result: Err(DefinitionErrors(bundler.locate(errors.0))),
                warnings: bundler.locate(reader.report.take_warnings()),
            },
        }
    }

    /// Compiles YAML or JSON text. Errors include line and column.
    pub fn text(&self, text: &str) -> Result<Compiled, DefinitionErrors> {
        self.read(text, false)
    }

    /// Compiles a stored document that may have been accepted by an earlier release. Newer checks report
    /// warnings instead of errors.
    pub fn stored(&self, text: &str) -> Result<Compiled, DefinitionErrors> {
        self.read(text, true)
    }

    fn read(&self, text: &str, is_stored: bool) -> Result<Compiled, DefinitionErrors> {
        let mut reader = self.reader();
        reader.report.is_stored = is_stored;
        if let Some(mut root) = parse(text, DEPTH_MAX, &mut reader.report) {
            normalize::normalize(&mut root);
            return document::compile(&mut reader, &root);
        }
        Err(reader.report.finish().err().unwrap_or_default())
    }

    fn reader(&self) -> Reader<'_> {
        Reader {
            report: Report::default(),
            config: self.config,
            rules: self.rules,
            check: self.check_expression,
            inputs: InputSchema::default(),
            uses: Vec::new(),
            output_uses: Vec::new(),
            round_uses: Vec::new(),
            null_paths: Vec::new(),
            earlier_scripts: script_slips::Earlier::default(),
            assigned: script_variables::Assigned::default(),
            bound: Vec::new(),
            env: Vec::new(),
            secrets: Vec::new(),
            for_task: false,
            within: None,
            revisions: BTreeSet::new(),
            uses_pipeline_forms: false,
            has_budget: false,
            prefers_bash: false,
            has_flexible_budget: false,
            vars: Vec::new(),
            matrix: None,
            is_in_loop: false,
            marks: 0,
            expansion: uses::Expansion::default(),
            growth: growth::Growth::default(),
            is_strict: false,
            forces_sandbox: false,
        }
    }
}

/// Parses YAML with the inputs of a run. A number or boolean keeps its spelling if `is_text` accepts the name
/// of its input.
pub fn inputs_of_yaml(
    text: &str,
    is_text: impl Fn(&str) -> bool,
) -> Result<serde_json::Value, DefinitionErrors> {
    let mut report = Report::default();
    let root = parse(text, DEPTH_MAX, &mut report);
    report.finish()?;
    let root = root.ok_or_else(DefinitionErrors::default)?;
    let mut inputs = root.to_json();
    for entry in root.entries().unwrap_or_default().iter().filter(|entry| is_text(&entry.key)) {
        if let (tree::Value::Number(_) | tree::Value::Bool(_), Some(written)) =
            (&entry.value.value, &entry.value.written)
        {
            inputs[&entry.key] = written.to_string().into();
        }
    }
    Ok(inputs)
}

/// Returns the files that the file at `path` uses, directly or through other files.
pub fn used_files(path: &Path, bytes: &[u8]) -> Vec<PathBuf> {
    let mut bundler = Bundler::new(path);
    bundled(&mut bundler, bytes, &mut Report::default());
    bundler.paths().collect()
}

fn bundled(bundler: &mut Bundler<'_>, bytes: &[u8], report: &mut Report) -> Option<Node> {
    let mut root = parse(&decode(bytes, report)?, DEPTH_MAX, report)?;
    bundler.bundle(report, &mut root).then_some(root)
}

fn decode<'b>(bytes: &'b [u8], report: &mut Report) -> Option<Cow<'b, str>> {
    let refuse = |NotText { line, column, detail }| {
        report.at_position(Some(Position { line, column }), code::SYNTAX, detail);
    };
    text::decode(bytes).map_err(refuse).ok()
}

fn parse(text: &str, depth_max: usize, report: &mut Report) -> Option<Node> {
    if text.len() > DOCUMENT_MAX {
        let message = format!("the document has {} bytes, more than the {DOCUMENT_MAX} allowed", text.len());
        report.at_position(None, code::LIMIT, message);
        return None;
    }
    yaml::parse(text, depth_max, report)
}
