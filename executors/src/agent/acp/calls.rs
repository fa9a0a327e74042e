//! The tool calls of an ACP agent: their form in a transcript, and the part that `allowedTools` covers.

use std::path::{Component, Path};

use orc_client::TaskError;
use orc_client::wire::codes;
use orc_internal::transcript::Event;
use serde_json::{Value, json};

use super::progress::append_bounded;
use crate::agent::tools;

const FIELDS: [&str; 8] =
    ["toolCallId", "kind", "title", "status", "content", "locations", "rawInput", "rawOutput"];
const FILE_KINDS: [&str; 5] = ["read", "search", "edit", "delete", "move"];
const OTHER_KINDS: [&str; 4] = ["execute", "fetch", "think", "other"];

#[derive(Default)]
pub(super) struct Call {
    fields: Value,
    /// Codex sends the output of a command only in pieces.
    printed: String,
    is_announced: bool,
}

impl Call {
    /// An update has only the fields that have changed.
    pub(super) fn apply(&mut self, update: &Value) {
        for name in FIELDS.into_iter().filter(|name| !update[*name].is_null()) {
            self.fields[name] = update[name].clone();
        }
        append_bounded(&mut self.printed, text(&update["_meta"]["terminal_output_delta"]["data"]));
    }

    pub(super) fn id(&self) -> &str {
        text(&self.fields["toolCallId"])
    }

    pub(super) fn kind(&self) -> &str {
        self.fields["kind"].as_str().unwrap_or("other")
    }

    pub(super) fn title(&self) -> &str {
        text(&self.fields["title"])
    }

    pub(super) fn is_pending(&self) -> bool {
        matches!(text(&self.fields["status"]), "" | "pending")
    }

    /// The agent's whole description of the call. It leaves out the id, which differs if the call is repeated.
    pub(super) fn input(&self) -> Value {
        let mut input = json!({});
        input[if self.kind() == "execute" { "command" } else { "title" }] = self.title().into();
        let paths = Vec::from_iter(self.list("locations").map(|location| text(&location["path"])));
        let details = if self.result().is_none() { self.content() } else { String::new() };
        let parts = [
            ("arguments", self.fields["rawInput"].clone()),
            ("path", paths.join("\n").into()),
            ("details", details.into()),
        ];
        for (name, value) in
            parts.into_iter().filter(|(_, value)| !value.is_null() && value.as_str() != Some(""))
        {
            input[name] = value;
        }
        input
    }

    /// Returns the event for the start of the call, but only once.
    pub(super) fn announce(&mut self) -> Option<Event> {
        let is_new = !std::mem::replace(&mut self.is_announced, true);
        is_new.then(|| Event::ToolCall {
            id: self.id().to_owned(),
            name: self.kind().to_owned(),
            input: self.input(),
        })
    }

    /// The event for the end of the call, if it has ended.
    pub(super) fn result(&self) -> Option<Event> {
        let status @ ("completed" | "failed") = text(&self.fields["status"]) else { return None };
        let content = [self.content(), self.printed.clone()].into_iter().find(|content| !content.is_empty());
        let text = content.unwrap_or_else(|| crate::text(self.fields["rawOutput"].clone()));
        Some(Event::ToolResult { id: self.id().to_owned(), text, is_error: status == "failed" })
    }

    fn content(&self) -> String {
        let parts = self.list("content").filter_map(|part| match text(&part["type"]) {
            "diff" => Some(difference(text(&part["path"]), text(&part["oldText"]), text(&part["newText"]))),
            _ => part["content"]["text"].as_str().map(str::to_owned),
        });
        Vec::from_iter(parts).join("\n")
    }

    fn list(&self, name: &'static str) -> impl Iterator<Item = &Value> {
        self.fields[name].as_array().into_iter().flatten()
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Agents send both versions of a whole file. This leaves out the equal lines at their beginning and end.
fn difference(path: &str, old: &str, new: &str) -> String {
    let [old, new] = [old, new].map(|text| Vec::from_iter(text.split_inclusive('\n')));
    let start = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    let end =
        old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(|(old, new)| old == new).count();
    let mut shown = format!("{path}:{}", start + 1);
    for (sign, lines) in [("\n-", old), ("\n+", new)] {
        shown.extend(
            lines[start..lines.len() - end].iter().flat_map(|line| [sign, line.trim_end_matches('\n')]),
        );
    }
    shown
}

/// The kinds of calls that need no person. The protocol does not name tools.
pub(super) struct AllowedKinds(Vec<String>);

impl AllowedKinds {
    pub(super) fn of(allowed_tools: &str) -> Result<Self, TaskError> {
        let kinds = tools::rules(allowed_tools).map(|rule| match rule {
            "Bash" => Ok("execute"),
            "Read" => Ok("read"),
            "Grep" | "Glob" => Ok("search"),
            "Edit" | "Write" => Ok("edit"),
            "WebFetch" => Ok("fetch"),
            _ if FILE_KINDS.contains(&rule) || OTHER_KINDS.contains(&rule) => Ok(rule),
            _ => {
                let known = [FILE_KINDS.join(", "), OTHER_KINDS.join(", ")].join(", ");
                let message =
                    format!("`allowedTools` has `{rule}`, but an ACP agent has only these kinds: {known}");
                Err(TaskError::permanent(codes::INVALID_PAYLOAD, message))
            }
        });
        kinds.map(|kind| kind.map(str::to_owned)).collect::<Result<_, _>>().map(Self)
    }

    /// A call on files is covered only if it names them, and all are inside `folder`. A sandbox needs no such limit.
    pub(super) fn covers(&self, call: &Call, folder: &Path, is_sandboxed: bool) -> bool {
        let parts = call.list("locations").chain(call.list("content"));
        let paths = Vec::from_iter(parts.filter_map(|part| Some(folder.join(part["path"].as_str()?))));
        let is_inside = !paths.is_empty()
            && paths.iter().all(|path| {
                path.starts_with(folder) && path.components().all(|part| part != Component::ParentDir)
            });
        self.0.iter().any(|kind| kind == call.kind())
            && (is_sandboxed || is_inside || !FILE_KINDS.contains(&call.kind()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowed_file_tool_stays_inside_the_folder() {
        let allowed = AllowedKinds::of("Bash,edit").unwrap();
        for (kind, path, expected) in [
            ("execute", None, true),
            ("edit", Some("/a/b"), true),
            ("edit", Some("/ab"), false),
            ("edit", Some("/a/../b"), false),
            ("edit", None, false),
            ("delete", Some("/a/b"), false),
        ] {
            let mut call = Call::default();
            call.apply(&json!({ "kind": kind }));
            call.apply(&json!({ "locations": [{ "path": path }] }));
            assert_eq!(allowed.covers(&call, Path::new("/a"), false), expected, "{kind} {path:?}");
            assert_eq!(allowed.covers(&call, Path::new("/a"), true), kind != "delete", "{kind} {path:?}");
        }
        assert!(AllowedKinds::of("Bash(git *)").is_err());
    }

    #[test]
    fn the_result_of_a_command_of_codex_has_its_output() {
        let mut call = Call::default();
        for (status, data) in [("in_progress", "one "), ("completed", "two")] {
            call.apply(&json!({ "status": status, "_meta": { "terminal_output_delta": { "data": data } } }));
        }
        assert!(matches!(call.result(), Some(Event::ToolResult { text, .. }) if text == "one two"));
    }

    #[test]
    fn an_edit_shows_only_its_lines() {
        assert_eq!(difference("f", "a\nb\nc\n", "a\nB\nc\n"), "f:2\n-b\n+B");
        assert_eq!(difference("f", "a\n", "a\na\n"), "f:2\n+a");
    }
}
