//! Finds `${{ expression }}` in strings. `$${{` stands for a literal `${{`.

use crate::expression::template::{length_of, outside_literals};

/// Returns the trimmed expressions in a string. An unclosed or empty expression yields an error.
pub(super) fn expressions(text: &str) -> impl Iterator<Item = Result<&str, String>> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let (mut before, mut after) = rest?.split_once("${{")?;
        while before.ends_with('$') {
            (before, after) = after.split_once("${{")?;
        }
        match length_of(after) {
            Some(end) => {
                rest = Some(&after[end + 2..]);
                let expression = after[..end].trim();
                Some(if expression.is_empty() {
                    Err("`${{ }}` holds no expression".to_owned())
                } else {
                    Ok(expression)
                })
            }
            None => {
                rest = None;
                Some(Err("`${{` has no matching `}}`".to_owned()))
            }
        }
    })
}

/// Prefixes each expression with `^`, which makes a template evaluate it with the names of its caller. Secrets
/// are the same everywhere and stay as they are.
pub(super) fn in_caller(text: &str) -> String {
    let (mut marked, mut from) = (String::new(), 0);
    for expression in expressions(text).flatten().filter(|expression| !expression.starts_with("secrets.")) {
        let start = expression.as_ptr().addr() - text.as_ptr().addr();
        marked.extend([&text[from..start], "^"]);
        from = start;
    }
    marked + &text[from..]
}

/// The parts of a string around the insides of its expressions.
pub(super) fn outside_expressions(text: &str) -> Vec<&str> {
    let (mut parts, mut from) = (Vec::new(), 0);
    for expression in expressions(text).flatten() {
        let start = expression.as_ptr().addr() - text.as_ptr().addr();
        parts.push(&text[from..start]);
        from = start + expression.len();
    }
    parts.push(&text[from..]);
    parts
}

/// Whether a string contains template syntax.
pub(super) fn has_any(text: &str) -> bool {
    text.contains("${{")
}

/// If a string consists of a single `${{ … }}`, returns the expression inside.
pub(super) fn unwrap_whole(text: &str) -> Option<&str> {
    let inside = text.strip_prefix("${{")?;
    let end = length_of(inside)?;
    (end + 2 == inside.len()).then(|| inside[..end].trim())
}

/// Splits an expression at its top-level `&&` operators. If the outermost operator is not `&&`, returns the
/// whole expression.
pub(super) fn conjuncts(expression: &str) -> Vec<&str> {
    let (mut parts, mut from, mut depth) = (Vec::new(), 0, 0usize);
    for (at, letter) in outside_literals(expression) {
        match letter {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            '?' | '|' if depth == 0 => return vec![expression],
            '&' if depth == 0 && at >= from && expression[at..].starts_with("&&") => {
                parts.push(expression[from..at].trim());
                from = at + 2;
            }
            _ => {}
        }
    }
    parts.push(expression[from..].trim());
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: &[Result<&str, ()>]) {
        let found: Vec<_> = expressions(text).map(|found| found.map_err(|_| ())).collect();
        assert_eq!(found, expected, "of {text}");
    }

    #[test]
    fn expressions_are_found() {
        check("no expression", &[]);
        check("${{ inputs.epochs }}", &[Ok("inputs.epochs")]);
        check("a ${{ x }} b ${{y}}", &[Ok("x"), Ok("y")]);
        check("${{ {'a': {'b': 1}} }}", &[Ok("{'a': {'b': 1}}")]);
        check("${{ '}}' + \"}}\\\"\" }}", &[Ok("'}}' + \"}}\\\"\"")]);
        check("${{ x", &[Err(())]);
        check("${{ }}", &[Err(())]);
        check("$${ {x}}", &[]);
        check("$${{ kept }} ${{ x }}", &[Ok("x")]);
    }

    #[test]
    fn an_expression_is_split_at_top_level_and_operators() {
        let check = |text: &str, expected: &[&str]| assert_eq!(conjuncts(text), expected, "of {text}");
        check("a", &["a"]);
        check("always() && n != 2&&x", &["always()", "n != 2", "x"]);
        check("a == '&&' && (b && c)", &["a == '&&'", "(b && c)"]);
        check("[a && b].all(x, x && y) && c", &["[a && b].all(x, x && y)", "c"]);
        check("a && b || c", &["a && b || c"]);
        check("a && b ? c : d", &["a && b ? c : d"]);
    }

    #[test]
    fn a_whole_expression_is_unwrapped() {
        assert_eq!(unwrap_whole("${{ a > 1 }}"), Some("a > 1"));
        assert_eq!(unwrap_whole("${{ a }} and ${{ b }}"), None);
        assert_eq!(unwrap_whole("a > 1"), None);
    }
}
