//! The values that programs hide by printing `::add-mask::VALUE`. A workspace keeps them for its later steps.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::exports;
use crate::workdir::AttemptDir;

pub(crate) const COMMAND: &str = "::add-mask::";
const COUNT_MAX: usize = 256;
const BYTES_MAX: usize = 64 * 1024;
/// The redactor ignores shorter values.
const VALUE_BYTES_MIN: usize = 4;

/// Clones share their values.
#[derive(Clone, Default)]
pub(crate) struct Masks {
    values: Arc<Mutex<Vec<String>>>,
    /// The file with the exports of the workspace. Checkpoints carry it to other workers.
    file: Option<PathBuf>,
}

/// Why a value is not hidden everywhere.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotMasked {
    #[error("a value of {COMMAND} stays visible, because it has fewer than {VALUE_BYTES_MIN} bytes")]
    Short,
    #[error("a value of {COMMAND} stays visible, because its line is too long: hide each of its parts")]
    Long,
    #[error(
        "a value of {COMMAND} stays visible, because a workspace hides at most {COUNT_MAX} values with {BYTES_MAX} \
         bytes: hide fewer values"
    )]
    Full,
    #[error("later steps do not hide a value of {COMMAND}, because the workspace cannot keep it: {0}")]
    Unsaved(std::io::Error),
}

impl Masks {
    /// The values of the earlier steps in the workspace, if there is one.
    pub(crate) fn of(dir: &AttemptDir) -> Self {
        Self::in_file(dir.workspace.as_ref().map(|workspace| workspace.private.join(exports::FILE)))
    }

    fn in_file(file: Option<PathBuf>) -> Self {
        let values = file.as_deref().map(exports::masks).unwrap_or_default();
        Self { values: Arc::new(Mutex::new(values)), file }
    }

    /// Adds the text after [`COMMAND`].
    pub(crate) fn add(&self, text: &str) -> Result<(), NotMasked> {
        // The libraries for GitHub Actions escape line breaks, and `echo` does not.
        let unescaped = text.replace("%0D", "\r").replace("%0A", "\n").replace("%25", "%");
        self.add_value(text)?;
        self.add_value(&unescaped)
    }

    fn add_value(&self, value: &str) -> Result<(), NotMasked> {
        let mut values = self.values();
        if value.is_empty() || values.iter().any(|known| known == value) {
            return Ok(());
        }
        if value.len() < VALUE_BYTES_MIN {
            return Err(NotMasked::Short);
        }
        if values.len() >= COUNT_MAX
            || values.iter().map(String::len).sum::<usize>() + value.len() > BYTES_MAX
        {
            return Err(NotMasked::Full);
        }
        values.push(value.to_owned());
        self.file.as_deref().map_or(Ok(()), |file| exports::add_mask(file, value)).map_err(NotMasked::Unsaved)
    }

    /// The list only grows.
    pub(crate) fn values(&self) -> MutexGuard<'_, Vec<String>> {
        self.values.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the value if the line is the command.
pub(crate) fn value_in(line: &str) -> Option<&str> {
    line.trim_start().strip_prefix(COMMAND).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_step_gets_the_values_of_parallel_steps() {
        let folder = tempfile::tempdir().unwrap();
        let step = || Masks::in_file(Some(folder.path().join("file")));
        let (first, second) = (step(), step());
        first.add("one-value").unwrap();
        second.add("two%0Alines").unwrap();
        second.add("one-value").unwrap();
        assert_eq!(*step().values(), ["one-value", "two%0Alines", "two\nlines"]);
    }

    #[test]
    fn a_value_beyond_the_limits_is_reported() {
        let masks = Masks::default();
        assert!(matches!(masks.add("abc"), Err(NotMasked::Short)));
        assert!(matches!(masks.add(&"x".repeat(BYTES_MAX + 1)), Err(NotMasked::Full)));
        for number in 0..COUNT_MAX {
            masks.add(&format!("value-{number}")).unwrap();
        }
        assert!(matches!(masks.add("another"), Err(NotMasked::Full)));
        masks.add("value-0").unwrap();
    }
}
