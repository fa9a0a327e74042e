//! Prints results as one JSON document, JSON lines, YAML, a table, or ids only. Notes go to stderr.

pub(crate) mod explain;
pub(crate) mod hints;
pub(crate) mod style;
mod table;
pub(crate) mod terminal;
pub(crate) mod watch;

use std::{
    collections::HashMap,
    io::{ErrorKind, IsTerminal, Write},
    sync::Arc,
};

use orc_client::wire::Page;
use orc_internal::json_text;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;

use crate::{Failure, Global};
pub(crate) use table::{Column, column, ids_column, optional_column, spare_column, text_column, wide};

/// The output formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Human-readable table
    Table,
    /// Table with more columns
    Wide,
    /// One JSON document, as the server returned it
    Json,
    /// One JSON document per line
    Jsonl,
    /// YAML
    Yaml,
    /// Ids only
    Name,
}

/// Prints results in the requested format.
#[derive(Debug, Clone)]
pub struct Out {
    format: Format,
    quiet: bool,
    headers: bool,
    /// Whether to print full timestamps instead of relative times.
    pub(crate) utc: bool,
    /// The width that tables must fit. `None` if stdout is not a terminal.
    width: Option<usize>,
    sink: Sink,
}

#[derive(Debug, Clone)]
enum Sink {
    Stdout,
    /// Lines are collected in a buffer, so that `--watch` can redraw the terminal.
    Buffer(Arc<Mutex<Vec<String>>>),
    /// Items go to stdout, but only if they have changed since they were last printed.
    Changes(Arc<Mutex<HashMap<String, Value>>>),
}

/// Fields that hold elapsed times. They change constantly, so `--watch` ignores them when it looks for
/// changes.
const ELAPSED_FIELDS: [&str; 4] = ["durationMs", "uptimeMs", "uptime", "oldestAgeMs"];

impl Out {
    /// Creates the output that the flags request.
    pub fn new(global: &Global) -> Out {
        let format =
            if global.quiet && global.output == Format::Table { Format::Name } else { global.output };
        let is_cut = format == Format::Table && std::io::stdout().is_terminal();
        let size = console::Term::stdout().size_checked().filter(|_| is_cut);
        Out {
            format,
            quiet: global.quiet,
            headers: !global.no_headers,
            utc: global.utc,
            width: size.map(|(_, columns)| usize::from(columns)),
            sink: Sink::Stdout,
        }
    }

    /// The default format, for tests.
    #[cfg(test)]
    pub(crate) fn plain() -> Out {
        Out {
            format: Format::Table,
            quiet: false,
            headers: true,
            utc: false,
            width: None,
            sink: Sink::Stdout,
        }
    }

    /// Returns a copy that buffers its lines instead of printing them. See [`Out::take_buffered_lines`].
    pub(crate) fn buffered(&self) -> Out {
        Out { sink: Sink::Buffer(Arc::default()), ..self.clone() }
    }

    /// Returns the buffered lines and clears the buffer.
    pub(crate) fn take_buffered_lines(&self) -> Vec<String> {
        match &self.sink {
            Sink::Buffer(lines) => std::mem::take(&mut *lines.lock()),
            Sink::Stdout | Sink::Changes(_) => Vec::new(),
        }
    }

    /// Returns a copy that prints only the items that have changed.
    pub(crate) fn changes(&self) -> Out {
        Out { sink: Sink::Changes(Arc::default()), ..self.clone() }
    }

    /// Whether only changes are printed.
    pub(crate) fn shows_changes(&self) -> bool {
        matches!(self.sink, Sink::Changes(_))
    }

    /// Whether to print an item. If the output is limited to changes, unchanged items are skipped. Otherwise,
    /// every item is printed.
    fn should_print<T: Serialize>(&self, name: &str, item: &T) -> Result<bool, Failure> {
        let Sink::Changes(seen) = &self.sink else { return Ok(true) };
        let mut value = json_text::to_value(item).map_err(Failure::serialization)?;
        remove_elapsed_fields(&mut value);
        let before = seen.lock().insert(name.to_owned(), value.clone());
        Ok(before != Some(value))
    }

    /// Whether the format is machine-readable.
    pub(crate) fn is_structured(&self) -> bool {
        matches!(self.format, Format::Json | Format::Jsonl | Format::Yaml)
    }

    /// Whether the whole output must be a single document.
    pub(crate) fn wants_one_document(&self) -> bool {
        matches!(self.format, Format::Json | Format::Yaml)
    }

    /// Whether the format is human-readable.
    pub(crate) fn is_human_readable(&self) -> bool {
        matches!(self.format, Format::Table | Format::Wide)
    }

    /// Whether the output consists only of ids or other plain strings.
    pub(crate) fn wants_names(&self) -> bool {
        self.format == Format::Name
    }

    /// Prints a list as one document, one line per item, a table, or ids.
    pub(crate) fn page<T: Serialize>(
        &self,
        page: &Page<T>,
        columns: &[Column<T>],
        name: fn(&T) -> String,
    ) -> Result<(), Failure> {
        if let Sink::Changes(seen) = &self.sink {
            let is_first = seen.lock().is_empty();
            return self.changed_items(&page.items, columns, name, is_first);
        }
        match self.format {
            Format::Json | Format::Yaml => self.document(page),
            Format::Jsonl => page.items.iter().try_for_each(|item| self.json_line(item)),
            Format::Name => page.items.iter().try_for_each(|item| self.line(&name(item))),
            Format::Table | Format::Wide => self.table(&page.items, columns),
        }?;
        // JSON and YAML documents contain the cursor for the next page. For all other formats, print the
        // cursor as a separate note.
        if let Some(cursor) = page.next_cursor.as_ref().filter(|_| !self.wants_one_document()) {
            let total = page.total.map(|total| format!(" of {total}")).unwrap_or_default();
            self.footnote(&format!("{}{total} · next: --cursor {cursor}", page.items.len()));
        }
        Ok(())
    }

    /// Prints one line for each item that changed since the last call.
    fn changed_items<T: Serialize>(
        &self,
        items: &[T],
        columns: &[Column<T>],
        name: fn(&T) -> String,
        is_first: bool,
    ) -> Result<(), Failure> {
        let rows = self.table_lines(items, columns);
        let (title, rows) = rows.split_at(rows.len() - items.len());
        if is_first && matches!(self.format, Format::Table | Format::Wide) {
            title.iter().try_for_each(|title| self.line(title))?;
        }
        for (item, row) in items.iter().zip(rows) {
            if !self.should_print(&name(item), item)? {
                continue;
            }
            match self.format {
                Format::Json | Format::Jsonl | Format::Yaml => self.json_line(item),
                Format::Name => self.line(&name(item)),
                Format::Table | Format::Wide => self.line(row),
            }?;
        }
        Ok(())
    }

    /// Prints a list that has no further pages.
    pub(crate) fn all<T: Serialize>(
        &self,
        items: Vec<T>,
        columns: &[Column<T>],
        name: fn(&T) -> String,
    ) -> Result<(), Failure> {
        let page = Page { items, next_cursor: None, total: None, total_is_exact: None };
        self.page(&page, columns, name)
    }

    pub(crate) fn table<T>(&self, items: &[T], columns: &[Column<T>]) -> Result<(), Failure> {
        self.text(&self.table_text(items, columns))
    }

    /// Formats a table, without a trailing line break.
    pub(crate) fn table_text<T>(&self, items: &[T], columns: &[Column<T>]) -> String {
        self.table_lines(items, columns).join("\n")
    }

    fn table_lines<T>(&self, items: &[T], columns: &[Column<T>]) -> Vec<String> {
        let shown: Vec<&Column<T>> =
            columns.iter().filter(|column| !column.wide || self.format == Format::Wide).collect();
        table::lines(items, &shown, self, self.headers, self.width)
    }

    /// Prints one item. Depending on the format, the output is a document, an id, or human-readable text.
    pub(crate) fn item<T: Serialize>(
        &self,
        item: &T,
        name: &str,
        human_text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        if !self.should_print(name, item)? {
            return Ok(());
        }
        match self.format {
            Format::Json | Format::Jsonl | Format::Yaml => self.document(item),
            Format::Name => self.line(name),
            Format::Table | Format::Wide => self.text(&human_text()),
        }
    }

    /// Prints a value as a document. The human-readable formats use indented JSON.
    pub(crate) fn document<T: Serialize>(&self, value: &T) -> Result<(), Failure> {
        if matches!(self.format, Format::Jsonl) {
            return self.json_line(value);
        }
        // Raw JSON values cannot be serialized to YAML directly.
        self.indented(json_text::to_value(value))
    }

    /// Not generic, so that it is compiled once for all kinds of documents.
    fn indented(&self, plain: serde_json::Result<serde_json::Value>) -> Result<(), Failure> {
        let plain = plain.map_err(Failure::serialization)?;
        if matches!(self.format, Format::Yaml) {
            let text =
                serde_saphyr::to_string(&plain).map_err(|error| Failure::Unexpected(error.to_string()))?;
            return self.text(text.trim_end());
        }
        self.text(&serde_json::to_string_pretty(&plain).map_err(Failure::serialization)?)
    }

    /// Prints one item of a list on a single line: as JSON, as an id, or as human-readable text.
    pub(crate) fn item_line<T: Serialize>(
        &self,
        item: &T,
        name: &str,
        human_text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        match (self.should_print(name, item)?, self.wants_names()) {
            (false, _) => Ok(()),
            (true, true) => self.line(name),
            (true, false) => self.streamed(item, human_text),
        }
    }

    /// Prints one item of a stream on a single line, as JSON or as human-readable text.
    pub(crate) fn streamed<T: Serialize>(
        &self,
        item: &T,
        human_text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        if self.is_structured() { self.json_line(item) } else { self.line(&human_text()) }
    }

    pub(crate) fn json_line<T: Serialize>(&self, value: &T) -> Result<(), Failure> {
        // Stored JSON values keep their original formatting, so they may contain line breaks.
        self.line(&serde_json::to_string(value).map_err(Failure::serialization)?.replace(['\n', '\r'], " "))
    }

    pub(crate) fn line(&self, text: &str) -> Result<(), Failure> {
        self.text(text)
    }

    /// Prints a line, even if it is empty.
    pub(crate) fn whole_line(&self, text: &str) -> Result<(), Failure> {
        if let Sink::Buffer(lines) = &self.sink {
            lines.lock().extend(text.split('\n').map(str::to_owned));
            return Ok(());
        }
        written(terminal::print_line(std::io::stdout().lock(), text))
    }

    /// Collects the lines that `print` prints, and writes them at once.
    pub(crate) fn at_once(&self, print: impl FnOnce(&Out) -> Result<(), Failure>) -> Result<(), Failure> {
        if !matches!(self.sink, Sink::Stdout) {
            return print(self);
        }
        let buffered = self.buffered();
        print(&buffered)?;
        let lines = buffered.take_buffered_lines();
        written(terminal::print_lines(std::io::stdout().lock(), lines.iter().map(String::as_str)))
    }

    /// Prints the text unless it is empty.
    pub(crate) fn text(&self, text: &str) -> Result<(), Failure> {
        if text.is_empty() { Ok(()) } else { self.whole_line(text) }
    }

    /// Prints bytes unchanged, except on a terminal.
    pub fn raw(bytes: &[u8]) -> Result<(), Failure> {
        let mut stdout = std::io::stdout().lock();
        let shown = stdout.is_terminal().then(|| terminal::printable(&String::from_utf8_lossy(bytes)));
        written(stdout.write_all(shown.as_ref().map_or(bytes, String::as_bytes)))
    }

    /// Prints a note on stderr. If the output is buffered, the note is appended to the buffer instead.
    pub(crate) fn footnote(&self, text: &str) {
        match &self.sink {
            Sink::Buffer(lines) => lines.lock().push(text.to_owned()),
            Sink::Stdout | Sink::Changes(_) => note(text),
        }
    }

    /// Prints a note on stderr, unless `--quiet` is set or the format is machine-readable.
    pub(crate) fn hint(&self, text: &str) {
        if !self.quiet && !self.is_structured() {
            note(text);
        }
    }
}

/// Prints a line on stderr.
pub fn note(text: &str) {
    // If stderr is closed, the message is lost.
    terminal::print_line(std::io::stderr().lock(), text).ok();
}

/// A closed pipe (`orc … | head`) is not an error.
fn written(result: std::io::Result<()>) -> Result<(), Failure> {
    match result {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Err(Failure::StdoutClosed),
        Err(error) => Err(Failure::Unexpected(format!("stdout: {error}"))),
    }
}

/// Removes the fields in [`ELAPSED_FIELDS`].
fn remove_elapsed_fields(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|name, _| !ELAPSED_FIELDS.contains(&name.as_str()));
            map.values_mut().for_each(remove_elapsed_fields);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_elapsed_fields),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn elapsed_times_do_not_count_as_changes() {
        let out = Out::plain().changes();
        let prints = |name: &str, value: Value| out.should_print(name, &value).expect("the value serializes");
        assert!(prints("a", json!({"status": "running", "steps": [{"durationMs": 1}]})));
        assert!(!prints("a", json!({"status": "running", "steps": [{"durationMs": 900}]})));
        assert!(prints("b", json!({"status": "running"})) && prints("a", json!({"status": "completed"})));
        assert!(
            Out::plain().should_print("a", &1).expect("the value serializes"),
            "output to a file is not reduced"
        );
    }

    #[test]
    fn buffered_output_equals_printed_output() {
        let out = Out::plain().buffered();
        let page =
            Page { items: vec![1, 2], next_cursor: Some("x".to_owned()), total: None, total_is_exact: None };
        out.page(&page, &[column("N", |n: &i32, _| n.to_string())], ToString::to_string)
            .expect("the page can be printed");
        assert_eq!(out.take_buffered_lines(), ["N", "1", "2", "2 · next: --cursor x"]);
        assert!(out.take_buffered_lines().is_empty());
    }
}
