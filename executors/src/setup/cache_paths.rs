//! Groups the paths of a cache by the folder in which they start. An archive holds the files of one folder.

use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Base {
    /// This many levels above the working directory.
    Up(usize),
    Home,
}

impl Base {
    /// The text with which the paths in this folder begin.
    pub(super) fn prefix(self) -> String {
        match self {
            Base::Up(levels) => "../".repeat(levels),
            Base::Home => "~/".to_owned(),
        }
    }

    fn split(path: &str) -> (Self, &str) {
        if let Some(rest) = path.strip_prefix("~/") {
            return (Base::Home, rest);
        }
        let rest = path.trim_start_matches("../");
        (Base::Up((path.len() - rest.len()) / "../".len()), rest)
    }
}

/// Returns the patterns for each folder. An exclusion that begins with `**` applies in all of them.
pub(super) fn by_base(paths: &[String]) -> BTreeMap<Base, Vec<String>> {
    let mut groups = BTreeMap::<Base, Vec<String>>::new();
    for (base, rest) in paths.iter().filter(|path| !path.starts_with('!')).map(|path| Base::split(path)) {
        groups.entry(base).or_default().push(rest.to_owned());
    }
    for path in paths.iter().filter_map(|path| path.strip_prefix('!')) {
        let (own, rest) = Base::split(path);
        for (_, patterns) in groups.iter_mut().filter(|(base, _)| **base == own || path.starts_with("**")) {
            patterns.push(format!("!{rest}"));
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_folder_gets_its_own_paths_and_exclusions() {
        let paths =
            ["!~/.npm/logs", "target", "../../lib", "~/.npm", "!**/*.tmp", "!../x"].map(str::to_owned);
        let groups = by_base(&paths);
        let shown: Vec<_> = groups.iter().map(|(base, paths)| base.prefix() + &paths.join(" ")).collect();
        assert_eq!(shown, ["target !**/*.tmp", "../../lib !**/*.tmp", "~/.npm !.npm/logs !**/*.tmp"]);
    }
}
