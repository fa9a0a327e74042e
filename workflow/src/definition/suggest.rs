//! "Did you mean" suggestions: finds the known word that is closest to an unknown one.

/// Only words up to this length get a suggestion, because comparing longer words is slow.
const WORD_MAX: usize = 128;

/// The known word closest to `word`, if it is similar enough.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if word.len() > WORD_MAX {
        return None;
    }
    let lowered = word.to_lowercase();
    known
        .into_iter()
        .map(|candidate| (strsim::damerau_levenshtein(&lowered, &candidate.to_lowercase()), candidate))
        .filter(|(distance, candidate)| {
            *distance <= tolerance(&lowered, candidate) && *distance < candidate.chars().count()
        })
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// Returns a "did you mean" suffix for an error message, or an empty string if no known word is similar.
pub fn did_you_mean<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    nearest(word, known).map(|candidate| format!(", did you mean `{candidate}`?")).unwrap_or_default()
}

/// Returns the maximum edit distance at which `candidate` is still suggested. The limit is a third of the
/// longer word's length, but at least 1.
fn tolerance(word: &str, candidate: &str) -> usize {
    (word.chars().count().max(candidate.chars().count()) / 3).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(word: &str, known: &[&str], expected: Option<&str>) {
        assert_eq!(nearest(word, known.iter().copied()), expected, "of {word}");
    }

    #[test]
    fn near_words_are_suggested_and_far_ones_are_not() {
        check("typ", &["type", "steps"], Some("type"));
        check("evalute", &["deploy", "evaluate"], Some("evaluate"));
        check("Needs", &["needs", "name"], Some("needs"));
        check("conditon", &["config", "condition"], Some("condition"));
        check("queuetimeout", &["timeout", "queueTimeout"], Some("queueTimeout"));
        check("zebra", &["type", "steps"], None);
        check("x", &["if", "p"], None);
        check(&"x".repeat(129), &[&"x".repeat(128)], None);
    }

    #[test]
    fn the_sentence_ends_with_the_suggestion() {
        assert_eq!(did_you_mean("stpes", ["steps"]), ", did you mean `steps`?");
        assert_eq!(did_you_mean("zebra", ["steps"]), "");
    }
}
