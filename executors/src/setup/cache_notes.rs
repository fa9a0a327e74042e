//! Tells the seals of a job which of its files are those of a stored cache.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use orc_client::wire::ArtifactRef;

use super::Prepared;
use super::cache::{CachePart, Home};
use super::cache_paths::Base;
use crate::checkpoint::{Area, CacheOrigin};
use crate::files::{FileTimes, Listed, Selection, until_dropped};

/// The clock of a file system lags behind by up to this time.
const CLOCK_TICK_MAX: Duration = Duration::from_millis(20);

/// How the files came to equal the archive.
#[derive(Clone, Copy)]
pub(super) enum Agreement {
    /// They were unpacked into an empty place, with times before this one.
    Restored(SystemTime),
    /// The packing began at this time.
    Saved(SystemTime),
}

impl Prepared<'_> {
    /// Without a note, a seal stores the files itself.
    pub(super) async fn note_cache(
        &self,
        part: &CachePart,
        selection: std::io::Result<Selection>,
        file: ArtifactRef,
        times: Option<&FileTimes>,
        agreement: Agreement,
    ) {
        // The work of an agent must not depend on a cache, which may be evicted.
        let order = self.ctx.setup().and_then(|setup| setup.workspace.as_ref());
        let workspace =
            self.dir.workspace.as_ref().filter(|_| order.is_some_and(|order| order.sealed && !order.agents));
        let (Some(workspace), Some((area, base)), Ok(selection)) =
            (workspace, self.area_of(part.base), selection)
        else {
            return;
        };
        // Another script could rename a folder before it is listed.
        if workspace.overlap.has_parallel_step() && matches!(agreement, Agreement::Saved(_)) {
            return;
        }
        let before = if let Agreement::Restored(before) = agreement { Some(before) } else { None };
        let origin = CacheOrigin { file, area, base, patterns: part.patterns.clone(), before };
        let (private, times) = (workspace.private.clone(), times.map(|times| times.list().to_vec()));
        let is_exact = move |entry: &Listed| match agreement {
            Agreement::Restored(before) => entry.modified_at <= before,
            Agreement::Saved(began) => entry.changed_at + CLOCK_TICK_MAX < began,
        };
        until_dropped(move |_| origin.note(&private, times.unwrap_or_default(), &selection, &is_exact))
            .await
            .ok();
    }

    /// Returns `None` for a folder that is no part of the job.
    fn area_of(&self, base: Base) -> Option<(Area, PathBuf)> {
        let beside = |name| self.dir.root.with_file_name(name);
        match (base, &self.home) {
            (Base::Up(_), _) => Some((
                Area::Work,
                self.folder_of(base).strip_prefix(self.seen_at(&self.dir.root)).ok()?.to_owned(),
            )),
            (Base::Home, Some(Home::Host(home))) => {
                (*home == beside("home")).then(|| (Area::Home, PathBuf::new()))
            }
            (Base::Home, Some(Home::Container(parent))) => {
                let shared = crate::job::ConfinedFolders::of(self.dir)?;
                (*parent == shared.parent).then(|| (Area::ConfinedHome, PathBuf::new()))
            }
            (Base::Home, None) => None,
        }
    }
}
