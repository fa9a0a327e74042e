//! Finds secrets on the screen of a terminal, whose lines are wrapped, indented, padded and framed.

use super::{Cuts, End, Found, Redacted, Redactor, Wanted};

/// Compares secrets and texts without their layout, because a line break may or may not stand for a space.
#[derive(Debug)]
pub struct ScreenRedactor(Redactor);

impl ScreenRedactor {
    /// Takes pairs of a name and a value.
    pub fn new<'s>(secrets: impl IntoIterator<Item = (&'s str, &'s str)>) -> ScreenRedactor {
        let mut forms: Vec<(&str, String)> = Vec::new();
        for (name, value) in secrets {
            let lines: Vec<String> = value.lines().map(|line| line.replace(is_layout, "")).collect();
            // The encoded forms of the value keep its spaces.
            forms.extend([value.to_owned(), lines.join("\n"), lines.concat()].map(|form| (name, form)));
        }
        forms.dedup();
        ScreenRedactor(Redactor::new(forms.iter().map(|(name, form)| (*name, form.as_str()))))
    }

    /// Returns `None` if the screen shows no wanted secret. The lines that a secret spans become one line.
    pub fn redact(&self, screen: &str, end: End, wanted: Wanted<'_>) -> Option<Redacted> {
        let mut found = self.find_joined(screen, screen.split(is_layout), end, wanted);
        // Only a space tells where a token ends.
        found.retain(|one| one.secret.is_some());
        let lines = screen.lines().map(|line| line.trim_matches(is_layout));
        found.extend(self.find_joined(screen, lines, end, wanted));
        found.sort_unstable_by_key(|one| one.place.start);
        self.0.replace(screen, found)
    }

    /// Searches the concatenation of `parts`, which are slices of `screen`. Returns places in `screen`.
    fn find_joined<'s>(
        &self,
        screen: &'s str,
        parts: impl Iterator<Item = &'s str>,
        end: End,
        wanted: Wanted<'_>,
    ) -> Vec<Found> {
        let (mut joined, mut offsets) = (String::new(), Vec::<usize>::new());
        for part in parts {
            let start = part.as_ptr().addr() - screen.as_ptr().addr();
            joined.push_str(part);
            offsets.extend(start..start + part.len());
        }
        let mut found = self.0.find(&joined, Cuts { start: false, end }, wanted);
        found.retain(|one| !one.place.is_empty());
        for Found { place, .. } in &mut found {
            *place = offsets[place.start]..offsets[place.end - 1] + 1;
        }
        found
    }
}

/// White space, and the characters that draw boxes and bars.
fn is_layout(letter: char) -> bool {
    letter.is_whitespace() || ('\u{2500}'..='\u{259f}').contains(&letter)
}
