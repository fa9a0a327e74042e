//! Parses YAML 1.2, including JSON and merge keys, into a tree. This module also reports duplicate fields and
//! limits how much data YAML aliases can expand to.

use std::{
    collections::{HashMap, HashSet},
    rc::Rc,
};

use orc_internal::json_text::{RESERVED_KEY, has_reserved_key, reserved_key_message};
use serde::de::IgnoredAny;
use serde_json::Number;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, ScanError, Span, Tag};

use super::{
    error::{Report, code},
    tree::{Entry, Layout, Node, Position, Value},
    yaml_hints::hint,
};

/// The maximum number of values in a document. Aliased values count once for each use.
const NODES_MAX: usize = 100_000;
/// The maximum number of values that anchors keep. A value counts once for each anchor around it.
const ANCHORED_MAX: usize = 4 * NODES_MAX;
/// A string copied by a YAML alias counts as extra values towards [`NODES_MAX`]. This is the number of bytes
/// per extra value.
const TEXT_BYTES_PER_NODE: usize = 64;
/// The maximum combined size of all JSON pointers in a document, in bytes.
const POINTERS_MAX: usize = 32 << 20;

/// Parses a document and adds any errors to `report`. Some errors, such as duplicate fields, do not stop the
/// parser, so a returned document may still be invalid.
pub(super) fn parse(text: &str, depth_max: usize, report: &mut Report) -> Option<Node> {
    let mut built = build(text, depth_max);
    // Try again if the YAML parser rejected valid JSON. The usual cause is a tab between values.
    if is_syntax(&built.0) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        built = build(&without_tabs(text), depth_max);
        if is_syntax(&built.0) {
            built = (build_from_json(text, depth_max), Report::default());
        }
    }
    let (root, found) = built;
    report.extend(found);
    match root {
        Ok(root) => with_pointers(root, report),
        Err((position, kind, message)) => {
            report.at_position(position, kind, message);
            if let Some(hint) =
                position.filter(|_| kind == code::SYNTAX).and_then(|position| hint(text, position))
            {
                report.hint(hint);
            }
            None
        }
    }
}

type Built = (Result<Node, ParseError>, Report);

fn build(text: &str, depth_max: usize) -> Built {
    let mut report = Report::default();
    let mut builder = Builder {
        source: text,
        report: &mut report,
        stack: Vec::new(),
        root: None,
        document_at: None,
        anchors: HashMap::new(),
        nodes: 0,
        anchored: 0,
        depth_max,
    };
    for next in Parser::new_from_str(text) {
        let done = match next {
            Ok((event, span)) => builder.event(event, span),
            Err(error) => Err(of_scan(&error)),
        };
        if let Err(stop) = done {
            return (Err(stop), report);
        }
    }
    let empty = || (Some(Position { line: 1, column: 1 }), code::SYNTAX, "the document is empty".to_owned());
    let root = builder.root.take().ok_or_else(empty);
    (root, report)
}

fn is_syntax(built: &Result<Node, ParseError>) -> bool {
    matches!(built, Err((_, code::SYNTAX, _)))
}

/// Replaces tabs with spaces. JSON strings cannot contain literal tabs, so only the layout changes.
fn without_tabs(json: &str) -> String {
    json.replace('\t', " ")
}

/// Builds a tree without positions from valid JSON.
fn build_from_json(text: &str, depth_max: usize) -> Result<Node, ParseError> {
    if has_reserved_key(text) {
        return Err((None, code::BAD_VALUE, reserved_key_message()));
    }
    let root = serde_json::from_str(text).ok().map(|json| Node::of_json(&json));
    root.filter(|root| root.depth() <= depth_max).ok_or_else(|| (None, code::LIMIT, too_deep(depth_max)))
}

/// Sets the JSON pointers of all values, provided that the pointers fit within [`POINTERS_MAX`].
fn with_pointers(mut root: Node, report: &mut Report) -> Option<Node> {
    if root.pointer_bytes(0) > POINTERS_MAX {
        let message = "the names of its fields are too long for so many values below them";
        report.at_position(None, code::LIMIT, message);
        return None;
    }
    root.set_pointers(String::new());
    Some(root)
}

type ParseError = (Option<Position>, &'static str, String);

fn of_scan(error: &ScanError) -> ParseError {
    let position = Position { line: narrow(error.marker().line()), column: narrow(error.marker().col() + 1) };
    (Some(position), code::SYNTAX, format!("this is not valid YAML: {}", error.info()))
}

fn too_deep(depth_max: usize) -> String {
    format!("values nest more than {depth_max} deep")
}

fn narrow(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// A list or map that is not complete yet.
struct OpenCollection {
    node: Node,
    anchor: usize,
    key: Option<Key>,
    keys: HashSet<String>,
    /// The fields that the merge key `<<` adds. `None` until the parser sees that key.
    merged: Option<Vec<Entry>>,
}

/// The key of a field whose value has not been read yet.
enum Key {
    Named(String, Option<Position>),
    /// `<<`, which adds the fields of another map.
    Merge,
}

impl OpenCollection {
    fn new(node: Node, anchor: usize) -> OpenCollection {
        OpenCollection { node, anchor, key: None, keys: HashSet::new(), merged: None }
    }

    /// Adds the merged fields to the map. The map's own fields take precedence. If several merged maps have
    /// the same field, the first map wins.
    fn close(mut self) -> Node {
        if let Value::Map(entries) = &mut self.node.value {
            let merged = self.merged.into_iter().flatten();
            entries.extend(merged.filter(|entry| self.keys.insert(entry.key.clone())));
        }
        self.node
    }
}

struct Builder<'r> {
    source: &'r str,
    report: &'r mut Report,
    stack: Vec<OpenCollection>,
    root: Option<Node>,
    /// Where the current document begins.
    document_at: Option<Position>,
    anchors: HashMap<usize, (Node, usize)>,
    nodes: usize,
    anchored: usize,
    depth_max: usize,
}

impl Builder<'_> {
    fn event(&mut self, event: Event<'_>, span: Span) -> Result<(), ParseError> {
        let position =
            Some(Position { line: narrow(span.start.line()), column: narrow(span.start.col() + 1) });
        match event {
            Event::DocumentStart { .. } => {
                self.document_at = position;
                Ok(())
            }
            // A `---` at the end of a file begins an empty document.
            Event::Scalar { value: text, style: ScalarStyle::Plain { .. }, .. }
                if self.root.is_some() && matches!(&*text, "" | "~") =>
            {
                Ok(())
            }
            Event::Scalar { .. }
            | Event::SequenceStart { .. }
            | Event::MappingStart { .. }
            | Event::Alias { .. }
                if self.root.is_some() =>
            {
                Err((
                    self.document_at,
                    code::SYNTAX,
                    "one file holds one workflow: a second document begins here".to_owned(),
                ))
            }
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                let is_plain = matches!(style, ScalarStyle::Plain { .. });
                if is_plain && text == "<<" && self.begins_merge(position) {
                    return Ok(());
                }
                let mut node = self.scalar(&text, is_plain, tag.as_deref(), position)?;
                if !matches!(style, ScalarStyle::Literal { .. }) {
                    node.layout = layout(self.source, &span, is_plain).map(Rc::new);
                }
                self.remember_and_add(node, anchor)
            }
            Event::SequenceStart { anchor_id: anchor, .. } => {
                self.open(Value::List(Vec::new()), position, anchor)
            }
            Event::MappingStart { anchor_id: anchor, .. } => {
                self.open(Value::Map(Vec::new()), position, anchor)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => match self.stack.pop() {
                Some(open) => {
                    let anchor = open.anchor;
                    self.remember_and_add(open.close(), anchor)
                }
                None => Ok(()),
            },
            Event::Alias { anchor_id: anchor, .. } => self.alias(anchor, position),
            // The parser's event enum is non-exhaustive. The remaining events do not affect the tree.
            _ => Ok(()),
        }
    }

    fn open(&mut self, value: Value, position: Option<Position>, anchor: usize) -> Result<(), ParseError> {
        if self.stack.len() >= self.depth_max {
            return Err((position, code::LIMIT, too_deep(self.depth_max)));
        }
        self.stack.push(OpenCollection::new(Node::new(value, position), anchor));
        Ok(())
    }

    /// Creates a scalar. Only YAML's core tags affect how the scalar is interpreted.
    fn scalar(
        &mut self,
        text: &str,
        is_plain: bool,
        tag: Option<&Tag>,
        position: Option<Position>,
    ) -> Result<Node, ParseError> {
        if let Some(tag) = tag.filter(|tag| is_plain && is_expression(tag, text)) {
            // In `! success()`, YAML reads the lone `!` as a tag. Show the whole expression in the message.
            let tag = if tag.original() == "!" { format!("! {text}") } else { tag.original() };
            let message = format!("YAML takes `{tag}` for a tag: put the value in quotes, such as \"{tag}\"");
            return Err((position, code::SYNTAX, message));
        }
        if !is_plain || tag.is_some_and(|tag| tag.is_yaml_core_schema_tag("str")) {
            return Ok(Node::new(Value::Text(text.to_owned()), position));
        }
        let value = plain(text).map_err(|message| (position, code::BAD_VALUE, message))?;
        Ok(Node { written: Some(text.into()), ..Node::new(value, position) })
    }

    /// Whether `<<` is a merge key at this position. If so, the next value supplies the fields to merge.
    fn begins_merge(&mut self, position: Option<Position>) -> bool {
        let Some(open) = self.stack.last_mut().filter(|open| open.node.entries().is_some()) else {
            return false;
        };
        if open.key.is_some() {
            return false;
        }
        open.key = Some(Key::Merge);
        let is_second = open.merged.is_some();
        open.merged.get_or_insert_default();
        if is_second {
            self.report.at_position(position, code::DUPLICATE_FIELD, "field `<<` is there twice");
            self.report.hint("one takes a list: `<<: [*first, *second]`");
        }
        true
    }

    fn remember_and_add(&mut self, node: Node, anchor: usize) -> Result<(), ParseError> {
        if anchor > 0 {
            let size = count(&node);
            self.anchored += size;
            if self.anchored > ANCHORED_MAX {
                let message =
                    format!("anchors hold more than {ANCHORED_MAX} values: remove the unused anchors");
                return Err((node.at, code::LIMIT, message));
            }
            self.anchors.insert(anchor, (node.clone(), size));
        }
        self.nodes += 1;
        self.add(node)
    }

    fn alias(&mut self, anchor: usize, position: Option<Position>) -> Result<(), ParseError> {
        let Some((node, size)) = self.anchors.get(&anchor) else {
            return Err((
                position,
                code::SYNTAX,
                "an alias cannot be inside the value that it refers to".to_owned(),
            ));
        };
        self.nodes += size;
        if self.nodes > NODES_MAX {
            return Err((
                position,
                code::LIMIT,
                format!("aliases make more than {NODES_MAX} values of this document"),
            ));
        }
        let node = node.clone();
        if self.stack.len() + node.depth() > self.depth_max {
            return Err((position, code::LIMIT, too_deep(self.depth_max)));
        }
        self.add(node)
    }

    fn add(&mut self, node: Node) -> Result<(), ParseError> {
        let Some(open) = self.stack.last_mut() else {
            self.root = Some(node);
            return Ok(());
        };
        match (&mut open.node.value, open.key.take()) {
            (Value::List(items), _) => items.push(node),
            (Value::Map(_), Some(Key::Merge)) => {
                let merged = open.merged.get_or_insert_default();
                let position = node.at;
                if !take_fields(node, merged) {
                    let message = "`<<` takes the fields of a map, or of a list of maps";
                    self.report.at_position(position, code::WRONG_TYPE, message);
                    self.report
                        .hint("name a map with an anchor: `x-common: &common { ... }`, then `<<: *common`");
                }
            }
            (Value::Map(entries), Some(Key::Named(key, key_at))) => {
                if open.keys.insert(key.clone()) {
                    entries.push(Entry { key, key_at, value: node });
                } else {
                    let message = format!("field `{key}` is there twice");
                    self.report.at_position(key_at, code::DUPLICATE_FIELD, message);
                }
            }
            (Value::Map(_), None) => {
                let key = key_text(&node.value).ok_or_else(|| {
                    (
                        node.at,
                        code::WRONG_TYPE,
                        format!("the name of a field must be a text, this is {}: a value in `{{{{ }}}}` needs quotes", node.kind()),
                    )
                })?;
                if key == RESERVED_KEY {
                    return Err((node.at, code::BAD_VALUE, reserved_key_message()));
                }
                open.key = Some(Key::Named(key, node.at));
            }
            (Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_), _) => {}
        }
        Ok(())
    }
}

fn layout(source: &str, span: &Span, is_plain: bool) -> Option<Layout> {
    let place = span.byte_range()?;
    let folded = source.get(place.clone())?.trim();
    let folded = if folded.contains(['\n', '\r']) { folded } else { "" };
    let after = source.get(place.end..)?.trim_start_matches([' ', '\t']);
    let comment =
        after.strip_prefix('#').filter(|_| is_plain).and_then(|rest| rest.split(['\n', '\r']).next());
    let comment = comment.unwrap_or_default();
    (!folded.is_empty() || !comment.is_empty())
        .then(|| Layout { folded: folded.to_owned(), comment: comment.to_owned() })
}

/// Appends the fields of a map, or of each map in a list. Returns false for any other value.
fn take_fields(node: Node, fields: &mut Vec<Entry>) -> bool {
    match node.value {
        Value::Map(entries) => {
            fields.extend(entries);
            true
        }
        Value::List(items) => {
            let are_maps = items.iter().all(|item| item.entries().is_some());
            are_maps && items.into_iter().all(|item| take_fields(item, fields))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) => false,
    }
}

/// Whether a tag is really an expression without quotes, such as `if: !success()`.
fn is_expression(tag: &Tag, text: &str) -> bool {
    let name = tag.original();
    let is_own = name.starts_with('!') && !name.starts_with("!!") && !name.starts_with("!<");
    is_own && (text.is_empty() || name == "!" || name.contains(['(', '.']))
}

/// Returns how much a node counts towards [`NODES_MAX`].
fn count(node: &Node) -> usize {
    let text = |text: &String| text.len() / TEXT_BYTES_PER_NODE;
    match &node.value {
        Value::List(items) => 1 + items.iter().map(count).sum::<usize>(),
        Value::Map(entries) => {
            1 + entries.iter().map(|entry| text(&entry.key) + count(&entry.value)).sum::<usize>()
        }
        Value::Text(whole) => 1 + text(whole),
        Value::Null | Value::Bool(_) | Value::Number(_) => 1,
    }
}

fn key_text(value: &Value) -> Option<String> {
    match value {
        Value::Text(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(bool) => Some(bool.to_string()),
        Value::Null | Value::List(_) | Value::Map(_) => None,
    }
}

/// Interprets an unquoted value according to the YAML 1.2 core schema, in which `on` and `NO` are strings.
fn plain(text: &str) -> Result<Value, String> {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Ok(Value::Null),
        "true" | "True" | "TRUE" => return Ok(Value::Bool(true)),
        "false" | "False" | "FALSE" => return Ok(Value::Bool(false)),
        _ => {}
    }
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if matches!(unsigned, ".inf" | ".Inf" | ".INF" | ".nan" | ".NaN" | ".NAN") {
        return Err(format!("`{text}` has no place in JSON: write a number, or quote it"));
    }
    Ok(number(text, unsigned).map_or_else(|| Value::Text(text.to_owned()), Value::Number))
}

fn number(text: &str, unsigned: &str) -> Option<Number> {
    for (prefix, radix) in [("0x", 16), ("0o", 8)] {
        if let Some(digits) = text.strip_prefix(prefix) {
            return u64::from_str_radix(digits, radix).ok().map(Number::from);
        }
    }
    if !unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.')
        || !unsigned.bytes().any(|b| b.is_ascii_digit())
    {
        return None;
    }
    let text = text.strip_prefix('+').unwrap_or(text);
    if let Ok(whole) = text.parse::<u64>() {
        return Some(Number::from(whole));
    }
    if let Ok(whole) = text.parse::<i64>() {
        return Some(Number::from(whole));
    }
    text.parse::<f64>().ok().and_then(Number::from_f64)
}
