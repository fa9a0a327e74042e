//! Parses a JUnit file. Only the `testcase` elements count, because tools disagree on the totals of a suite.

use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

const DEPTH_MAX: usize = 100;
/// The summaries of pytest and of Go's reporters that name no cause.
const VAGUE_SUMMARIES: [&str; 4] = ["collection failure", "Failed", "Build error", "Runtime error"];

#[derive(Debug, thiserror::Error)]
pub(super) enum Malformed {
    #[error("it is not valid XML: {0}")]
    Xml(#[from] quick_xml::Error),
    #[error("it is not a JUnit file, which has `<testsuites>` or `<testsuite>` at its top")]
    OtherFormat,
    #[error("it ends inside an element")]
    Incomplete,
    #[error("it has more than {DEPTH_MAX} levels of elements")]
    TooDeep,
}

#[derive(Debug)]
pub(super) struct Case {
    pub(super) name: String,
    pub(super) is_skipped: bool,
    pub(super) failure: Option<Failure>,
}

#[derive(Debug)]
pub(super) struct Failure {
    /// Whether the element is `error` and not `failure`.
    is_error: bool,
    summary: String,
    text: String,
}

impl Failure {
    /// The text of pytest begins with source code, so the summary is better unless it lacks the cause.
    pub(super) fn message(&self) -> &str {
        let (summary, text) = (self.summary.trim(), self.text.trim());
        let is_vague = VAGUE_SUMMARIES.contains(&summary) && !text.is_empty();
        if text.starts_with(summary) || is_vague { text } else { summary }
    }
}

#[derive(Default)]
struct Parser {
    depth: usize,
    has_suite: bool,
    case: Option<Case>,
    is_in_failure: bool,
    last_failed: Option<String>,
}

/// Calls `visit` for each test. After an error, the visited tests may be only a part of the file's tests.
pub(super) fn parse(xml: &str, mut visit: impl FnMut(Case)) -> Result<(), Malformed> {
    let (mut reader, mut parser) = (Reader::from_str(xml), Parser::default());
    reader.config_mut().expand_empty_elements = true;
    loop {
        match reader.read_event()? {
            Event::Start(element) => parser.open(&element)?,
            Event::End(element) => {
                parser.close(element.local_name().as_ref()).into_iter().for_each(&mut visit)
            }
            Event::Text(text) => parser.add_text(&text),
            Event::CData(text) => parser.add_text(&text),
            // Entities that the file defines are never expanded.
            Event::GeneralRef(name) => match resolve_predefined_entity(&name) {
                Some(text) => parser.add_text(text),
                None => parser.add_text(&String::from_iter(name.resolve_char_ref().ok().flatten())),
            },
            Event::Eof if !parser.has_suite => return Err(Malformed::OtherFormat),
            Event::Eof if parser.depth > 0 => return Err(Malformed::Incomplete),
            Event::Eof => return Ok(()),
            _ => {}
        }
    }
}

impl Parser {
    fn open(&mut self, element: &BytesStart<'_>) -> Result<(), Malformed> {
        self.depth += 1;
        match (element.local_name().as_ref(), &mut self.case) {
            _ if self.depth > DEPTH_MAX => return Err(Malformed::TooDeep),
            ("testsuites" | "testsuite", _) => self.has_suite = true,
            _ if !self.has_suite => return Err(Malformed::OtherFormat),
            ("testcase", case) => {
                let is_skipped =
                    matches!(attribute(element, "status")?.as_str(), "disabled" | "notrun" | "skipped");
                *case = Some(Case { name: name_of(element)?, is_skipped, failure: None });
            }
            ("skipped", Some(case)) => case.is_skipped = true,
            (kind @ ("failure" | "error"), Some(case)) if case.failure.is_none() => {
                let summary = attribute(element, "message")?;
                case.failure = Some(Failure { is_error: kind == "error", summary, text: String::new() });
                self.is_in_failure = true;
            }
            _ => {}
        }
        Ok(())
    }

    fn close(&mut self, element: &str) -> Option<Case> {
        (self.depth, self.is_in_failure) = (self.depth.saturating_sub(1), false);
        let case = self.case.take_if(|_| element == "testcase")?;
        // pytest lists a failed test a second time if its teardown fails too.
        let is_repeated = self.last_failed.as_ref() == Some(&case.name)
            && case
                .failure
                .as_ref()
                .is_some_and(|failure| failure.is_error && failure.summary.contains("teardown"));
        self.last_failed = case.failure.is_some().then(|| case.name.clone());
        (!is_repeated).then_some(case)
    }

    fn add_text(&mut self, text: &str) {
        if self.is_in_failure
            && let Some(Case { failure: Some(failure), .. }) = &mut self.case
        {
            failure.text.push_str(text);
        }
    }
}

/// Jest writes the whole name as the class too, and Mocha writes the end of the name there.
fn name_of(case: &BytesStart<'_>) -> quick_xml::Result<String> {
    let (class, name) = (attribute(case, "classname")?, attribute(case, "name")?);
    let (class, name) = (class.trim(), name.trim());
    let adds_nothing = class.is_empty() || name == class || name.ends_with(&format!(" {class}"));
    Ok(if adds_nothing { name.to_owned() } else { format!("{class}::{name}") })
}

fn attribute(element: &BytesStart<'_>, name: &str) -> quick_xml::Result<String> {
    let Some(found) = element.try_get_attribute(name)? else { return Ok(String::new()) };
    Ok(found.normalized_value(XmlVersion::Implicit1_0)?.into_owned())
}
