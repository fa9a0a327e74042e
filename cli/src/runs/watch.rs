//! Watches a run until it ends. The progress and the log go to stderr, and the result to stdout.

use std::{cell::RefCell, future::Future, pin::pin, time::Duration};

use clap::Args;
use futures::{FutureExt, StreamExt, future::FusedFuture};
use orc_client::{
    Client,
    wire::{LogsQuery, RunReport, RunStatus},
};

use super::{follow::follow, highlights, progress::Progress, start::result_text};
use crate::{Failure, Global, Out, connect::with_timeout, output::note};

/// The log of a run that has begun earlier starts with this many of its lines.
const RECENT_LINES: u32 = 20;
/// The log ends with its run, unless a node that has lines does not answer.
const LAST_LINES_WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Default, Clone, Copy, Args)]
pub struct WatchOptions {
    /// Exits with 0 even if the watched run fails
    #[arg(long)]
    pub(super) no_exit_status: bool,
    /// Watches the steps without their log
    #[arg(long)]
    pub(super) no_logs: bool,
    /// Whether the run has begun before this command.
    #[arg(skip)]
    pub(super) is_under_way: bool,
}

/// Also ends when `stop` completes.
pub(crate) async fn watch_run(
    global: &Global,
    out: &Out,
    client: &Client,
    id: &str,
    options: WatchOptions,
    stop: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let is_quiet = global.quiet || out.is_structured();
    let progress = RefCell::new(Progress::new(is_quiet));
    let query = LogsQuery { tail: options.is_under_way.then_some(RECENT_LINES), ..LogsQuery::default() };
    let query = (!is_quiet && !options.no_logs).then_some(query);
    let followed = tokio::select! {
        followed = with_timeout(global, follow_with_log(client, id, query.as_ref(), &progress)) => followed,
        () = stop => Err(Failure::Interrupted),
    };
    progress.borrow_mut().finish();
    let report = followed.inspect_err(|failure| {
        if matches!(failure, Failure::Interrupted | Failure::Timeout(_)) {
            note(&format!("the run goes on: orc runs watch {id}   (to end it: orc runs cancel {id})"));
        }
    })?;
    if !is_quiet {
        highlights::item_summaries_of(client, &report).await.iter().for_each(|text| note(text));
    }
    let view = &report.run;
    Failure::ignoring_closed_stdout(out.item(view, id, || result_text(view, query.is_some())))?;
    if view.status == RunStatus::Completed || options.no_exit_status {
        Ok(())
    } else {
        Err(Failure::NotCompleted)
    }
}

/// Draws the end of the run after its last log lines.
async fn follow_with_log(
    client: &Client,
    id: &str,
    query: Option<&LogsQuery>,
    progress: &RefCell<Progress>,
) -> Result<RunReport, Failure> {
    let print_log = async {
        let Some(query) = query else { return };
        let mut pages = client.runs().handle(id).follow_logs(query);
        while let Some(page) = pages.next().await {
            match page {
                Ok(page) => progress.borrow().print_log(&page.items),
                Err(error) => return progress.borrow().print(&format!("the log cannot be read: {error}")),
            }
        }
    };
    let mut print_log = pin!(print_log.fuse());
    let mut followed = pin!(follow(client, id, |report, age| progress.borrow_mut().draw(report, age)));
    let report = tokio::select! {
        report = &mut followed => report?,
        () = &mut print_log => followed.await?,
    };
    if !print_log.is_terminated() && tokio::time::timeout(LAST_LINES_WAIT_MAX, print_log).await.is_err() {
        progress.borrow().print(&format!("the log has further lines: orc runs logs {id}"));
    }
    progress.borrow_mut().draw(&report, Duration::ZERO);
    Ok(report)
}
