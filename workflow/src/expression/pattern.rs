//! Rejects regular expressions that could take too long to match. Matching time is proportional to the number
//! of automaton states multiplied by the input length. A 20-byte pattern can take almost a minute to match
//! 256 KiB of input.

/// The maximum cost of a match, measured as the number of states times the input length. A match at this
/// limit takes about two seconds.
const WORK_MAX: u64 = 100_000_000;
/// The estimated number of states for a Unicode character class such as `\w`.
const CLASS_STATES: u64 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a regular expression with so many repetitions needs a shorter text")]
pub(super) struct TooMuchWork;

pub(super) fn check(regex: &str, text: &str) -> Result<(), TooMuchWork> {
    let work = states(regex).saturating_mul(text.len() as u64);
    if work > WORK_MAX { Err(TooMuchWork) } else { Ok(()) }
}

/// Estimates the number of states by multiplying the pattern's length by all repetition counts. This assumes
/// the worst case, in which all repetitions are nested.
fn states(regex: &str) -> u64 {
    let classes = regex.matches('\\').count() as u64;
    let repetitions = regex.split('{').skip(1).filter_map(|rest| {
        let (counts, _) = rest.split_once('}')?;
        counts.split(',').filter_map(|count| count.trim().parse::<u64>().ok()).max()
    });
    let length = (regex.len() as u64).saturating_add(classes.saturating_mul(CLASS_STATES));
    repetitions.fold(length, |states, count| states.saturating_mul(count.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_expensive_regular_expressions_are_rejected() {
        let (word, page, book) = ("x".repeat(20), "x".repeat(5_000), "x".repeat(256 * 1024));
        for regex in [r"^\d{4}-\d{2}-\d{2}$", "a.*b", r"^[\w.]+@[\w.]+\.\w{2,20}$", "(a|b){1,30}"] {
            assert_eq!(check(regex, &word), Ok(()), "{regex}");
            assert_eq!(check(regex, &page), Ok(()), "{regex}");
        }
        assert_eq!(check("^ab+c", &book), Ok(()));
        for regex in
            ["[ab]{0,5000}c", "(?:[ab]{1,100}){1,100}c", r"\w{0,100}z", "a{99999999999}{99999999999}"]
        {
            assert_eq!(check(regex, &book), Err(TooMuchWork), "{regex}");
        }
    }
}
