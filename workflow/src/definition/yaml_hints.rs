//! Hints for YAML syntax errors, derived from the line of the error and the line before it. Only common
//! mistakes are covered, because a wrong hint would mislead the author.

use super::tree::Position;

/// Characters with a special meaning at the start of a value.
const MARKS: [char; 6] = ['*', '&', '!', '%', '@', '`'];
/// The indicators that start a YAML block scalar.
const BLOCKS: [&str; 6] = ["|", ">", "|-", ">-", "|+", ">+"];

/// Returns a hint for a syntax error at this position.
pub(super) fn hint(text: &str, position: Position) -> Option<String> {
    let lines: Vec<(usize, &str)> = (1..).zip(text.lines()).collect();
    let filled = |(_, line): &&(usize, &str)| !line.trim().is_empty();
    if lines.iter().find(filled)?.1.starts_with("```") {
        return Some("take out the lines with ``` around the workflow".to_owned());
    }
    let at = usize::try_from(position.line).ok()?;
    let (_, line) = *lines.get(at.checked_sub(1)?)?;
    let before = lines[..at - 1].iter().rev().find(filled).copied();
    for (number, line) in before.into_iter().chain([(at, line)]) {
        let (key, value) = field(line);
        if value.starts_with('\u{a0}') {
            return Some(format!("line {number} has a no-break space after `{key}:`: type that space again"));
        }
        if !value.is_empty() && !value.starts_with([' ', '/']) && is_word(key) && !value.contains(": ") {
            return Some(format!("line {number} needs a space after the colon: `{key}: {value}`"));
        }
    }
    // If a line is indented with a tab, the parser may report the error at the end of the previous line.
    // Check both the reported line and the next one.
    if lines[at - 1..].iter().take(2).any(|(_, line)| line.trim_start_matches(' ').starts_with('\t')) {
        return Some("indent lines with spaces".to_owned());
    }
    let until = line.char_indices().nth(position.column as usize).map_or(line, |(end, _)| &line[..end]);
    about_value(until, line).or_else(|| {
        let (number, before) = before?;
        about_indent(line, number, before)
    })
}

/// Returns a hint about the last value that starts before the error's position.
fn about_value(until: &str, line: &str) -> Option<String> {
    let start = until.rfind(": ")? + 2;
    let value = line[start..].trim_start();
    let seen = until[start..].trim_start();
    if let Some(mark) = value.chars().next().filter(|first| MARKS.contains(first)) {
        return Some(format!("a text that begins with `{mark}` needs quotes"));
    }
    if value.starts_with("${{") {
        return Some("an expression between braces needs quotes: { name: \"${{ ... }}\" }".to_owned());
    }
    if (value.starts_with('[') && seen.contains(']')) || (value.starts_with(['"', '\'']) && seen.len() > 2) {
        return Some("put quotes around the whole text, or write it below a `|`".to_owned());
    }
    // A colon inside a value suggests missing quotes, except within braces or brackets, where colons are
    // normal.
    let is_flow = |text: &str| text.starts_with(['{', '[']);
    let has_colon = value.contains(": ") || item(line).matches(": ").count() > 1;
    (has_colon && !is_flow(item(line)) && !is_flow(value))
        .then(|| "a text with a colon and a space in it needs quotes, or stands below a `|`".to_owned())
}

fn about_indent(line: &str, number: usize, before: &str) -> Option<String> {
    let (key, value) = field(before);
    if BLOCKS.contains(&value.trim()) && indent(line) <= indent(before) {
        return Some(format!("the text of `{key}` must be indented deeper than line {number}"));
    }
    (indent(line) > indent(before) && !value.trim().is_empty())
        .then(|| format!("this line is indented deeper than line {number}, which has a value already"))
}

/// Strips the indentation and any `-` list marker from a line.
fn item(line: &str) -> &str {
    line.trim_start().trim_start_matches("- ").trim_start()
}

/// Splits a line such as `- name: value` into name and value.
fn field(line: &str) -> (&str, &str) {
    item(line).split_once(':').unwrap_or((item(line), ""))
}

/// The column at which the fields of a line start. In a list item, the fields start after the `- `.
fn indent(line: &str) -> usize {
    let fields = line.trim_start_matches([' ', '-']);
    line.len() - fields.len()
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
}

#[cfg(test)]
mod tests {
    use crate::definition::Compiler;

    fn check(step: &str, expected: &str) {
        let text = format!("name: W\nsteps:\n- id: a\n{step}\n");
        let errors = Compiler::new(&Default::default()).text(&text).expect_err(step);
        assert_eq!(
            errors.0[0].hint.as_deref().unwrap_or_default(),
            expected,
            "{}of\n{text}",
            errors.render("file")
        );
    }

    #[test]
    fn common_yaml_errors_have_hints() {
        check(
            "  run: echo foo: bar",
            "a text with a colon and a space in it needs quotes, or stands below a `|`",
        );
        check("  run: \"echo\" foo", "put quotes around the whole text, or write it below a `|`");
        check("  run: [ -f x ] && echo y", "put quotes around the whole text, or write it below a `|`");
        check("  run: @foo", "a text that begins with `@` needs quotes");
        check("  run: `ls`", "a text that begins with ``` needs quotes");
        check("  if: !failure() || inputs.x", "a text that begins with `!` needs quotes");
        check("  cron: */5 * * * *", "a text that begins with `*` needs quotes");
        check("  x: [{ cron: */5 * * * * }]", "a text that begins with `*` needs quotes");
        check(
            "  env: { A: ${{ inputs.x }} }",
            "an expression between braces needs quotes: { name: \"${{ ... }}\" }",
        );
        check("  run: |\n  echo x", "the text of `run` must be indented deeper than line 4");
        check("    run: x", "this line is indented deeper than line 3, which has a value already");
        check("  name:x\n  run: x", "line 4 needs a space after the colon: `name: x`");
        check("  name:\u{a0}x\n  run: x", "line 4 has a no-break space after `name:`: type that space again");
        check("\trun: x", "indent lines with spaces");
        let fenced = Compiler::new(&Default::default()).text("```yaml\nname: W\n```").expect_err("a fence");
        assert_eq!(fenced.0[0].hint.as_deref(), Some("take out the lines with ``` around the workflow"));
    }
}
