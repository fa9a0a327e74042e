//! Restores and saves the file caches of a step. A failure is only logged, unless it leaves a part of a cache.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use orc_client::wire::Artifact;
use orc_client::{TaskCtx, TaskError, Upload};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::cache_notes::Agreement;
use super::cache_paths::{Base, by_base};
use super::{
    Destination, FILES_FAILED, Prepared, StepSetup, When, files_failed, leaves, text_list, transfer_failed,
};
use crate::Workdir;
use crate::files::{self, FileTimes, Journal, OwnWork, Patterns, Restoring, Selection, Sources};
use crate::process::Folder;
use crate::workdir::AttemptDir;

/// Follows the key if the step failed. Such files may be incomplete, so they must never be an exact match.
const FAILED: &str = " (failed)";
/// Follows the key if a path was left out because it is a link. Such a cache is no exact match either.
const PARTIAL: &str = " (part)";
/// Marks a cache that is incomplete or no longer fits the checkout. Nothing was unpacked, so the step saves a new one.
const OUTDATED: &str = "outdated";
/// Marks a cache that would undo the work of earlier steps. It counts as a miss.
const SUPERSEDED: &str = "superseded";
/// Marks a partly unpacked cache. Its files may have replaced others, so the attempt fails.
const PARTLY_UNPACKED: &str = "partly unpacked";
/// How far the clock of a worker may be behind that of the cluster.
const CLOCK_LAG_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct CacheSetup {
    key: Value,
    #[serde(deserialize_with = "text_list")]
    pub(super) key_files: Vec<String>,
    #[serde(deserialize_with = "text_list")]
    restore_keys: Vec<String>,
    #[serde(deserialize_with = "text_list")]
    paths: Vec<String>,
    /// The item of each matrix around the step.
    matrix: Vec<Value>,
    /// The images of the steps that share the cache. The node adds them.
    images: Vec<Value>,
    /// The position of the step's own image in `images`, if they are several.
    image_index: Option<usize>,
    relocatable: bool,
    when: When,
}

/// Deserializes one cache or a list of them.
pub(super) fn list<'de, D: Deserializer<'de>>(caches: D) -> Result<Vec<CacheSetup>, D::Error> {
    let caches = Value::deserialize(caches)?;
    leaves(&caches)
        .into_iter()
        .map(|cache| CacheSetup::deserialize(cache).map_err(D::Error::custom))
        .collect()
}

/// The folder that `~/` means.
pub(crate) enum Home {
    Host(PathBuf),
    /// The folder `home` in this folder of the attempt or its job.
    Container(PathBuf),
}

impl StepSetup {
    /// Resolves the step's image before its caches are restored, because they belong to the image's content.
    pub(crate) async fn pin_image(
        &mut self,
        ctx: &TaskCtx,
        workdir: &Workdir,
        folder: &Folder,
    ) -> Result<(), TaskError> {
        if let Some((pod, container)) = self.pod.as_ref().zip(self.container.as_ref()) {
            super::unless_cancelled(ctx, pod.refresh_image(ctx, container)).await??;
        }
        if !self.cache.is_empty()
            && let Some(container) = &mut self.container
        {
            let pin = async {
                match &self.pod {
                    Some(pod) => Box::pin(pod.image_hash(ctx, container)).await,
                    None => crate::container::pin(workdir.isolation.engine()?, container, ctx, folder).await,
                }
            };
            self.image_hash = Some(super::unless_cancelled(ctx, pin).await??);
        }
        Ok(())
    }

    /// Returns the home folder if a cache needs it, and sets `HOME` in `env` unless the step has done so.
    pub(crate) fn home(
        &self,
        dir: &AttemptDir,
        attempt: &Path,
        env: &mut BTreeMap<String, String>,
    ) -> Option<Home> {
        let mut paths = self.cache.iter().flat_map(|cache| cache.paths.iter().chain(&cache.key_files));
        if !paths.any(|path| path.starts_with("~/")) {
            return None;
        }
        if self.is_isolated() {
            env.entry("HOME".to_owned()).or_insert_with(|| crate::container::HOME.to_owned());
            return Some(Home::Container(self.home_parent(dir, attempt)));
        }
        let home = env.get("HOME").map(PathBuf::from).or_else(std::env::home_dir)?;
        env.insert("HOME".to_owned(), home.display().to_string());
        home.is_absolute().then_some(Home::Host(home))
    }
}

/// The files of a cache that are in one folder. They are stored as one archive.
#[derive(Clone)]
pub(super) struct CachePart {
    pub(super) base: Base,
    pub(super) patterns: Vec<String>,
    key: String,
    /// The absolute paths that the files may contain. For a relocatable cache, only its folder within the workspace.
    location: Vec<String>,
    /// The items of the matrices around the step, its tools, and the kind of processor.
    variant: Vec<Value>,
    images: Vec<Value>,
    /// The index and the hash of the step's image, if other images share the cache. Their steps cannot know that
    /// hash, so it is stored beside the archive.
    builder: Option<(usize, Option<String>)>,
    /// Whether file times are stored beside the archive, so that items with equal files share one blob.
    has_times_apart: bool,
    saves_after_failure: bool,
    /// Whether the stored cache with this key was unusable, so that it is no reason to skip the upload.
    must_replace: bool,
    /// Whether the restored cache lacks a path that was a link.
    was_partial: bool,
}

impl CachePart {
    /// The name of a key in the store. It begins with a hash, so other patterns, locations or items never match.
    /// Workers of release 0.2.0 cannot unpack an archive with hard links or without times, so such a newer form has a
    /// name that they never ask for.
    fn stored_name(&self, key: &str, is_newer_form: bool) -> String {
        let form = if self.has_times_apart { "times apart" } else { "hard links" };
        self.name_with(key, is_newer_form.then_some(form))
    }

    /// The name has the archive's hash, so the times never meet another archive. Lists hide it by its `@`.
    fn name_of_times(&self, key: &str, archive_sha256: &str) -> String {
        self.name_with(key, Some(archive_sha256)).replacen(':', "@", 1)
    }

    fn name_of_builder(&self, key: &str, archive_sha256: &str) -> String {
        self.name_of_times(key, &format!("builder of {archive_sha256}"))
    }

    fn name_with(&self, key: &str, tag: Option<&str>) -> String {
        let mut identity = json!([self.base.prefix(), BTreeSet::from_iter(&self.patterns), self.location]);
        if !self.variant.is_empty() {
            identity = json!([identity, self.variant]);
        }
        if !self.images.is_empty() {
            identity = json!([identity, "images", self.images]);
        }
        if let Some(tag) = tag {
            identity = json!([identity, tag]);
        }
        let digits = hex::encode(Sha256::digest(identity.to_string()));
        format!("{digits:.8}:{key}")
    }
}

fn stored_key(cache: &Artifact) -> &str {
    cache.name.split_once(':').map_or("", |(_, key)| key)
}

/// Whether a cache of this key or name may be replaced by any later run. A seal must not depend on such a cache.
pub(super) fn is_provisional(name: &str) -> bool {
    name.ends_with(FAILED) || name.ends_with(PARTIAL)
}

pub(super) fn unpack_failed(error: io::Error) -> TaskError {
    let code = match error.get_ref() {
        Some(cause) if cause.is::<files::LinkToSource>() => OUTDATED,
        Some(cause) if cause.is::<files::ChangedByJob>() => SUPERSEDED,
        Some(cause) if cause.is::<files::PartlyUnpacked>() => PARTLY_UNPACKED,
        _ => return files_failed(error),
    };
    TaskError::permanent(code, error.to_string())
}

impl Prepared<'_> {
    /// Returns whether files may have been written.
    pub(super) async fn restore(&mut self, cache: &CacheSetup) -> Result<bool, TaskError> {
        let key = match self.key_of(cache).await {
            Ok(key) => key,
            Err(error) => {
                self.log(format!("Warning: the cache is not used: {}", error.message));
                self.cache_hit = false;
                return Ok(false);
            }
        };
        let (parts, mut has_written) = (by_base(&cache.paths), false);
        self.cache_hit &= !parts.is_empty();
        for (base, patterns) in parts {
            let location = if cache.relocatable { self.relative_location(base) } else { self.location() };
            let saves_after_failure = cache.when == When::Always;
            let tools = self.setup.toolchains.iter().map(|toolchain| Value::from(toolchain.identity()));
            // The usual processor is left out, so that the stored names stay the same.
            let processor = Some(std::env::consts::ARCH).filter(|name| *name != "x86_64").map(Value::from);
            let variant = cache.matrix.iter().cloned().chain(tools).chain(processor).collect();
            let mut part = CachePart {
                base,
                patterns,
                key: key.clone(),
                location,
                variant,
                images: match cache.images.as_slice() {
                    [name] => vec![name.clone(), json!(self.setup.image_hash)],
                    names => names.to_vec(),
                },
                builder: cache.image_index.map(|index| (index, self.setup.image_hash.clone())),
                has_times_apart: !cache.matrix.is_empty(),
                saves_after_failure,
                must_replace: false,
                was_partial: false,
            };
            self.complete_interrupted(base).await?;
            let restored = self.restore_part(&mut part, &cache.restore_keys).await;
            self.refuse_partial_files(&part, restored.as_ref().err()).await?;
            let is_exact = matches!(restored, Ok(Some(true)));
            // Workers of release 0.2.0 store such a link under the exact key.
            part.must_replace = is_exact && !self.links_to_uncached(&part).await.is_empty();
            let is_hit = is_exact && !part.must_replace;
            self.cache_hit &= is_hit;
            has_written |= !matches!(restored, Ok(None));
            // After a failure to unpack, the folder may hold less than the stored cache.
            let saves = restored.as_ref().map_or_else(|error| error.code != FILES_FAILED, |_| !is_hit);
            if let Err(error) = restored {
                part.must_replace = true;
                let rest = if saves { "" } else { " and will not be saved" };
                self.log(format!("Warning: the cache was not restored{rest}: {}", error.message));
            }
            self.unsaved.extend(saves.then_some(part));
        }
        Ok(has_written)
    }

    /// Whether the folder outlives the job.
    fn is_shared(&self, base: Base) -> bool {
        match base {
            Base::Home => matches!(self.home, Some(Home::Host(_))),
            Base::Up(_) => self.dir.is_of_operator(),
        }
    }

    async fn complete_interrupted(&self, base: Base) -> Result<(), TaskError> {
        let Some(Ok(folder)) = self.is_shared(base).then(|| self.open_base(base, false)) else {
            return Ok(());
        };
        let step = Restoring {
            before: self.time_before_sources(),
            kept: self.sources_in(base),
            ..Restoring::default()
        };
        let complete = files::until_dropped(move |_| Journal::complete_in(&folder, &step));
        self.unless_cancelled(complete).await?.map_err(files_failed)
    }

    /// A workspace also keeps the files of an earlier attempt, which only the same archive can complete.
    async fn refuse_partial_files(
        &self,
        part: &CachePart,
        error: Option<&TaskError>,
    ) -> Result<(), TaskError> {
        if self.ctx.is_cancelled() {
            return Err(super::stopped());
        }
        let has_unfinished = || {
            let markers = self.unfinished_archives_of(part).and_then(|folder| folder.read_dir().ok());
            markers.is_some_and(|mut markers| markers.next().is_some())
        };
        let cause = match error {
            Some(error) if error.code == PARTLY_UNPACKED => error.message.as_str(),
            _ if has_unfinished() => {
                // A parallel step may still be unpacking.
                let _turn = self.unless_cancelled(super::turn_to_unpack(self.shared_folder_of(part))).await?;
                if !has_unfinished() {
                    return Ok(());
                }
                "an earlier attempt was interrupted"
            }
            _ => return Ok(()),
        };
        let message = format!(
            "the cache {} is only partly unpacked: {cause}. If a retry fails too, remove it with `orc cache delete` \
             and start a new run",
            part.key
        );
        Err(TaskError::new(FILES_FAILED, message))
    }

    /// The folder with the part's [`Restoring::unfinished`] markers.
    fn unfinished_archives_of(&self, part: &CachePart) -> Option<PathBuf> {
        let identity = format!("{} {}", part.patterns.join("\n"), self.folder_of(part.base).display());
        let workspace = self.dir.workspace.as_ref().filter(|_| !self.is_shared(part.base))?;
        Some(workspace.private.join(format!("unpacking-{}", hex::encode(Sha256::digest(identity)))))
    }

    /// The folder for which steps take turns to unpack.
    pub(super) fn shared_folder_of(&self, part: &CachePart) -> &Path {
        match &self.home {
            Some(Home::Host(home)) if part.base == Base::Home => home,
            _ => &self.dir.root,
        }
    }

    async fn key_of(&self, cache: &CacheSetup) -> Result<String, TaskError> {
        let key = crate::text(cache.key.clone());
        if cache.key_files.is_empty() {
            return Ok(key);
        }
        let mut hash = Sha256::new();
        for (base, patterns) in by_base(&cache.key_files) {
            let selection = self.select(base, &patterns).map_err(files_failed)?;
            let selection = selection.following_links(self.folder_of(base));
            hash.update(self.unless_cancelled(files::hash(selection)).await?.map_err(files_failed)?);
        }
        let digits = hex::encode(hash.finalize());
        let dash = if key.is_empty() || key.ends_with('-') { "" } else { "-" };
        Ok(format!("{key}{dash}{digits:.32}"))
    }

    pub(super) fn restoring(
        &self,
        part: &CachePart,
        found: &Artifact,
        target: &File,
        times: Option<FileTimes>,
    ) -> Restoring {
        let kept = self.sources_in(part.base);
        let is_absent = Patterns::new(&part.patterns)
            .is_ok_and(|patterns| patterns.are_absent_in(target) && !kept.may_match(&patterns));
        let has_restored = self.marker_of(part, found).is_some_and(|marker| marker.exists());
        let own_work =
            self.job_began_at().map(|start| OwnWork { period: start..self.began_at, has_restored });
        let unfinished = self
            .unfinished_archives_of(part)
            .map(|folder| folder.join(hex::encode(Sha256::digest(&found.sha256))));
        let (before, is_shared) = (self.time_before_sources(), self.is_shared(part.base));
        Restoring { before, kept, is_absent, times, own_work, unfinished, is_shared }
    }

    /// This file exists once the workspace has restored the cache.
    fn marker_of(&self, part: &CachePart, found: &Artifact) -> Option<PathBuf> {
        let identity = format!("{} {}", found.sha256, self.folder_of(part.base).display());
        Some(
            self.dir
                .workspace
                .as_ref()?
                .private
                .join(format!("cache-{}", hex::encode(Sha256::digest(identity)))),
        )
    }

    /// A retry continues in the workspace of an earlier run, so the age of the folder counts there.
    fn job_began_at(&self) -> Option<SystemTime> {
        let Some(workspace) = &self.dir.workspace else {
            return self.requested_at().filter(|_| !self.dir.is_temporary);
        };
        Some(
            workspace
                .private
                .metadata()
                .and_then(|folder| folder.created())
                .unwrap_or(SystemTime::UNIX_EPOCH),
        )
    }

    fn requested_at(&self) -> Option<SystemTime> {
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(self.ctx.setup()?.requested_at?.0))
    }

    /// A time before the run wrote any file. If a cached build were newer than the run's sources, `make` would
    /// skip them.
    fn time_before_sources(&self) -> Option<SystemTime> {
        self.requested_at()?.checked_sub(CLOCK_LAG_MAX)
    }

    fn location(&self) -> Vec<String> {
        let mut folders = vec![self.seen_at(&self.dir.path), self.seen_at(&self.dir.root)];
        if let Some(Home::Host(home)) = &self.home {
            folders.push(home.clone());
        }
        folders.iter().map(|folder| folder.display().to_string()).collect()
    }

    /// Keeps apart the packages of a repository that use one key and the same relative paths.
    fn relative_location(&self, base: Base) -> Vec<String> {
        let folder = self.folder_of(base);
        let inside = folder.strip_prefix(self.seen_at(&self.dir.root)).ok();
        Vec::from_iter(inside.map(|path| path.display().to_string()).filter(|path| !path.is_empty()))
    }

    /// Returns whether the restored cache is an exact match, or `None` if nothing was restored.
    async fn restore_part(
        &self,
        part: &mut CachePart,
        restore_keys: &[String],
    ) -> Result<Option<bool>, TaskError> {
        let key = &part.key;
        let failed = part.saves_after_failure.then(|| format!("{key}{FAILED}"));
        let partial = format!("{key}{PARTIAL}");
        let prefixes = Vec::from_iter(std::iter::once(&partial).chain(&failed).chain(restore_keys).cloned());
        let mut found = self.unless_cancelled(self.find(part, &prefixes)).await??;
        let is_exact = found.as_ref().is_some_and(|found| stored_key(found) == key.as_str());
        if let Some(found) = &found {
            self.unless_cancelled(self.check_builder(part, found)).await??;
        } else if !part.images.is_empty() {
            found = self.unless_cancelled(self.find_of_unknown_image(part, &prefixes)).await??;
        }
        let Some(found) = found else {
            let note = part.location.first().map(|folder| format!(" at {folder}{}", self.advice_on_paths()));
            self.log(format!("There is no cache for the key {key}{}", note.unwrap_or_default()));
            return Ok(None);
        };
        let found_key = stored_key(&found);
        let times = self.unless_cancelled(self.download_times(part, &found)).await??;
        let destination = Destination::Cache(part, &found, times.as_ref());
        match self.download(&format!("cache {found_key}"), &found.reference(), destination).await {
            Ok(_) => {}
            Err(error) if error.code == SUPERSEDED => {
                self.log(format!(
                    "The cache {found_key} is not restored, because {}. A cache belongs on the first step that \
                     writes its files",
                    error.message
                ));
                return Ok(None);
            }
            Err(error) => return Err(error),
        }
        if let Some(marker) = self.marker_of(part, &found) {
            File::create(marker).map_err(files_failed)?;
        }
        part.was_partial = found_key == partial.as_str();
        Ok(Some(is_exact))
    }

    fn advice_on_paths(&self) -> &'static str {
        if self.setup.is_isolated() {
            return "";
        }
        ". Parallel runs have other paths, each with its own cache. To share one, set `relocatable: true` if the \
         files work at any path, or run the step with `sandbox` or `image`"
    }

    /// Refuses a cache that was built when the step's `image` meant other content.
    async fn check_builder(&self, part: &CachePart, archive: &Artifact) -> Result<(), TaskError> {
        let Some((own_index, own_hash)) = &part.builder else { return Ok(()) };
        let name = part.name_of_builder(stored_key(archive), &archive.sha256);
        let note = self.download_note(&name, "its image is unknown").await?;
        match serde_json::from_slice::<(usize, Option<String>)>(&note) {
            Ok((index, hash)) if index != *own_index || hash == *own_hash => Ok(()),
            _ => Err(TaskError::permanent(OUTDATED, "the step's image has changed")),
        }
    }

    /// Returns `None` if the archive has its own times.
    async fn download_times(
        &self,
        part: &CachePart,
        archive: &Artifact,
    ) -> Result<Option<FileTimes>, TaskError> {
        let key = stored_key(archive);
        if !part.has_times_apart || archive.name != part.stored_name(key, true) {
            return Ok(None);
        }
        let name = part.name_of_times(key, &archive.sha256);
        Ok(Some(FileTimes::new(self.download_note(&name, "its file times are not stored").await?)))
    }

    /// Reads a file that is stored beside an archive.
    async fn download_note(&self, name: &str, if_missing: &'static str) -> Result<Vec<u8>, TaskError> {
        let store = self.client()?.artifacts();
        let found = store.find_cache(self.ctx.task_id(), name, &[]).await.map_err(transfer_failed)?;
        let found = found.filter(|file| file.bytes <= FileTimes::BYTES_MAX);
        let found = found.ok_or_else(|| TaskError::permanent(OUTDATED, if_missing))?;
        let mut note = Vec::<u8>::new();
        store.download(&found.reference()).write_to(&mut note).await.map_err(transfer_failed)?;
        Ok(note)
    }

    /// Asks for both names of the cache, and chooses between the answers in the node's own order.
    async fn find(&self, part: &CachePart, prefixes: &[String]) -> Result<Option<Artifact>, TaskError> {
        let (plain, newer) =
            tokio::try_join!(self.find_form(part, prefixes, false), self.find_form(part, prefixes, true))?;
        Ok(plain.into_iter().chain(newer).min_by_key(|file| {
            let key = stored_key(file);
            let prefix = (key != part.key)
                .then(|| prefixes.iter().position(|prefix| key.starts_with(prefix.as_str())));
            (prefix, file.scope.is_none(), Reverse(file.created_at.0))
        }))
    }

    /// Release 0.2.0 stored its caches uncompressed, and under names without images.
    async fn find_of_unknown_image(
        &self,
        part: &CachePart,
        prefixes: &[String],
    ) -> Result<Option<Artifact>, TaskError> {
        let older = CachePart { images: Vec::new(), ..part.clone() };
        let found =
            self.find_form(&older, prefixes, false).await?.filter(|file| file.stored_sha256.is_none());
        if let Some(file) = &found {
            self.log(format!(
                "Warning: an earlier release stored the cache {}, possibly with another image. To remove it, run \
                 `orc cache delete` with the id {}",
                stored_key(file),
                file.id
            ));
        }
        Ok(found)
    }

    async fn find_form(
        &self,
        part: &CachePart,
        prefixes: &[String],
        is_newer_form: bool,
    ) -> Result<Option<Artifact>, TaskError> {
        let (store, name) = (self.client()?.artifacts(), part.stored_name(&part.key, is_newer_form));
        let prefixes = Vec::from_iter(prefixes.iter().map(|key| part.stored_name(key, is_newer_form)));
        store.find_cache(self.ctx.task_id(), &name, &prefixes).await.map_err(transfer_failed)
    }

    pub(super) async fn save_caches(&self, has_failed: bool) {
        let limit = crate::store_outage::time_for_uploads(self.ctx);
        let warn = |reason: &str| self.log(format!("Warning: the cache was not saved: {reason}"));
        let save_all = async {
            for part in &self.unsaved {
                if (!has_failed || part.saves_after_failure)
                    && !self.ctx.is_cancelled()
                    && let Err(error) = self.save(part, has_failed).await
                {
                    warn(&error.message);
                }
            }
        };
        if tokio::time::timeout(limit, save_all).await.is_err() {
            warn("the step is close to its `timeout`");
        }
    }

    async fn save(&self, part: &CachePart, has_failed: bool) -> Result<(), TaskError> {
        if part.key.is_empty() {
            return Err(TaskError::permanent(FILES_FAILED, "its key is empty"));
        }
        let (links, mut patterns) = (self.links_to_uncached(part).await, part.patterns.clone());
        for (link, target) in &links {
            self.log(format!(
                "Warning: the cache {} lacks {}{}, which is a link to {}. Add the target to `paths`, or use a folder",
                part.key,
                part.base.prefix(),
                link.display(),
                target.display()
            ));
            patterns.push(format!("!{}", link.display()));
        }
        // A step that only reads a partial cache does not complete it.
        let is_complete = links.is_empty() && (!part.was_partial || self.has_all_paths(part).await?);
        let suffix = if is_complete { "" } else { PARTIAL };
        let key = format!("{}{}", part.key, if has_failed { FAILED } else { suffix });
        // Shards that end together take turns, so only the first one packs. Other runs may not share the cache.
        // Each item has its own run id, but all have the time of the top-level request.
        let requested_at = self.ctx.setup().and_then(|setup| setup.requested_at).map_or(0, |at| at.0);
        let turn = PathBuf::from(format!(
            "cache {requested_at} {} {}",
            self.setup.confined,
            part.stored_name(&key, false)
        ));
        let _turn = self.unless_cancelled(super::turn_to_unpack(&turn)).await?;
        if !part.must_replace
            && let Some(found) = self.unless_cancelled(self.find(part, &[])).await??
            && self.unless_cancelled(self.check_builder(part, &found)).await?.is_ok()
        {
            self.log(format!("Another step has stored the cache {}", part.key));
            return Ok(());
        }
        let upload = |has_hard_links: bool| {
            let name = part.stored_name(&key, has_hard_links || part.has_times_apart);
            Upload::cache(self.ctx.task_id(), self.ctx.token(), &name)
        };
        let (name, selection) = (format!("cache {key}"), self.select(part.base, &patterns));
        let times = part.has_times_apart.then(FileTimes::default);
        let selection = selection.map(|selection| {
            selection
                .without(self.sources_in(part.base))
                .keeping_hard_links(true)
                .moving_times_to(times.clone())
        });
        let began = SystemTime::now();
        let stored = self.unless_cancelled(self.upload(&name, true, upload, selection)).await??;
        if stored.is_none() && !links.is_empty() {
            return Ok(());
        }
        let empty = || {
            let why = super::no_match(&self.folder_of(part.base), &part.patterns);
            let advice = "a cache is saved after its own step, so put it on the step that writes these files";
            TaskError::permanent(FILES_FAILED, format!("{why}: {advice}"))
        };
        let archive = stored.ok_or_else(empty)?;
        if !is_provisional(&key) {
            let packed = self.select(part.base, &patterns);
            let packed = packed.map(|selection| selection.without(self.sources_in(part.base)));
            self.note_cache(part, packed, archive.clone(), times.as_ref(), Agreement::Saved(began)).await;
        }
        if let Some(builder) = &part.builder {
            let (name, note) = (part.name_of_builder(&key, &archive.sha256), json!(builder).to_string());
            self.unless_cancelled(self.upload_note(&name, note.as_bytes())).await??;
        }
        let Some(times) = times else { return Ok(()) };
        let list = times.list().to_vec();
        self.unless_cancelled(self.upload_note(&part.name_of_times(&key, &archive.sha256), &list)).await?
    }

    async fn upload_note(&self, name: &str, note: &[u8]) -> Result<(), TaskError> {
        let upload = Upload::cache(self.ctx.task_id(), self.ctx.token(), name);
        let open = || futures::stream::iter([Ok(note.to_vec().into())]);
        self.client()?.artifacts().upload(&upload, open).await.map(drop).map_err(transfer_failed)
    }

    /// The part's paths that are links to files outside the step's caches, with their targets. If the folder is
    /// unreadable, packing reports it.
    async fn links_to_uncached(&self, part: &CachePart) -> Vec<(PathBuf, PathBuf)> {
        let (selection, folder) =
            (self.select(part.base, &part.patterns), self.absolute_folder_of(part.base));
        let search = files::until_dropped(move |is_cancelled| selection?.named_links(&folder, is_cancelled));
        let Ok(Ok(mut links)) = self.unless_cancelled(search).await else { return Vec::new() };
        links.retain(|(_, target)| !self.is_cached(target));
        links
    }

    async fn has_all_paths(&self, part: &CachePart) -> Result<bool, TaskError> {
        let selection = self.select(part.base, &part.patterns).map_err(files_failed)?;
        let (_, survey) = self.unless_cancelled(files::measure(selection)).await?.map_err(files_failed)?;
        Ok(survey.unmatched.is_empty())
    }

    fn is_cached(&self, path: &Path) -> bool {
        self.setup.cache.iter().flat_map(|cache| by_base(&cache.paths)).any(|(base, patterns)| {
            let inside = path.strip_prefix(self.absolute_folder_of(base));
            inside.is_ok_and(|inside| Patterns::new(&patterns).is_ok_and(|patterns| patterns.reaches(inside)))
        })
    }

    fn absolute_folder_of(&self, base: Base) -> PathBuf {
        match (base, &self.home) {
            (Base::Home, Some(Home::Host(home))) => home.clone(),
            (Base::Home, _) => crate::container::HOME.into(),
            (Base::Up(_), _) => self.folder_of(base),
        }
    }

    pub(super) fn select(&self, base: Base, patterns: &[String]) -> io::Result<Selection> {
        Selection::new(self.open_base(base, false)?, patterns)
    }

    fn sources_in(&self, base: Base) -> Sources {
        let folder = self.folder_of(base);
        let inside = folder.strip_prefix(self.seen_at(&self.dir.root));
        inside.map(|inside| self.sources.seen_from(inside)).unwrap_or_default()
    }

    pub(super) fn folder_of(&self, base: Base) -> PathBuf {
        match base {
            Base::Up(levels) => {
                self.seen_at(&self.dir.path).ancestors().nth(levels).unwrap_or(Path::new("/")).to_owned()
            }
            Base::Home => "~".into(),
        }
    }

    pub(super) fn open_base(&self, base: Base, create: bool) -> io::Result<File> {
        match (base, &self.home) {
            (Base::Up(0), _) => self.open("", create),
            (Base::Up(_), _) => match self.folder_of(base).strip_prefix(self.seen_at(&self.dir.root)) {
                Ok(inside) => self.open_in_root(inside, create),
                Err(_) => Err(io::Error::other(format!("`{}` leaves the step's folder", base.prefix()))),
            },
            (Base::Home, Some(Home::Container(parent))) => {
                files::open_inside(parent, Path::new("home"), create)
            }
            (Base::Home, Some(Home::Host(home))) => {
                std::fs::create_dir_all(home).and_then(|()| File::open(home)).map_err(files::about(home))
            }
            (Base::Home, None) => {
                Err(io::Error::other("there is no home folder: set `HOME` to an absolute path"))
            }
        }
    }
}
