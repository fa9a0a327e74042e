//! Chooses the lines of an excerpt.

use std::collections::{BTreeMap, BTreeSet};

use super::Cause;
use super::evidence::{CONTEXT_LINES, Window, is_passed_test};

const GAP: &str = "[…]";

impl Cause {
    /// At most `bytes_max` bytes, whole lines in the order of the log, a line `[…]` for each gap; no
    /// timestamps or colours. Only a very long line is cut, at a `…`. The last line has no line end.
    pub fn excerpt(&self, bytes_max: usize) -> String {
        let kept = &self.evidence;
        let whole: Vec<_> = kept.recent.lines().map(|(_, text, _)| text).collect();
        let bytes: usize = whole.iter().map(|text| text.len() + 1).sum();
        if whole.len() as u64 == self.line_count && bytes.saturating_sub(1) <= bytes_max {
            return whole.join("\n");
        }
        if bytes_max < GAP.len() {
            return String::new();
        }
        let mut choice = Choice { cause: self, lines: BTreeMap::new(), bytes: GAP.len(), bytes_max };
        let end = if kept.last_step.is_empty() { &kept.recent } else { &kept.last_step };
        let (quarter, half) = (bytes_max / 4, bytes_max / 2);
        choice.add_tests(2, 3 * quarter);
        choice.add_tests(usize::MAX, half);
        // GitLab states the reason of a failure after its cleanup.
        let mut closing = kept.recent.lines().rev().take(3);
        if let Some((number, text, _)) = closing.find(|line| line.1.starts_with("ERROR: Job failed")) {
            choice.add(number, text, bytes_max);
        }
        let limit = choice.bytes.saturating_add(half);
        choice.add_end(&kept.first_step, choice.bytes + quarter);
        choice.add_end(end, limit);
        choice.add_errors();
        choice.add_tests(usize::MAX, bytes_max);
        choice.add_end(end, bytes_max);
        choice.render()
    }
}

/// The chosen lines. Each `limit` bounds the size of the whole excerpt after the addition.
struct Choice<'a> {
    cause: &'a Cause,
    lines: BTreeMap<u64, Chosen<'a>>,
    /// The exact size of the result, with its gaps.
    bytes: usize,
    bytes_max: usize,
}

/// A prefix that marks a cut, and the text.
type Chosen<'a> = [&'a str; 2];

impl<'a> Choice<'a> {
    /// Takes one line of each test in turn, so a long report leaves room for the other tests.
    fn add_tests(&mut self, depth_max: usize, limit: usize) {
        let tests = &self.cause.test_lines;
        let mut open: Vec<_> = tests.iter().map(|lines| lines.iter().take(depth_max)).collect();
        while !open.is_empty() {
            open.retain_mut(|lines| {
                lines.next().is_some_and(|line| self.add(line.number, &line.text, limit))
            });
        }
    }

    fn add_end(&mut self, window: &'a Window, limit: usize) {
        for (number, text, _) in window.lines().rev() {
            if !self.cause.tests.is_empty() && is_passed_test(text) || self.add(number, text, limit) {
                continue;
            }
            // No excerpt of this size could hold the line, so its end fills the room that is left at last.
            if limit == self.bytes_max && text.len() + 2 * (GAP.len() + 1) > limit {
                let room = (limit - self.bytes).saturating_sub("…\n\n".len() + GAP.len());
                let end = &text[text.ceil_char_boundary(text.len().saturating_sub(room))..];
                self.insert(number, ["…", end], limit);
            }
            return;
        }
    }

    /// Takes the first error and then the latest ones, and widens their context line by line.
    fn add_errors(&mut self) {
        let kept = &self.cause.evidence;
        let all = || kept.first_errors.lines().chain(kept.errors.lines());
        let texts: BTreeMap<_, _> = all().map(|(number, text, _)| (number, text)).collect();
        let errors = || all().filter(|line| line.2);
        let limit = self.bytes + (self.bytes_max - self.bytes) / 3 * 2;
        // Lines that differ only in their digits are the same error.
        let mut seen = BTreeSet::new();
        let mut chosen = Vec::new();
        for (number, text, _) in errors().take(1).chain(errors().rev()) {
            if seen.insert(text.replace(|c: char| c.is_ascii_digit(), "")) && self.add(number, text, limit) {
                chosen.push(number);
            }
        }
        for distance in 1..=CONTEXT_LINES {
            for &error in &chosen {
                let sides = [
                    (error + distance, error + distance - 1),
                    (error.saturating_sub(distance), (error + 1).saturating_sub(distance)),
                ];
                for (number, inner) in sides {
                    let text = texts.get(&number).filter(|text| !is_passed_test(text));
                    if let Some(text) = text.filter(|_| self.lines.contains_key(&inner)) {
                        self.add(number, text, self.bytes_max);
                    }
                }
            }
        }
    }

    fn add(&mut self, number: u64, text: &'a str, limit: usize) -> bool {
        self.insert(number, ["", text], limit)
    }

    /// Returns whether the line is now in the excerpt. A longer form of a line replaces a shorter one.
    fn insert(&mut self, number: u64, line: Chosen<'a>, limit: usize) -> bool {
        let size = |line: &Chosen| line[0].len() + line[1].len() + 1;
        let bytes = match self.lines.get(&number) {
            Some(old) if size(old) >= size(&line) => return true,
            Some(old) => self.bytes + size(&line) - size(old),
            None => {
                // The line replaces one gap, and leaves a gap on each side where its neighbour is missing.
                let is_gap = |at| (1..=self.cause.line_count).contains(&at) && !self.lines.contains_key(&at);
                let gaps = usize::from(is_gap(number - 1)) + usize::from(is_gap(number + 1));
                self.bytes + size(&line) + gaps * (GAP.len() + 1) - (GAP.len() + 1)
            }
        };
        let fits = bytes <= limit.min(self.bytes_max);
        if fits {
            self.lines.insert(number, line);
            self.bytes = bytes;
        }
        fits
    }

    fn render(&self) -> String {
        let mut lines = Vec::new();
        let mut next = 1;
        for (&number, line) in &self.lines {
            lines.extend((number > next).then(|| GAP.to_owned()));
            lines.push(line.concat());
            next = number + 1;
        }
        lines.extend((next <= self.cause.line_count).then(|| GAP.to_owned()));
        lines.join("\n")
    }
}
