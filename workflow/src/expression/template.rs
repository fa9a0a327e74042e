//! Fills in strings that contain `${{ expression }}`. If the whole string is one expression, the result keeps
//! the type of the value. Otherwise each value is inserted as text. `$${{` stands for a literal `${{`.

use serde_json::Value;

use super::{convert::text_of, error::ExpressionError, secret};

const OPEN: &str = "${{";
const CLOSE: &str = "}}";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Part<'a> {
    Text(&'a str),
    Expression(&'a str),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Template<'a> {
    parts: Vec<Part<'a>>,
}

impl<'a> Template<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Template<'a>, ExpressionError> {
        let (mut parts, mut from, mut search) = (Vec::new(), 0, 0);
        while let Some(found) = text[search..].find(OPEN) {
            let open = search + found;
            if text[..open].ends_with('$') {
                parts.push(Part::Text(&text[from..open - 1]));
                (from, search) = (open, open + OPEN.len());
                continue;
            }
            let inside = open + OPEN.len();
            let length = length_of(&text[inside..]).ok_or(ExpressionError::Unclosed { offset: open })?;
            parts.push(Part::Text(&text[from..open]));
            parts.push(Part::Expression(text[inside..inside + length].trim()));
            from = inside + length + CLOSE.len();
            search = from;
        }
        parts.push(Part::Text(&text[from..]));
        parts.retain(|part| *part != Part::Text(""));
        Ok(Template { parts })
    }

    pub(super) fn parts(&self) -> impl Iterator<Item = &Part<'a>> {
        self.parts.iter()
    }

    pub(super) fn expressions(&self) -> impl Iterator<Item = &'a str> {
        self.parts.iter().filter_map(|part| match part {
            Part::Text(_) => None,
            Part::Expression(source) => Some(*source),
        })
    }

    fn fill(
        &self,
        evaluate: &mut impl FnMut(&str) -> Result<Value, ExpressionError>,
    ) -> Result<Value, ExpressionError> {
        if let [Part::Expression(source)] = self.parts.as_slice() {
            return evaluate(source);
        }
        let mut text = String::new();
        for part in &self.parts {
            match part {
                Part::Text(piece) => text.push_str(piece),
                Part::Expression(source) => text.push_str(&text_of(&evaluate(source)?)),
            }
        }
        Ok(Value::String(text))
    }
}

/// Returns the length of the expression at the start of `text`. The expression ends at the first `}}` outside
/// string literals and nested braces.
pub(crate) fn length_of(text: &str) -> Option<usize> {
    let mut braces = 0usize;
    for (at, letter) in outside_literals(text) {
        match letter {
            '{' => braces += 1,
            '}' if braces > 0 => braces -= 1,
            '}' if text[at..].starts_with(CLOSE) => return Some(at),
            _ => {}
        }
    }
    None
}

/// The characters of an expression that are not part of a string literal, with their offsets.
pub(crate) fn outside_literals(text: &str) -> impl Iterator<Item = (usize, char)> {
    let (mut quote, mut escaped) = (None, false);
    text.char_indices().filter(move |&(_, letter)| {
        match (quote, letter) {
            (Some(_), _) if escaped => escaped = false,
            (Some(_), '\\') => escaped = true,
            (Some(open), _) if letter == open => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(letter),
            (None, _) => return true,
        }
        false
    })
}

/// Fills in every string of a value; object keys are unchanged.
pub(super) fn fill(
    value: &Value,
    evaluate: &mut impl FnMut(&str) -> Result<Value, ExpressionError>,
) -> Result<Value, ExpressionError> {
    Ok(match value {
        Value::String(text) if text.contains(OPEN) => match Template::parse(text)? {
            template if secret::has_only_secrets(&template) => Value::Null,
            template => template.fill(evaluate)?,
        },
        Value::Array(items) => {
            Value::Array(items.iter().map(|item| fill(item, evaluate)).collect::<Result<_, _>>()?)
        }
        Value::Object(fields) => {
            let filled = fields.iter().map(|(name, item)| Ok((name.clone(), fill(item, evaluate)?)));
            Value::Object(filled.collect::<Result<_, ExpressionError>>()?)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    })
}

/// Calls `visitor` for every string that may be a template, and passes the string's JSON pointer along.
pub(super) fn visit<E>(
    value: &Value,
    visitor: &mut impl FnMut(&str, &str) -> Result<(), E>,
) -> Result<(), E> {
    visit_at(value, &mut String::new(), visitor)
}

fn visit_at<E>(
    value: &Value,
    pointer: &mut String,
    visitor: &mut impl FnMut(&str, &str) -> Result<(), E>,
) -> Result<(), E> {
    let length = pointer.len();
    match value {
        Value::String(text) if text.contains(OPEN) => visitor(pointer, text)?,
        Value::Array(items) => {
            for (place, item) in items.iter().enumerate() {
                pointer.push_str(&format!("/{place}"));
                visit_at(item, pointer, visitor)?;
                pointer.truncate(length);
            }
        }
        Value::Object(fields) => {
            for (name, item) in fields {
                pointer.push_str(&format!("/{}", name.replace('~', "~0").replace('/', "~1")));
                visit_at(item, pointer, visitor)?;
                pointer.truncate(length);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
    Ok(())
}
