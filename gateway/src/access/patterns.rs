//! Decides whether the patterns of a limit cover a name, a prefix or another pattern.

use orc_domain::Text;
use orc_workflow::pattern::Pattern;

/// No key, name or pattern is this long. The bound limits the work for text that is not validated yet.
const ASKED_BYTES_MAX: usize = 2_048;

/// Whether one of the limits matches every name that `asked` matches. A plain name matches only itself.
pub fn any_covers(limits: &[Text], asked: &str) -> bool {
    asked.len() <= ASKED_BYTES_MAX && limits.iter().any(|limit| covers(limit, asked))
}

/// The pattern of all keys that start with `prefix`.
pub fn of_prefix(prefix: &str) -> String {
    format!("{prefix}*.**")
}

/// Matches `asked` as if it were a name. Its `*` can then only be consumed by a wildcard of the limit, which
/// would consume any replacement, too. Its `**` stands for several segments, so only `**` may consume it.
fn covers(limit: &str, asked: &str) -> bool {
    let asked: Vec<&str> = asked.split('.').collect();
    // `reached[n]` says whether the limit's segments so far can consume the first `n` segments.
    let mut reached = vec![false; asked.len() + 1];
    reached[0] = true;
    for segment in limit.split('.') {
        if segment == "**" {
            let Some(first) = reached.iter().position(|reached| *reached) else { return false };
            reached[first..].fill(true);
            continue;
        }
        let Ok(pattern) = segment.parse::<Pattern>() else { return false };
        for (index, asked) in asked.iter().enumerate().rev() {
            reached[index + 1] = reached[index] && *asked != "**" && pattern.matches(asked);
        }
        reached[0] = false;
    }
    reached[asked.len()]
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;

    #[test]
    fn a_limit_covers_narrower_patterns() {
        for (limit, inside, outside) in [
            ("app.*", "app.*", "app.**"),
            ("app.*", "app.db-*", "*.db"),
            ("app.**", "app.**.url", "**.app"),
            ("job-*", "job-1*", "job*"),
            ("app.**", &of_prefix("app."), &of_prefix("app")),
        ] {
            assert_eq!((covers(limit, inside), covers(limit, outside)), (true, false), "{limit}");
        }
    }

    fn dotted(rng: &mut Rng, segments: &[&str]) -> String {
        (0..rng.usize(1..=4)).map(|_| segments[rng.usize(..segments.len())]).collect::<Vec<_>>().join(".")
    }

    #[test]
    fn a_limit_matches_every_key_of_a_pattern_or_prefix_that_it_covers() {
        const SEGMENTS: [&str; 11] = ["a", "b", "ab", "aba", "*", "*", "**", "**", "a*", "*b", "a*a"];
        let mut checked = 0;
        for seed in 0..2_000 {
            let mut rng = Rng::with_seed(seed);
            let [limit, asked] = [(); 2].map(|()| dotted(&mut rng, &SEGMENTS));
            let [outer, inner] = [&limit, &asked].map(|text| text.parse::<Pattern>().expect("a pattern"));
            for _ in 0..30 {
                let key = dotted(&mut rng, &SEGMENTS[..4]);
                let (matches, prefix) = (outer.matches(&key), &key[..rng.usize(..=key.len())]);
                assert_eq!(covers(&limit, &key), matches, "seed {seed}: {limit} {key}");
                assert!(matches || !covers(&limit, &of_prefix(prefix)), "seed {seed}: {limit} {prefix}");
                if inner.matches(&key) && covers(&limit, &asked) {
                    assert!(matches, "seed {seed}: {limit} {asked} {key}");
                    checked += 1;
                }
            }
        }
        assert!(checked > 500, "only {checked} cases were checked");
    }
}
