//! Shows the workflow files and schedules of repositories, also below the lists of stored workflows and schedules.
//! Scripts pass the ids of those lists to other commands, so only tables for people get the further rows.

use std::time::Duration;

use futures::future::join_all;
use orc_client::{
    Client,
    wire::{PageQuery, RepoFileView, RepoFilesQuery, RepoScheduleView, RepoView, codes},
};
use tokio::time::timeout;

use crate::{
    Failure, Out,
    args::values,
    output::{Column, column, optional_column, spare_column, text_column, wide},
};

/// Each repository may cost requests to its host.
const REPOSITORIES_MAX: u32 = 20;
const HOST_WAIT: Duration = Duration::from_secs(10);

pub(super) const COLUMNS: [Column<RepoFileView>; 3] = [
    text_column("FILE OF A REPOSITORY", |file, _| file.workflow.clone()),
    text_column("TITLE", |file, _| values::or_dash(file.title.as_ref())),
    optional_column("ERROR", |file, _| file.error.clone().unwrap_or_default()),
];

const SCHEDULE_COLUMNS: [Column<RepoScheduleView>; 7] = [
    column("SCHEDULE OF A REPOSITORY", |schedule, _| schedule.name.clone()),
    column("STATUS", |schedule, _| if schedule.paused { "paused" } else { "active" }.to_owned()),
    column("CRON", |schedule, _| schedule.cron.clone()),
    spare_column("TIMEZONE", |schedule, _| schedule.timezone.clone()),
    text_column("NEXT", |schedule, _| values::or_dash(schedule.next)),
    wide("OVERLAP", |schedule, _| schedule.overlap.clone()),
    wide("LAST RUN", |schedule, _| values::or_dash(schedule.last_run_id.as_ref())),
];

/// A host that fails or is slow causes only a note.
pub(crate) async fn append_files(out: &Out, client: &Client) -> Result<(), Failure> {
    let (repos, query) = (client.repos(), RepoFilesQuery::default());
    let page = match repos.list(&PageQuery { limit: Some(REPOSITORIES_MAX), cursor: None }).await {
        Err(error) if error.code() == codes::NOT_FOUND => return Ok(()),
        page => page?,
    };
    let calls: Vec<_> =
        page.items.iter().map(|repo| timeout(HOST_WAIT, repos.files(&repo.name, &query))).collect();
    let (answers, mut files) = (join_all(calls).await, Vec::new());
    for (RepoView { name, .. }, answer) in page.items.iter().zip(answers) {
        match answer {
            Ok(Ok(listed)) => files.extend(listed.items),
            Ok(Err(_)) | Err(_) => {
                out.hint(&format!("note: the files of {name} are missing: see `orc repo files {name}`"))
            }
        }
    }
    append(out, &files, &COLUMNS)?;
    if page.next_cursor.is_some() {
        out.hint(&format!(
            "note: only the first {REPOSITORIES_MAX} repositories are listed: see `orc repo files NAME`"
        ));
    }
    Ok(())
}

pub(crate) async fn append_schedules(
    out: &Out,
    client: &Client,
    workflow: Option<&str>,
) -> Result<(), Failure> {
    let repos = match super::all(client).await {
        // A node of an older release has no repositories.
        Err(error) if error.code() == codes::NOT_FOUND => return Ok(()),
        repos => repos?,
    };
    let mut schedules: Vec<RepoScheduleView> = repos.into_iter().flat_map(|repo| repo.schedules).collect();
    schedules.retain(|schedule| workflow.is_none_or(|name| schedule.workflow == name));
    append(out, &schedules, &SCHEDULE_COLUMNS)
}

fn append<T>(out: &Out, rows: &[T], columns: &[Column<T>]) -> Result<(), Failure> {
    if rows.is_empty() { Ok(()) } else { out.text(&format!("\n{}", out.table_text(rows, columns))) }
}
