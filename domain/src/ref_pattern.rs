//! The patterns of an environment's branches and tags, and of trusted tags. They have the syntax of triggers, but
//! their `*` also matches `/`. Triggers use `globset`, which needs the standard library.

use alloc::{format, string::String, vec, vec::Vec};

use crate::{RuleChange, Rules, Text, pattern::glob_matches};

const DEPTH_MAX: usize = 8;

/// Whether a list selects a name. The last pattern that matches decides.
pub fn selects(rules: Rules, patterns: &[Text], name: &str) -> bool {
    if !rules.has(RuleChange::RefPatternsHaveOneSyntax) {
        return patterns.iter().any(|pattern| glob_matches(pattern, name));
    }
    // A pattern from older rules may be malformed. It keeps the meaning that it had there.
    let is_match = |body: &str| matches(body, name).unwrap_or_else(|_| glob_matches(body, name));
    let decisive = patterns.iter().rev().find(|pattern| is_match(without_negation(pattern)));
    decisive.is_some_and(|pattern| !pattern.starts_with('!'))
}

/// Whether older rules would read a part of the pattern as plain text.
pub fn needs_new_rules(pattern: &str) -> bool {
    pattern.starts_with('!') || pattern.contains(['?', '[', '{', '\\'])
}

/// Describes the first mistake in a list.
pub fn mistake(patterns: &[impl AsRef<str>]) -> Option<String> {
    let mut texts = patterns.iter().map(AsRef::as_ref);
    if !patterns.is_empty() && texts.clone().all(|pattern| pattern.starts_with('!')) {
        return Some("a list with only `!` patterns selects nothing: begin it with `*`".into());
    }
    texts.find_map(|pattern| {
        let reason = match pattern.contains("]+") {
            true => "`+` does not repeat, so write `[0-9]*`",
            false => matches(without_negation(pattern), "").err()?,
        };
        Some(format!("`{pattern}` is not a pattern: {reason}"))
    })
}

fn without_negation(pattern: &str) -> &str {
    pattern.strip_prefix('!').unwrap_or(pattern)
}

fn matches(pattern: &str, name: &str) -> Result<bool, &'static str> {
    let mut start = vec![false; name.len() + 1];
    start[0] = true;
    Ok(Matcher { rest: pattern.as_bytes(), name: name.as_bytes() }.sequence(start, 0)?[name.len()])
}

/// Says for each length whether the pattern so far matches that many bytes of the name.
type Reached = Vec<bool>;

/// Reads a pattern once. It tracks all positions in the name together, so it never backtracks.
struct Matcher<'a> {
    rest: &'a [u8],
    name: &'a [u8],
}

impl Matcher<'_> {
    /// Reads the whole pattern, or one alternative inside braces.
    fn sequence(&mut self, mut reached: Reached, depth: usize) -> Result<Reached, &'static str> {
        let mut previous = b'/';
        while let Some(byte) = self.take_if(|byte| depth == 0 || !b",}".contains(&byte)) {
            reached = match byte {
                b'*' if previous == b'/' && self.rest.starts_with(b"*/") => {
                    self.rest = &self.rest[2..];
                    reached = either(&reached, &self.step(&any_text(&reached), |found| found == b'/'));
                    continue;
                }
                b'*' => any_text(&reached),
                b'?' => self.step(&reached, |found| found != b'/'),
                b'[' => self.class(&reached)?,
                b'{' => self.alternatives(&reached, depth + 1)?,
                b'}' => return Err("a `}` has no `{`"),
                b'\\' => {
                    let escaped = self.take_if(|_| true).ok_or("it ends with `\\`")?;
                    self.step(&reached, |found| found == escaped)
                }
                _ => self.step(&reached, |found| found == byte),
            };
            previous = byte;
        }
        Ok(reached)
    }

    fn class(&mut self, reached: &[bool]) -> Result<Reached, &'static str> {
        let is_negated = self.take_if(|byte| b"!^".contains(&byte)).is_some();
        let mut ranges = Vec::new();
        loop {
            let first = self.take_if(|_| true).ok_or("a `[` has no `]`")?;
            if first == b']' && !ranges.is_empty() {
                let is_listed = |found| ranges.iter().any(|(first, last)| (*first..=*last).contains(&found));
                return Ok(self.step(reached, |found| is_listed(found) != is_negated));
            }
            let mut last = first;
            if let [b'-', end, rest @ ..] = self.rest
                && *end != b']'
            {
                (last, self.rest) = (*end, rest);
            }
            if last < first {
                return Err("a range in `[]` ends before it begins");
            }
            ranges.push((first, last));
        }
    }

    fn alternatives(&mut self, reached: &[bool], depth: usize) -> Result<Reached, &'static str> {
        if depth > DEPTH_MAX {
            return Err("its `{}` are nested too deeply");
        }
        let mut all = vec![false; reached.len()];
        loop {
            if matches!(self.rest.first(), Some(b',' | b'}')) {
                return Err("a text in `{}` is empty");
            }
            all = either(&all, &self.sequence(reached.to_vec(), depth)?);
            if self.take_if(|_| true).ok_or("a `{` has no `}`")? == b'}' {
                return Ok(all);
            }
        }
    }

    fn take_if(&mut self, is_wanted: impl Fn(u8) -> bool) -> Option<u8> {
        let (byte, rest) = self.rest.split_first().filter(|(byte, _)| is_wanted(**byte))?;
        self.rest = rest;
        Some(*byte)
    }

    fn step(&self, reached: &[bool], accepts: impl Fn(u8) -> bool) -> Reached {
        let next = self.name.iter().zip(reached).map(|(byte, is_reached)| *is_reached && accepts(*byte));
        [false].into_iter().chain(next).collect()
    }
}

fn any_text(reached: &[bool]) -> Reached {
    let first = reached.iter().position(|is_reached| *is_reached).unwrap_or(reached.len());
    (0..reached.len()).map(|length| length >= first).collect()
}

fn either(one: &[bool], other: &[bool]) -> Reached {
    one.iter().zip(other).map(|(one, other)| *one || *other).collect()
}
