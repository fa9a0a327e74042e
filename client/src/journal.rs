//! API methods that read the journal of a task.

use crate::http::Call;
use crate::wire::journal::{JournalPage, JournalQuery};
use crate::wire::paths;
use crate::{Client, Error};

impl Client {
    /// Reads all entries of a task's journal. `open` and `stopping` are those of the last page.
    ///
    /// # Errors
    /// Returns an [`Error`] if a call fails.
    pub async fn journal(&self, task: &str) -> Result<JournalPage, Error> {
        let (mut entries, mut input, mut query) = (Vec::new(), None, JournalQuery::default());
        loop {
            let mut page = self.journal_page(task, &query).await?;
            query.after = page.entries.last().map(|entry| entry.number);
            entries.append(&mut page.entries);
            input = input.or(page.input.take());
            if query.after.is_none_or(|last| last >= page.length) {
                (page.entries, page.input) = (entries, input);
                return Ok(page);
            }
        }
    }

    /// Reads one page of a task's journal.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn journal_page(&self, task: &str, query: &JournalQuery) -> Result<JournalPage, Error> {
        self.call(Call::get(paths::fill(paths::TASK_JOURNAL, task)).query(query)).await
    }
}
