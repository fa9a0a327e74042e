//! The parts of a job's seal that lie outside its folder: its homes, its temporary folders, and the tools into which its
//! steps have installed packages. In the stream of a link, the omitted caches come first, then the [`Details`] of
//! all folders, the hard links, and then one archive for each part.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::archive::{check_size, open_root, read_number, read_section, remove, write_section};
use super::attributes::{self, Collector};
use super::caches::{self, CachedFiles, OmittedCache};
use super::hard_links::{self, HardLinks};
use super::{StoredFolder, git_index};
use crate::files::{Found, Listing, empty_folder, open_inside, unpack_exactly};
use crate::job::{HOME_MARK, restore_temp_folder, temp_folder_of, temp_path_of};
use crate::toolchains::{COPIES, SANDBOXED, changed_copies, installed};

/// The private file that marks the workspace of a job with seals.
pub(crate) const MARK: &str = "sealed";
/// The private files that mark a restored cache begin with this.
const CACHE_MARK: &str = "cache-";
const CACHE_MARK_DIGITS: usize = 64;

/// A folder of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Area {
    Work,
    /// The home of unconfined steps, with `--job-homes`.
    Home,
    Temp,
    Tools,
    ConfinedHome,
    ConfinedTemp,
    ConfinedTools,
}

impl Area {
    const OUTSIDE: [Area; 6] =
        [Area::Home, Area::Temp, Area::Tools, Area::ConfinedHome, Area::ConfinedTemp, Area::ConfinedTools];

    pub(super) fn path(self, folder: &StoredFolder) -> Option<PathBuf> {
        Some(match self {
            Area::Work => folder.root.clone(),
            Area::Home => folder.root.with_file_name("home"),
            Area::Temp => temp_folder_of(&folder.private)?,
            Area::Tools => folder.root.with_file_name(COPIES),
            Area::ConfinedHome => folder.private.join("confined/home"),
            Area::ConfinedTemp => folder.private.join("confined/tmp"),
            Area::ConfinedTools => folder.private.join(SANDBOXED).join(COPIES),
        })
    }

    /// A step may have replaced the folder with a link.
    fn open(self, folder: &StoredFolder, create: bool) -> io::Result<File> {
        let path = self.path(folder).ok_or(io::ErrorKind::NotFound)?;
        let (parent, name) = crate::files::folder_and_name(&path)?;
        if create {
            fs::create_dir_all(parent)?;
        }
        open_inside(parent, Path::new(name), create)
    }
}

/// The head of a job's parts.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct JobHead {
    pub(super) root: PathBuf,
    /// Only a job with unconfined steps has a `TMPDIR`, and has seen its paths.
    pub(super) temp: Option<PathBuf>,
    pub(super) tools: Vec<UnchangedTool>,
    cache_count: usize,
    areas: Vec<Area>,
    /// The private files that mark restored caches, and a home of the job.
    #[serde(alias = "cache_marks")]
    marks: Vec<String>,
    /// The folders that have [`Details`]. An older seal has none.
    #[serde(default)]
    detailed: Vec<Area>,
    /// Whether a list of hard links follows the details.
    #[serde(default)]
    has_hard_links: bool,
}

/// What the archive of a folder does not hold.
struct Details {
    attributes: Vec<u8>,
    git: git_index::Notes,
}

/// A copy of a tool that no step has changed, with its name and its exact version. An older seal lacks that version.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct UnchangedTool(pub(super) Area, pub(super) String, #[serde(default)] pub(super) String);

impl JobHead {
    /// Says how the job differs in the `folder` into which it was restored.
    pub(super) fn warnings(&self, folder: &StoredFolder) -> Vec<String> {
        let moved = |what: &str, old: &Path, new: &Path, advice: &str| {
            let (old, new) = (old.display(), new.display());
            format!(
                "{what} has moved from {old} to {new}, so files and outputs that name the old path are wrong. \
                 Give all workers the same {advice}, or use a `sandbox` or an `image`"
            )
        };
        let mut warnings = Vec::new();
        if self.temp.is_some() && self.root != folder.root {
            warnings.push(moved("the job", &self.root, &folder.root, "`--workspaces`"));
        }
        if self.areas.contains(&Area::Temp)
            && let (Some(old), Some(new)) = (&self.temp, temp_path_of(&folder.private))
            && *old != new
        {
            warnings.push(moved("the job's temporary folder", old, &new, "`TMPDIR`"));
        }
        warnings
    }
}

/// A job's parts, listed for a link.
pub(super) struct ListedJob {
    pub(super) head: JobHead,
    caches: Vec<OmittedCache>,
    details: Vec<Details>,
    hard_links: Vec<u8>,
    listings: Vec<Listing>,
}

impl ListedJob {
    /// `work` lists the job's folder since `began`. `of_work` and `cached` have seen its entries.
    pub(super) fn of(
        folder: &StoredFolder,
        work: &Listing,
        of_work: Collector,
        mut cached: CachedFiles,
        began: SystemTime,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<Self> {
        let (mut areas, mut listings, mut tools) = (Vec::new(), Vec::new(), Vec::new());
        let (of_work, mut links) = (of_work.finish(&open_root(folder)?)?, HardLinks::default());
        let mut attributes = vec![of_work.attributes];
        links.add(of_work.linked)?;
        for area in Area::OUTSIDE {
            let root = match area.open(folder, false) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                root => root?,
            };
            let patterns =
                match area.path(folder).filter(|_| matches!(area, Area::Tools | Area::ConfinedTools)) {
                    Some(copies) => {
                        let changed = changed_copies(&copies, std::time::UNIX_EPOCH, is_cancelled)?;
                        tools.extend(
                            installed(&copies)?
                                .into_iter()
                                .filter(|(name, _)| !changed.contains(name))
                                .map(|(name, exact)| UnchangedTool(area, name, exact)),
                        );
                        changed
                    }
                    None => vec!["*".to_owned()],
                };
            if !patterns.is_empty() {
                let patterns = Vec::from_iter(patterns.iter().map(String::as_str));
                let is_own = |path: &Path, entry: &_| !cached.take(area, path, entry);
                let mut collector = Collector::new(folder)?;
                let mut observe = |found: &Found<'_>| collector.add(found);
                let mut listing =
                    Listing::filtered(root.try_clone()?, &patterns, is_cancelled, &mut observe, is_own)?;
                let collected = collector.finish(&root)?;
                attributes.push(collected.attributes);
                for path in links.add(collected.linked)? {
                    listing.entries.remove(&path);
                }
                listing.make_exact();
                listings.push(listing);
                areas.push(area);
            }
        }
        let git =
            git_index::note(&Vec::from_iter(std::iter::once(work).chain(&listings)), began, is_cancelled)?;
        let details = attributes.into_iter().zip(git).map(|(attributes, git)| Details { attributes, git });
        let caches = cached.omitted();
        let head = JobHead {
            root: folder.root.clone(),
            temp: temp_path_of(&folder.private),
            tools,
            cache_count: caches.len(),
            detailed: [&[Area::Work][..], &areas[..]].concat(),
            has_hard_links: !links.list.is_empty(),
            areas,
            marks: carried_marks(&folder.private)?,
        };
        Ok(Self { head, caches, details: details.collect(), hard_links: links.list, listings })
    }

    /// `folder_bytes` is the size of the files that the seal stores of the job's folder.
    pub(super) fn write(
        &self,
        folder: &StoredFolder,
        folder_bytes: u64,
        output: &mut impl Write,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        let bytes = self.listings.iter().map(Listing::bytes).fold(folder_bytes, u64::saturating_add);
        check_size("job", bytes, folder.bytes_max)?;
        self.caches.iter().try_for_each(|cache| cache.write(output))?;
        for Details { attributes, git } in &self.details {
            for section in [attributes, &git.indexes, &git.tracked] {
                write_section(output, section)?;
            }
        }
        if self.head.has_hard_links {
            write_section(output, &self.hard_links)?;
        }
        for listing in &self.listings {
            let mut archive = tempfile::tempfile_in(&folder.private)?;
            listing.pack(BufWriter::new(&archive), is_cancelled)?;
            output.write_all(&archive.stream_position()?.to_be_bytes())?;
            archive.rewind()?;
            io::copy(&mut archive, output)?;
        }
        Ok(())
    }
}

/// A job's parts in a link. Their archives have not been read yet.
pub(super) struct StoredJob {
    pub(super) head: JobHead,
    pub(super) caches: Vec<OmittedCache>,
    details: Vec<Details>,
    hard_links: Vec<u8>,
}

impl StoredJob {
    pub(super) fn read(head: JobHead, input: &mut impl Read) -> io::Result<Self> {
        let caches = (0..head.cache_count).map(|_| OmittedCache::read(input)).collect::<io::Result<_>>()?;
        let mut details = Vec::new();
        for _ in &head.detailed {
            let attributes = read_section(input)?;
            let git = git_index::Notes { indexes: read_section(input)?, tracked: read_section(input)? };
            details.push(Details { attributes, git });
        }
        let hard_links = if head.has_hard_links { read_section(input)? } else { Vec::new() };
        Ok(Self { head, caches, details, hard_links })
    }

    pub(super) fn skip_areas(&self, input: &mut impl Read) -> io::Result<()> {
        for _ in &self.head.areas {
            let bytes = read_number(input)?;
            io::copy(&mut input.take(bytes), &mut io::sink())?;
        }
        Ok(())
    }

    /// Replaces the job's folders outside its workspace. `archives` has the file of each cache.
    pub(super) fn unpack_areas(
        &self,
        folder: &StoredFolder,
        archives: &[File],
        input: &mut impl Read,
    ) -> io::Result<()> {
        remove(&folder.private.join(caches::NOTES))?;
        self.head.temp.iter().try_for_each(|path| restore_temp_folder(&folder.private, path))?;
        for area in &self.head.areas {
            match (area, area.path(folder)) {
                (Area::Work | Area::Home, Some(path)) => remove(&path)?,
                // The containers of a pod have already mounted these two.
                (Area::ConfinedHome | Area::ConfinedTemp, Some(path)) if path.is_dir() => {
                    empty_folder(&path)?
                }
                _ => {}
            }
            let root = area.open(folder, true)?;
            self.put_back_caches(*area, folder, archives)?;
            let bytes = read_number(input)?;
            let mut archive = input.take(bytes);
            unpack_exactly(&mut archive, root, &|_| false)?;
            io::copy(&mut archive, &mut io::sink())?;
        }
        let mut marks = self.head.marks.iter().filter(|name| is_carried_mark(name));
        marks.try_for_each(|name| File::create(folder.private.join(name)).map(drop))
    }

    /// Call this when all folders have their files. The indexes come last, because they record each change.
    pub(super) fn restore_details(&self, folder: &StoredFolder) -> io::Result<()> {
        let roots = self.head.detailed.iter().map(|area| area.open(folder, false));
        let (roots, mut folders) = (roots.collect::<io::Result<Vec<_>>>()?, Vec::new());
        caches::follow_links(&folder.private, &hard_links::restore(&self.hard_links, &roots)?)?;
        for (root, details) in roots.into_iter().zip(&self.details) {
            attributes::restore(&details.attributes, &root)?;
            folders.push((root, &details.git));
        }
        git_index::update(&folders)
    }

    pub(super) fn put_back_caches(
        &self,
        area: Area,
        folder: &StoredFolder,
        archives: &[File],
    ) -> io::Result<()> {
        for (cache, archive) in
            self.caches.iter().zip(archives).filter(|(cache, _)| cache.origin.area == area)
        {
            let root = if area == Area::Work { open_root(folder) } else { area.open(folder, false) };
            cache.put_back(archive.try_clone()?, root?, folder)?;
        }
        Ok(())
    }
}

fn carried_marks(private: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(private)?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let mut marks = Vec::from_iter(names.filter(|name| is_carried_mark(name)));
    marks.sort_unstable();
    Ok(marks)
}

fn is_carried_mark(name: &str) -> bool {
    let digits = name.strip_prefix(CACHE_MARK).unwrap_or_default();
    name == HOME_MARK
        || (digits.len() == CACHE_MARK_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
}
