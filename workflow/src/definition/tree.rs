//! The tree representation of a document. Every value carries its source position and its JSON pointer.
//! [`super::yaml`] builds the tree from text.

use std::rc::Rc;

use serde_json::{Number, Value as Json};

/// A position in a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    /// The line number, starting at 1.
    pub(super) line: u32,
    /// The column in characters, starting at 1.
    pub(super) column: u32,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Node {
    pub(super) value: Value,
    /// `None` if the tree was not parsed from text.
    pub(super) at: Option<Position>,
    /// JSON pointer from the root. It can be long, and each name in an expression keeps it.
    pub(super) pointer: Rc<str>,
    /// The source text of an unquoted value. It preserves spellings such as `3.10`, which would parse as
    /// `3.1`.
    pub(super) written: Option<Box<str>>,
    /// Set for a text that YAML reads differently than it may look.
    pub(super) layout: Option<Rc<Layout>>,
}

/// The parts of a text's source that its value lacks.
#[derive(Debug, PartialEq)]
pub(super) struct Layout {
    /// The source, if it has several lines and YAML may have joined them. Otherwise empty.
    pub(super) folded: String,
    /// The comment that ends an unquoted text, without its `#`.
    pub(super) comment: String,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    Null,
    Bool(bool),
    Number(Number),
    Text(String),
    List(Vec<Node>),
    Map(Vec<Entry>),
}

/// A field of a map. Fields are kept in source order.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Entry {
    pub(super) key: String,
    /// Position of the field's name.
    pub(super) key_at: Option<Position>,
    pub(super) value: Node,
}

impl Entry {
    /// An empty node at the position of the field's name, for error messages.
    pub(super) fn place(&self) -> Node {
        Node { at: self.key_at, ..self.value.place() }
    }
}

impl Node {
    /// Creates a node with an empty JSON pointer. [`Node::set_pointers`] sets the pointer later.
    pub(super) fn new(value: Value, at: Option<Position>) -> Node {
        Node { value, at, pointer: Rc::default(), written: None, layout: None }
    }

    /// Creates a tree from a JSON value, without positions or pointers. The recursion is bounded by the
    /// nesting limit of the JSON parser.
    pub(super) fn of_json(json: &Json) -> Node {
        let value = match json {
            Json::Null => Value::Null,
            Json::Bool(bool) => Value::Bool(*bool),
            Json::Number(number) => Value::Number(number.clone()),
            Json::String(text) => Value::Text(text.clone()),
            Json::Array(items) => Value::List(items.iter().map(Node::of_json).collect()),
            Json::Object(map) => Value::Map(
                map.iter()
                    .map(|(key, value)| Entry { key: key.clone(), key_at: None, value: Node::of_json(value) })
                    .collect(),
            ),
        };
        Node::new(value, None)
    }

    /// Sets the pointers of this node and everything below it.
    pub(super) fn set_pointers(&mut self, pointer: String) {
        self.pointer = pointer.into();
        match &mut self.value {
            Value::List(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    item.set_pointers(format!("{}/{index}", self.pointer));
                }
            }
            Value::Map(entries) => {
                for entry in entries {
                    let part = entry.key.replace('~', "~0").replace('/', "~1");
                    entry.value.set_pointers(format!("{}/{part}", self.pointer));
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) => {}
        }
    }

    /// Estimates the total size of the JSON pointers in this subtree. `own` is the length of this node's
    /// pointer. Each pointer repeats the names of all enclosing fields, so long names can make the total very
    /// large.
    pub(super) fn pointer_bytes(&self, own: usize) -> usize {
        let below = match &self.value {
            Value::List(items) => items.iter().map(|item| item.pointer_bytes(own + 2)).sum(),
            Value::Map(entries) => {
                entries.iter().map(|entry| entry.value.pointer_bytes(own + 1 + entry.key.len())).sum()
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) => 0,
        };
        own + below
    }

    /// Returns the fields of a map, or `None` for any other value.
    pub(super) fn entries(&self) -> Option<&[Entry]> {
        if let Value::Map(entries) = &self.value { Some(entries) } else { None }
    }

    /// Returns the fields of a map. Any other value has none.
    pub(super) fn entries_mut(&mut self) -> &mut [Entry] {
        if let Value::Map(entries) = &mut self.value { entries } else { &mut [] }
    }

    /// An empty node at the same position, for error messages.
    pub(super) fn place(&self) -> Node {
        Node { pointer: self.pointer.clone(), ..Node::new(Value::Null, self.at) }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Node> {
        self.entries()?.iter().find(|entry| entry.key == key).map(|entry| &entry.value)
    }

    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Node> {
        let Value::Map(entries) = &mut self.value else { return None };
        entries.iter_mut().find(|entry| entry.key == key).map(|entry| &mut entry.value)
    }

    pub(super) fn text(&self) -> Option<&str> {
        if let Value::Text(text) = &self.value { Some(text) } else { None }
    }

    /// The name of the value's type in error messages.
    pub(super) fn kind(&self) -> &'static str {
        match &self.value {
            Value::Null => "nothing",
            Value::Bool(_) => "a boolean",
            Value::Number(_) => "a number",
            Value::Text(_) => "a text",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
        }
    }

    /// The nesting depth: 1 for a scalar.
    pub(super) fn depth(&self) -> usize {
        match &self.value {
            Value::List(items) => 1 + items.iter().map(Node::depth).max().unwrap_or(0),
            Value::Map(entries) => 1 + entries.iter().map(|entry| entry.value.depth()).max().unwrap_or(0),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) => 1,
        }
    }

    /// Visits every string in the tree, including this node.
    pub(super) fn texts<'n>(&'n self, visit: &mut dyn FnMut(&'n Node, &'n str)) {
        match &self.value {
            Value::Text(text) => visit(self, text),
            Value::List(items) => items.iter().for_each(|item| item.texts(visit)),
            Value::Map(entries) => entries.iter().for_each(|entry| entry.value.texts(visit)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    pub(super) fn to_json(&self) -> Json {
        match &self.value {
            Value::Null => Json::Null,
            Value::Bool(bool) => Json::Bool(*bool),
            Value::Number(number) => Json::Number(number.clone()),
            Value::Text(text) => Json::String(text.clone()),
            Value::List(items) => Json::Array(items.iter().map(Node::to_json).collect()),
            Value::Map(entries) => {
                Json::Object(entries.iter().map(|entry| (entry.key.clone(), entry.value.to_json())).collect())
            }
        }
    }

    /// Compact JSON with sorted fields. Equal documents produce equal bytes.
    pub(super) fn canonical(&self) -> String {
        let mut out = String::new();
        self.write_canonical(&mut out);
        out
    }

    fn write_canonical(&self, out: &mut String) {
        match &self.value {
            Value::Null => out.push_str("null"),
            Value::Bool(bool) => out.push_str(if *bool { "true" } else { "false" }),
            Value::Number(number) => out.push_str(&number.to_string()),
            Value::Text(text) => out.push_str(&quoted(text)),
            Value::List(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    item.write_canonical(out);
                }
                out.push(']');
            }
            Value::Map(entries) => {
                let mut sorted: Vec<&Entry> = entries.iter().collect();
                sorted.sort_by(|a, b| a.key.cmp(&b.key));
                out.push('{');
                for (index, entry) in sorted.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    out.push_str(&quoted(&entry.key));
                    out.push(':');
                    entry.value.write_canonical(out);
                }
                out.push('}');
            }
        }
    }
}

fn quoted(text: &str) -> String {
    Json::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_documents_have_equal_bytes() {
        let node = |text: &str| Node::of_json(&serde_json::from_str(text).expect("valid JSON"));
        let canonical = node(r#"{"b":[1,{"z":null,"a":"\n\""}],"a":1.5}"#).canonical();
        assert_eq!(canonical, r#"{"a":1.5,"b":[1,{"a":"\n\"","z":null}]}"#);
    }

    #[test]
    fn pointers_escape_their_parts() {
        let mut node = Node::of_json(&serde_json::json!({"a/b": [{"~": 1}]}));
        node.set_pointers(String::new());
        let inner = node.get("a/b").expect("the field exists");
        assert_eq!(&*inner.pointer, "/a~1b");
        let mut seen = Vec::new();
        if let Value::List(items) = &inner.value {
            seen.extend(
                items[0].entries().expect("a map").iter().map(|entry| entry.value.pointer.to_string()),
            );
        }
        assert_eq!(seen, ["/a~1b/0/~0"]);
    }
}
