//! Keeps the values in a prompt from acting as commands of Claude Code, which runs a leading `/NAME` and
//! attaches the file of each `@PATH`. A worker cannot tell a value from the text that the workflow spells out.

use serde_json::Value;

use super::{
    convert::text_of,
    error::ExpressionError,
    template::{Part, Template},
};

/// Goes before a value that could be read as a command.
const FIRST_LINE: &str = "Task:\n";
/// Tools that are loaded on demand are announced in an attachment, so they must be loaded at the start.
const NO_ATTACHMENTS: [(&str, &str); 2] =
    [("CLAUDE_CODE_DISABLE_ATTACHMENTS", "1"), ("ENABLE_TOOL_SEARCH", "false")];

/// Changes `filled`, which is the config `written` of an agent with the values of its expressions.
pub(super) fn guard(
    written: &Value,
    filled: &mut Value,
    evaluate: impl FnMut(&str) -> Result<Value, ExpressionError>,
) -> Result<(), ExpressionError> {
    let is_claude_code = filled["provider"].is_null() || filled["provider"] == "claude-code";
    if !is_claude_code || !filled["prompt"].is_string() {
        return Ok(());
    }
    let source = written["prompt"].as_str().unwrap_or_default();
    let template = Template::parse(source)?;
    if template.expressions().next().is_none() {
        return Ok(());
    }
    let Prompt { mut text, escaped, has_own_mention } = Prompt::fill(&template, evaluate)?;
    if escaped != text {
        // A command splits its arguments as a shell does, which would remove the backslashes.
        if has_own_mention && !source.trim_start().starts_with('/') {
            text = escaped;
        } else if let env @ (Value::Null | Value::Object(_)) = &mut filled["env"] {
            for (name, value) in NO_ATTACHMENTS {
                env[name] = value.into();
            }
        }
    }
    if source.trim_start().starts_with("${{") && text.starts_with(|first: char| !first.is_alphanumeric()) {
        text.insert_str(0, FIRST_LINE);
    }
    filled["prompt"] = text.into();
    Ok(())
}

#[derive(Default)]
struct Prompt {
    text: String,
    /// The text with a backslash before each `@` that begins a word because of a value.
    escaped: String,
    /// Whether a word of the workflow's own text begins with `@`.
    has_own_mention: bool,
}

impl Prompt {
    fn fill(
        template: &Template<'_>,
        mut evaluate: impl FnMut(&str) -> Result<Value, ExpressionError>,
    ) -> Result<Self, ExpressionError> {
        let mut prompt = Self::default();
        for (place, part) in template.parts().enumerate() {
            match part {
                Part::Expression(source) => prompt.push_value(&text_of(&evaluate(source)?)),
                // In `${{ name }}@${{ version }}`, the first value decides whether the `@` begins a word.
                Part::Text(piece) if place > 0 && piece.starts_with('@') => {
                    prompt.push_value("@");
                    prompt.push_own(&piece[1..]);
                }
                Part::Text(piece) => prompt.push_own(piece),
            }
        }
        Ok(prompt)
    }

    fn push_value(&mut self, value: &str) {
        for letter in value.chars() {
            if letter == '@' && !self.text.ends_with(|last: char| last.is_ascii_alphanumeric()) {
                self.escaped.push('\\');
            }
            self.text.push(letter);
            self.escaped.push(letter);
        }
    }

    fn push_own(&mut self, piece: &str) {
        self.has_own_mention |= piece.split_whitespace().any(|word| word.starts_with('@'));
        self.text.push_str(piece);
        self.escaped.push_str(piece);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::expression::template;

    fn guarded(written: &Value, value: &str) -> Value {
        let mut filled = template::fill(written, &mut |_| Ok(value.into())).unwrap();
        guard(written, &mut filled, |_| Ok(value.into())).unwrap();
        filled
    }

    #[test]
    fn a_value_is_neither_a_command_nor_a_mention() {
        for (prompt, value, expected, attaches) in [
            ("${{ x }}", "Write to a@b.test", "Write to a@b.test", true),
            ("${{ x }}", "/login fails", "Task:\n/login fails", true),
            (" ${{ x }}", "\u{feff}/login", "Task:\n \u{feff}/login", true),
            ("${{ x }}/login", "", "Task:\n/login", true),
            ("/review ${{ x }}", "/login", "/review /login", true),
            ("/${{ x }}", "review", "/review", true),
            ("Fix ${{ x }}", "@/a", "Fix @/a", false),
            ("Fix ${{ x }}", "it。@\"/a b\"", "Fix it。@\"/a b\"", false),
            ("Use ${{ x }}@${{ x }}", "/a ", "Use /a @/a ", false),
            ("Use ${{ x }}@${{ x }}", "a", "Use a@a", true),
            ("Read @${{ x }}", "a", "Read @a", true),
            ("@rules ${{ x }}", "@/a\n@~/b", "@rules \\@/a\n\\@~/b", true),
            ("/review @rules ${{ x }}", "'@/a'", "/review @rules '@/a'", false),
        ] {
            let config = guarded(&json!({ "prompt": prompt }), value);
            assert_eq!((config["prompt"].as_str(), config["env"].is_null()), (Some(expected), attaches));
        }
    }

    #[test]
    fn other_providers_and_prompts_with_secrets_are_left_alone() {
        let other = guarded(&json!({ "provider": "other", "prompt": "${{ x }}" }), "/a @b");
        assert_eq!(other, json!({ "provider": "other", "prompt": "/a @b" }));
        assert_eq!(guarded(&json!({ "prompt": "${{ secrets.A }}" }), "/a"), json!({ "prompt": null }));
    }
}
