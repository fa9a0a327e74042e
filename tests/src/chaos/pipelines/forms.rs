//! Reads the workflows of `forms.yaml`, and compares the records of their scripts with the expected work.

use std::{collections::BTreeSet, fs, path::Path, time::Duration};

use anyhow::{Result, bail, ensure};

/// The waiting time of the forms that wait. The fault must hit within it.
pub(super) const PERIOD: Duration = Duration::from_secs(8);

/// The text of one workflow.
#[derive(Clone, Copy)]
pub(super) struct Form(&'static str);

#[derive(Clone, Copy)]
pub(super) enum Stage {
    InProgress,
    Completed,
    Cancelled,
}

/// A line that `work.sh` has written.
pub(super) struct Record {
    pub(super) is_end: bool,
    pub(super) form: String,
    pub(super) work: String,
}

impl Form {
    pub(super) fn all() -> impl Iterator<Item = Form> {
        include_str!("forms.yaml").split("\n---\n").skip(1).map(Form)
    }

    pub(super) fn name(self) -> &'static str {
        self.field("name")
    }

    pub(super) fn is_late(self) -> bool {
        self.field("x-late") == "true"
    }

    /// Whether a cancelled run waits for held work.
    pub(super) fn has_cleanup(self) -> bool {
        !self.field("x-cleanup").is_empty()
    }

    /// The complete workflow. Failed attempts are not retried, so that no failure stays hidden.
    pub(super) fn workflow(self, image: &str) -> String {
        let text = self.0.replace("TEST_IMAGE", image).replace("PERIOD", &format!("{PERIOD:?}"));
        let defaults = "{ retry: { limit: 1, delay: 100ms }, labels: { pool: wide } }";
        format!("{text}\ndefaults: {defaults}\nenv: {{ FORM: {} }}\n", self.name())
    }

    /// Checks that exactly the work of this stage has begun and ended.
    pub(super) fn check(self, records: &[Record], stage: Stage) -> Result<()> {
        let (ended, unfinished): (&[&str], &[&str]) = match stage {
            Stage::InProgress => (&["x-before"], &["x-held", "x-cleanup", "x-stopped"]),
            Stage::Completed => (&["x-before", "x-held", "x-cleanup", "x-after", "x-always"], &["x-stopped"]),
            Stage::Cancelled => (&["x-before", "x-cleanup", "x-always"], &["x-held", "x-stopped"]),
        };
        for (is_end, fields) in [(false, [ended, unfinished].concat()), (true, ended.to_vec())] {
            let mut expected: Vec<&str> =
                fields.iter().flat_map(|field| self.field(field).split_whitespace()).collect();
            let own = records.iter().filter(|record| record.form == self.name() && record.is_end == is_end);
            let mut found: Vec<&str> = own.map(|record| record.work.as_str()).collect();
            expected.sort_unstable();
            found.sort_unstable();
            let verb = if is_end { "ended" } else { "began" };
            ensure!(found == expected, "{}: the scripts {verb} {found:?}, not {expected:?}", self.name());
        }
        Ok(())
    }

    fn field(self, name: &str) -> &'static str {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default()
    }
}

/// Reads the records, except those of the attempts whose tokens are in `lost`.
pub(super) fn records(path: &Path, lost: &BTreeSet<u64>) -> Result<Vec<Record>> {
    let (text, mut seen, mut records) = (fs::read_to_string(path)?, BTreeSet::new(), Vec::new());
    for line in text.lines() {
        let [kind, form, work, token] = line.split(' ').collect::<Vec<_>>()[..] else {
            bail!("`{line}` is no record")
        };
        ensure!(seen.insert(line), "an attempt was executed twice: {line}");
        if !lost.contains(&token.parse()?) {
            records.push(Record { is_end: kind == "end", form: form.to_owned(), work: work.to_owned() });
        }
    }
    Ok(records)
}

/// The tokens of the attempts whose work has begun but not ended.
pub(super) fn unfinished(path: &Path) -> Result<BTreeSet<u64>> {
    let text = fs::read_to_string(path)?;
    let tokens = |kind: &str| -> BTreeSet<u64> {
        text.lines().filter_map(|line| line.strip_prefix(kind)?.rsplit(' ').next()?.parse().ok()).collect()
    };
    Ok(&tokens("begin") - &tokens("end"))
}
