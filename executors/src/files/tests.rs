//! Tests packing and unpacking in temporary folders.

use std::process::Command;

use tar::{Archive, Builder, EntryType, Header};
use tempfile::TempDir;

use super::*;

fn unpack(archive: &[u8], target: File, cache: Option<Restoring>) -> io::Result<Unpacked> {
    unpack::unpack(archive, u64::MAX, target, cache)
}

fn shell(folder: &TempDir, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout.escape_ascii().to_string()
}

fn tree(script: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    shell(&folder, script);
    folder
}

fn pack(folder: &TempDir, patterns: &str) -> io::Result<Vec<u8>> {
    let patterns: Vec<String> = patterns.split(' ').map(str::to_owned).collect();
    let mut archive = Vec::new();
    Selection::new(File::open(folder)?, &patterns)?.pack(&mut archive, &|| false)?;
    Ok(archive)
}

fn paths_in(archive: &[u8]) -> String {
    let mut archive = Archive::new(archive);
    let entries = archive.entries().unwrap();
    let mut paths: Vec<_> =
        entries.map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect();
    paths.sort();
    paths.join(" ")
}

#[test]
fn a_tree_arrives_unchanged_even_over_an_older_copy() {
    let source = tree(
        r#"long=$(printf 'ä%.0s' $(seq 110)); mkdir -p empty locked/inner "$long"; seq 99999 > "$long/$long"
        echo a > "$(printf 'new\nline \377*')"; echo b > locked/inner/tool; touch .hidden ./-rf
        echo c > "$(printf '\377')$long"; ln -s ./locked//inner/ short; ln -s "../$long" dangling
        touch -d 2001-02-03 locked/inner/tool locked empty; chmod -R 555 locked; chmod 600 .hidden"#,
    );
    let list = r"find . -mindepth 1 \( -type l -printf '%p %l\n' -o -printf '%p %M %Ts\n' \) \
        -type f -printf '%p %T@\n' -exec cksum {} + | LC_ALL=C sort";
    let (archive, target) = (pack(&source, ".").unwrap(), tree(""));
    for _ in 0..2 {
        assert_eq!(unpack(&archive[..], File::open(&target).unwrap(), None).unwrap().entries, 12);
        assert_eq!(shell(&target, list), shell(&source, list));
    }
    let with_tar = tree("");
    fs::write(target.path().join("archive"), archive).unwrap();
    shell(&with_tar, &format!("tar -xpf '{}/archive'", target.path().display()));
    assert_eq!(shell(&with_tar, list), shell(&source, list));
    for folder in [source, target, with_tar] {
        remove_tree(folder.path()).unwrap();
        assert!(!folder.path().exists());
    }
}

#[test]
fn patterns_select_files_and_whole_folders() {
    let folder = tree("mkdir -p d/e; touch a.js d/b.js d/e/c.js d/x.map; mkfifo d/pipe; ln -s d link");
    for (patterns, expected) in [
        ("./d/", "d d/b.js d/e d/e/c.js d/x.map"),
        ("d/** !**/*.map !d/e", "d/b.js"),
        ("*.js a.js", "a.js"),
        ("**/*.js", "a.js d/b.js d/e/c.js"),
        ("{d/e,f}/*", "d/e/c.js"),
        ("link", "link"),
        ("link/** missing", ""),
    ] {
        assert_eq!(paths_in(&pack(&folder, patterns).unwrap()), expected, "{patterns}");
    }
    for pattern in ["", "../a", "/a", "~/a", "{a"] {
        assert_eq!(pack(&folder, pattern).unwrap_err().kind(), ErrorKind::InvalidInput, "{pattern}");
    }
}

#[test]
fn only_changed_files_are_replaced() {
    let folder = tree("printf new | tee same changed; touch -d 2001-02-03 *; ln -s same link");
    let archive = pack(&folder, ".").unwrap();
    let inodes = shell(&folder, "printf old > changed; touch -r same changed; stat -c %i same link");
    unpack(&archive[..], File::open(&folder).unwrap(), None).unwrap();
    assert_eq!(shell(&folder, "stat -c %i same link; cat changed"), inodes + "new");
}

fn archive_with(kind: EntryType, path: &str, content: &[u8]) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
    header.set_entry_type(kind);
    header.set_mode(0o4755);
    header.set_size(content.len() as u64);
    header.set_cksum();
    let mut archive = Builder::new(Vec::new());
    archive.append(&header, content).unwrap();
    archive.into_inner().unwrap()
}

#[test]
fn nothing_is_written_outside_the_target() {
    let folder = tree("mkdir in out; printf old > out/f; ln -s ../out in/link; ln -s ../out/f in/f");
    let target = folder.path().join("in");
    let write =
        |kind, path: &str| unpack(&archive_with(kind, path, b"new")[..], File::open(&target).unwrap(), None);
    for path in ["../out/f", "link/f", folder.path().join("out/f").to_str().unwrap()] {
        assert_eq!(write(EntryType::Regular, path).unwrap_err().kind(), ErrorKind::InvalidInput, "{path}");
    }
    assert!(write(EntryType::Link, "hard").is_err() && write(EntryType::Directory, "link").is_err());
    assert!(open_inside(&target, Path::new("link/new"), true).is_err());
    write(EntryType::Regular, "f").unwrap();
    assert_eq!(shell(&folder, "cat out/* in/f; stat --printf %a in/f"), "oldnew755");
}

#[test]
fn a_damaged_archive_leaves_no_partial_file() {
    let (folder, content) = (tree(""), vec![b'a'; 2 << 20]);
    let error = |bytes: &[u8]| unpack(bytes, File::open(&folder).unwrap(), None).unwrap_err().to_string();
    assert!(error(&archive_with(EntryType::Regular, "f", &content)[..9000]).contains("ends inside"));
    assert!(error(&archive_with(EntryType::GNULongName, "f", &content)).contains("more than 1 MiB"));
    assert_eq!(shell(&folder, "ls -A"), "");
}

#[test]
fn brackets_match_literally_and_unmatched_patterns_are_reported() {
    let folder = tree("mkdir '[id]' '[user-id]' d; touch '[id]/p' '[user-id]/p' d/p; ln -s d bin");
    let patterns = ["[id]/p", "[user-id]/*", "bin/p", "missing"].map(str::to_owned);
    let survey = Selection::new(File::open(&folder).unwrap(), &patterns).unwrap().measure(&|| false).unwrap();
    assert_eq!(survey.entries, 3);
    assert_eq!(survey.unmatched, [("bin/p".to_owned(), Some("bin".into())), ("missing".to_owned(), None)]);
}

#[test]
fn a_conflict_with_a_folder_is_permanent_and_can_be_found_before_writing() {
    let trees = ["mkdir n; seq 300000 > n/large; ln -s x n/m", "mkdir -p n/m"];
    for (source, target) in [(0, 1), (1, 0)] {
        let (source, target) = (tree(trees[source]), tree(trees[target]));
        let (archive, open) = (pack(&source, "n").unwrap(), |folder| File::open(folder).unwrap());
        unpack::check_conflicts(&archive[..], u64::MAX, &open(&source), &Restoring::default()).unwrap();
        let early = unpack::check_conflicts(&archive[..], u64::MAX, &open(&target), &Restoring::default())
            .unwrap_err();
        let late = unpack(&archive[..], open(&target), None).unwrap_err();
        assert_eq!((late.kind(), late.to_string()), (ErrorKind::InvalidInput, early.to_string()));
    }
}

#[test]
fn an_artifact_follows_named_links_inside_its_folder_and_reports_missing_targets() {
    let folder = tree(
        "mkdir -p store/x/bin; touch store/x/bin/app; ln -s bin store/x/b; ln -s store/x result
        ln -s /seen/result/bin absolute; ln -s .. up; ln -s /elsewhere out; ln -s loop loop",
    );
    for (patterns, expected, dangling) in [
        ("result/", "result result/b result/bin result/bin/app", None),
        ("result/**", "result/b result/bin result/bin/app", None),
        ("result/b/app absolute/*", "absolute/app result/b/app", None),
        ("**/app", "store/x/bin/app", None),
        ("result", "result", Some("result")),
        ("store/x/* !**/bin", "store/x/b", Some("store/x/b")),
        ("out/", "out", Some("out")),
        ("up/* loop/**", "", None),
    ] {
        let patterns: Vec<String> = patterns.split(' ').map(str::to_owned).collect();
        let selection = Selection::new(File::open(&folder).unwrap(), &patterns).unwrap();
        let (selection, mut archive) = (selection.following_links("/seen".into()), Vec::new());
        selection.pack(&mut archive, &|| false).unwrap();
        assert_eq!(paths_in(&archive), expected, "{patterns:?}");
        assert_eq!(
            selection.measure(&|| false).unwrap().dangling.text().as_deref(),
            dangling,
            "{patterns:?}"
        );
    }
}

#[test]
fn only_files_with_other_content_count_as_replaced() {
    let archive = pack(&tree("printf new | tee same changed added"), ".").unwrap();
    let target = tree("printf new > same; printf old > changed; touch -d 2001-02-03 *");
    let unpacked = unpack(&archive[..], File::open(&target).unwrap(), None).unwrap();
    assert_eq!(unpacked.replaced.text().as_deref(), Some("changed"));
}

#[test]
fn the_hash_of_key_files_depends_only_on_their_names_and_contents() {
    let hash = |script: &str| {
        let folder = tree(script);
        let selection = Selection::new(File::open(&folder).unwrap(), &["*.lock".to_owned()]).unwrap();
        selection.following_links("/seen".into()).hash(&|| false).ok()
    };
    let first = hash("echo 1 > a.lock; echo 2 > b.lock").unwrap();
    assert_eq!(hash("echo 2 > b.lock; echo 1 > real; ln -s real a.lock; touch -d 2001-02-03 *"), Some(first));
    assert_ne!(hash("echo 2 > a.lock; echo 1 > b.lock").unwrap(), first);
    assert_ne!(hash("echo 1 > a.lock; echo 2 > c.lock").unwrap(), first);
    assert_eq!([hash("touch other"), hash("ln -s ../outside a.lock")], [None, None]);
}

#[test]
fn late_times_move_before_the_limit_and_keep_their_order() {
    let source = tree("touch -d @500 d; touch -d @999 c; touch -d @90000 b; touch -d @90000.001 a");
    let (target, limit) = (tree(""), std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_000));
    let cache = super::Restoring { before: Some(limit), ..Default::default() };
    unpack(&pack(&source, ".").unwrap()[..], File::open(&target).unwrap(), Some(cache)).unwrap();
    let times =
        ["d", "c", "b", "a"].map(|name| target.path().join(name).metadata().unwrap().modified().unwrap());
    assert!(times.is_sorted_by(|earlier, later| earlier < later) && times[3] < limit, "{times:?}");
    assert_eq!(shell(&target, "stat --printf %Y d"), "500");
}

#[test]
fn hard_links_and_holes_do_not_multiply_in_a_cache() {
    let source = tree(
        "mkdir a b; seq 99999 > a/f; ln a/f a/g; ln a/f b/h; truncate -s 40M hole; cp hole tail; echo >> tail",
    );
    let selection = Selection::new(File::open(&source).unwrap(), &[".".to_owned()]).unwrap();
    assert!(!selection.measure(&|| false).unwrap().has_hard_links);
    let (selection, mut archive, mut stored) = (selection.keeping_hard_links(true), Vec::new(), Vec::new());
    let survey = selection.measure(&|| false).unwrap();
    selection.pack(&mut archive, &|| false).unwrap();
    assert!(survey.has_hard_links && (survey.bytes..(81 << 20)).contains(&(archive.len() as u64)));
    compression::compress(archive.chunks(100_000).map(<[u8]>::to_vec), &mut stored).unwrap();
    assert!(stored.len() < 200_000, "{}", stored.len());
    let (target, list) = (tree(""), "ls -AR; stat -c '%h %s' */* hole; cksum */* tail; du -sm");
    for _ in 0..2 {
        let input = compression::decompressed(&stored[..]).unwrap();
        unpack::unpack(input, archive.len() as u64, File::open(&target).unwrap(), Some(Restoring::default()))
            .unwrap();
        assert_eq!(shell(&target, list), shell(&source, list));
    }
}

#[test]
fn a_hard_link_reaches_neither_the_outside_nor_the_checkout() {
    let folder = tree("mkdir in out; touch out/f in/source in/built; ln -s ../out in/link");
    let outside = folder.path().join("out/f");
    for first in ["../out/f", "link/f", outside.to_str().unwrap(), "./source", "built"] {
        let (mut archive, mut header) = (Builder::new(Vec::new()), Header::new_gnu());
        header.set_entry_type(EntryType::Link);
        header.set_size(0);
        archive.append_link(&mut header, "new", first).unwrap();
        let cache = Restoring { kept: Sources::new(b"source"), ..Restoring::default() };
        let unpacked = unpack(
            &archive.into_inner().unwrap(),
            File::open(folder.path().join("in")).unwrap(),
            Some(cache),
        );
        assert_eq!(
            [unpacked.is_ok(), folder.path().join("in/new").exists()],
            [first == "built"; 2],
            "{first}"
        );
    }
}

#[test]
fn a_file_beyond_the_stated_size_is_refused_before_it_is_read() {
    let (folder, archive) = (tree(""), archive_with(EntryType::Regular, "f", &[1; 9000]));
    let error = unpack::unpack(&archive[..512], 9000, File::open(&folder).unwrap(), None).unwrap_err();
    assert!(error.to_string().contains("more than its stated 9000 bytes"), "{error}");
}

#[test]
fn a_partly_unpacked_cache_stays_marked_until_it_is_complete() {
    let (archive, target) = (pack(&tree("echo >a; seq 9999 >b"), ".").unwrap(), tree(""));
    let marker = target.path().join("markers/archive");
    for (length, is_partial) in [(archive.len() / 2, true), (archive.len(), false)] {
        let cache = Restoring { unfinished: Some(marker.clone()), ..Restoring::default() };
        let unpacked = unpack(&archive[..length], File::open(&target).unwrap(), Some(cache));
        let is_reported = unpacked.is_err_and(|error| error.downcast::<PartlyUnpacked>().is_ok());
        assert_eq!([is_reported, marker.exists(), !target.path().join("b").exists()], [is_partial; 3]);
    }
}

/// Unpacks half of a cache in a shared folder, runs the script there, and completes the cache.
fn complete_after(script: &str) -> (tempfile::TempDir, std::io::Result<()>) {
    let files = tree("printf 1 >a; seq 9999 >b; printf 3 >c; mkdir d; printf 4 >d/e");
    let (archive, target) = (pack(&files, ".").unwrap(), tree(""));
    let (folder, stored) = (File::open(&target).unwrap(), tempfile::NamedTempFile::new().unwrap());
    fs::write(&stored, &archive).unwrap();
    let journal = Journal::begin(&folder, stored.as_file(), false, &Restoring::default()).unwrap();
    unpack(&archive[..archive.len() / 2], File::open(&target).unwrap(), None).unwrap_err();
    drop(journal);
    shell(&target, script);
    (target, Journal::complete_in(&folder, &Restoring::default()))
}

#[test]
fn an_interrupted_cache_in_a_shared_folder_is_completed_and_keeps_newer_files() {
    let (target, completed) = complete_after("test ! -e c; printf newer >a; printf file >d");
    completed.unwrap();
    assert_eq!(shell(&target, "echo $(ls -A) $(cat a c d) $(wc -l <b)"), r"a b c d newer3file 9999\n");
}

#[test]
fn a_full_disk_stays_a_fault_of_the_worker_while_a_cache_is_completed() {
    let error = journal::incomplete(&fs::write("/dev/full", "x").unwrap_err());
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    assert!(crate::faults::lacks_space(&error.to_string()) && PartlyUnpacked::caused(&error));
}

#[test]
fn a_cache_that_cannot_be_completed_fails_each_step_with_a_cache() {
    let (target, completed) = complete_after("truncate -s 9000 .orc-unpacking");
    assert!(completed.unwrap_err().to_string().contains("the cache's files and .orc-unpacking"));
    Journal::complete_in(&File::open(&target).unwrap(), &Restoring::default()).unwrap_err();
}

#[tokio::test]
async fn a_cancel_leaves_no_part_of_a_cache_in_a_shared_folder() {
    let (target, stored) = (tree(""), tempfile::NamedTempFile::new().unwrap());
    tokio::fs::write(&stored, pack(&tree("seq 99999 >a; touch b"), ".").unwrap()).await.unwrap();
    let content = Content {
        source: Source::Verified(stored.into_file()),
        is_compressed: false,
        bytes_max: u64::MAX,
        floor: None,
    };
    let cache = Restoring { is_shared: true, is_absent: true, ..Restoring::default() };
    receive(content, File::open(&target).unwrap(), Some(cache), &0.into(), async {}).await.unwrap();
    assert_eq!(shell(&target, "echo $(ls -A)"), r"a b\n");
}

#[test]
fn a_cache_that_fails_before_its_first_write_is_only_a_miss() {
    let archive = pack(&tree("mkdir d; seq 9999 >d/a"), ".").unwrap();
    for (present, expected) in
        [("mkdir d", [false, false]), ("", [true, true]), ("mkdir d marker", [false, true])]
    {
        let target = tree(present);
        let marker = target.path().join("marker");
        let cache = Restoring { unfinished: Some(marker.clone()), ..Restoring::default() };
        let unpacked = unpack(&archive[..archive.len() / 2], File::open(&target).unwrap(), Some(cache));
        let is_partial = unpacked.is_err_and(|error| error.downcast::<PartlyUnpacked>().is_ok());
        assert_eq!([is_partial, marker.exists()], expected, "{present}");
    }
}

#[test]
fn entries_are_packed_in_the_order_of_their_names() {
    let archive = pack(&tree("touch c f a e b d"), ".").unwrap();
    let mut archive = Archive::new(&archive[..]);
    assert_eq!(
        Vec::from_iter(archive.entries().unwrap().map(|entry| entry.unwrap().path_bytes()[0])),
        b"abcdef"
    );
}

#[test]
fn a_hard_link_to_a_newly_committed_file_is_noticed_before_unpacking() {
    let (source, paths, mut archive) =
        (tree("mkdir gen; touch gen/a; ln gen/a gen/b"), ["gen".to_owned()], Vec::new());
    let selection = Selection::new(File::open(&source).unwrap(), &paths).unwrap();
    selection.keeping_hard_links(true).pack(&mut archive, &|| false).unwrap();
    for (committed, is_checked, is_outdated) in
        [("gen/a", true, true), ("gen/b", true, false), ("a", false, false)]
    {
        let kept = Sources::new(committed.as_bytes());
        assert_eq!(kept.may_match(&Patterns::new(&paths).unwrap()), is_checked);
        let cache = Restoring { kept, ..Restoring::default() };
        let checked = unpack::check_conflicts(&archive[..], u64::MAX, &File::open(&source).unwrap(), &cache);
        assert_eq!(
            checked.err().map(|error| error.downcast::<LinkToSource>().unwrap()).is_some(),
            is_outdated
        );
    }
}

#[test]
fn links_that_patterns_name_are_told_from_those_inside_a_folder() {
    let folder =
        tree("mkdir -p p/a env; ln -s real out; ln -s ../../real p/a/out; ln -s /usr/python env/python");
    for (patterns, expected) in [
        ("out", "out /seen/real"),
        ("out/**/*.o", "out /seen/real"),
        ("out/debug", "out /seen/real"),
        ("p/*/out/**", "p/a/out /seen/real"),
        ("**/out !p", "out /seen/real"),
        ("env/python", "env/python /usr/python"),
        (". env env/** p", ""),
    ] {
        let patterns: Vec<String> = patterns.split(' ').map(str::to_owned).collect();
        let selection = Selection::new(File::open(&folder).unwrap(), &patterns).unwrap();
        let links = selection.named_links(Path::new("/seen"), &|| false).unwrap();
        let shown = links.iter().map(|(link, target)| format!("{} {}", link.display(), target.display()));
        assert_eq!(Vec::from_iter(shown).join(", "), expected, "{patterns:?}");
    }
}
