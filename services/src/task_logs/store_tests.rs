//! Tests of the log store: size limits, notices about deleted lines, restarts, and waiting readers.

use orc_api::LogStream;
use orc_domain::{NodeId, RunId, StepIx};
use tempfile::TempDir;
use uuid::Uuid;

use super::*;
use crate::task_logs::{
    Answer, FoundLine, LineFilter, LogCursor, Owner, Record, index::LogFile, limits::LogKind, merge_nodes,
    pack::Packed, read, spans::Places,
};

impl LogStore {
    async fn read(&self, request: Request) -> Answer {
        read::answer(Places { local: Some(self), stored: None }, &request).await
    }
}

const RUN: Owner = Owner::Run(RunId(Uuid::from_u128(1)));
const OTHER: Owner = Owner::Run(RunId(Uuid::from_u128(2)));
const PATIENCE: Duration = Duration::from_secs(50);

fn limits(owner_bytes: u64, total_bytes: u64) -> LogLimits {
    LogLimits { owner_bytes: Some(owner_bytes), total_bytes, ..LogLimits::default() }
}

fn store(folder: &TempDir, limits: LogLimits) -> Arc<LogStore> {
    LogStore::open(folder.path().join("logs"), limits, &Jobs::default()).expect("a folder")
}

fn record(at: u64, step: StepIx, text: &str) -> Record {
    Record { at, step: Some(step), task: None, attempt: 1, stream: LogStream::Stdout, text: text.to_owned() }
}

fn append(store: &LogStore, owner: Owner, texts: &[&str]) {
    let records = texts.iter().map(|text| record(5, 0, text)).collect();
    store.append(Batch { owner, records, kind: LogKind::Plain }).expect("the queue has space");
}

fn wanted(limit: usize) -> LineFilter {
    LineFilter { limit, tail: false, ..LineFilter::default() }
}

async fn found(store: &Arc<LogStore>, after: u64, wanted: LineFilter) -> (Vec<FoundLine>, u64, bool) {
    let request = Request { after: vec![(RUN, after)], wanted, wait: Duration::ZERO };
    match store.read(request).await {
        Answer::Lines { lines, upto, more, .. } => (lines, upto[0].1, more),
        Answer::Failed => panic!("the log cannot be read"),
    }
}

async fn texts(store: &Arc<LogStore>, after: u64, wanted: LineFilter) -> Vec<String> {
    found(store, after, wanted).await.0.into_iter().map(|found| found.record.text).collect()
}

async fn written(store: &LogStore) {
    let flushed = async {
        while !store.flush().await {
            tokio::task::yield_now().await;
        }
    };
    timeout(PATIENCE, flushed).await.expect("the lines are written");
}

/// Waits until the log is thinned to this size.
async fn until_counted(store: &LogStore, bytes_max: u64) {
    written(store).await;
    let counted = || store.index.lock().files(RUN).iter().map(LogFile::counted_bytes).sum::<u64>();
    let mut grown = store.grown.clone();
    while counted() > bytes_max {
        timeout(PATIENCE, grown.changed()).await.expect("the log shrinks").expect("a writer");
    }
}

/// Checks that `kept` has all `count` lines, or a head, an exact notice and a tail. Returns the notice.
fn gap(kept: &[String], count: usize, line: impl Fn(usize) -> String) -> Option<String> {
    let Some(head) = kept.iter().position(|text| text.contains("dropped here")) else {
        assert!(kept.iter().cloned().eq((0..count).map(line)), "{} of {count} lines", kept.len());
        return None;
    };
    let (notice, tail) = (&kept[head], kept.len() - head - 1);
    assert!(
        head > 0 && tail > 0 && notice.starts_with(&format!("{} lines", count - head - tail)),
        "{head}, {tail}: {notice}"
    );
    assert!(
        kept[..head]
            .iter()
            .chain(&kept[head + 1..])
            .cloned()
            .eq((0..head).chain(count - tail..count).map(line))
    );
    Some(notice.clone())
}

#[tokio::test]
async fn accepted_lines_can_be_read_immediately_and_in_pages() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, LogLimits::default());
    append(&store, RUN, &["a", "b"]);
    append(&store, OTHER, &["elsewhere"]);
    append(&store, RUN, &["c"]);
    let (first, _, more) = found(&store, 0, wanted(2)).await;
    assert!(more && first.len() == 2);
    let (rest, upto, more) = found(&store, first[1].to, wanted(2)).await;
    assert_eq!((rest[0].record.text.as_str(), rest[0].to, more), ("c", upto, false));
    assert_eq!(texts(&store, upto, wanted(2)).await, [""; 0]);
    assert_eq!(texts(&store, 0, LineFilter { tail: true, ..wanted(2) }).await, ["b", "c"]);
}

#[tokio::test]
async fn a_read_includes_all_lines_accepted_before_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, LogLimits::default());
    for number in 0..50 {
        append(&store, RUN, &vec!["many of them"; 1000]);
        append(&store, RUN, &[&format!("the last of {number}")]);
        let last = texts(&store, 0, LineFilter { tail: true, ..wanted(1) }).await;
        assert_eq!(last, [format!("the last of {number}")]);
    }
}

#[tokio::test]
async fn lines_are_chosen_by_step_and_text() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, LogLimits::default());
    let records = vec![record(1, 0, "load"), record(2, 1, "train"), record(3, 1, "loss 0.5")];
    store.append(Batch { owner: RUN, records, kind: LogKind::Plain }).expect("the queue has space");
    assert_eq!(
        texts(&store, 0, LineFilter { steps: Some(vec![1]), ..wanted(9) }).await,
        ["train", "loss 0.5"]
    );
    assert_eq!(
        texts(&store, 0, LineFilter { text: Some("lo".into()), ..wanted(9) }).await,
        ["load", "loss 0.5"]
    );
    let (_, upto, more) = found(&store, 0, LineFilter { text: Some("nowhere".into()), ..wanted(1) }).await;
    assert_eq!((texts(&store, upto, wanted(9)).await, more), (vec![], false), "the whole log was searched");
}

#[tokio::test]
async fn a_long_plain_log_loses_its_middle_and_says_how_many() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, limits(20_000, 1 << 30));
    for number in 0..1000 {
        append(&store, RUN, &[&format!("line {number}")]);
        append(&store, OTHER, &["x"]);
    }
    let kept = texts(&store, 0, wanted(9999)).await;
    assert!(gap(&kept, 1000, |number| format!("line {number}")).is_some());
    let files = store.index.lock().files(RUN);
    let thinned = fs::read_to_string(files[0].path(&store.folder, RUN)).expect("plain text");
    assert!(thinned.lines().all(|line| line.starts_with(r#"{"to":"#)), "release 0.2.0 needs each offset");
    assert!(files.len() <= 2 && !files.iter().any(LogFile::is_block));
    let on_disk: u64 = std::fs::read_dir(folder.path().join("logs"))
        .expect("the folder")
        .map(|entry| entry.expect("an entry").metadata().expect("metadata").len())
        .sum();
    assert!((10_000..2 * 20_000).contains(&on_disk), "{on_disk} bytes of two logs");
    assert!(
        texts(&store, files[0].start + 10_000, wanted(1)).await[0].contains("were dropped"),
        "a slow reader sees a line about the gap"
    );
    assert_eq!(texts(&store, 0, LineFilter { tail: true, ..wanted(1) }).await, ["line 999"]);
}

#[tokio::test]
async fn logs_are_limited_in_total_size_and_age() {
    let folder = tempfile::tempdir().expect("a folder");
    let opened = store(&folder, limits(1 << 20, 8 * 4096));
    append(&opened, RUN, &["the first"]);
    opened.flush().await;
    for number in 10..30 {
        append(&opened, Owner::Run(RunId(Uuid::from_u128(number))), &["x"]);
        opened.flush().await;
    }
    let files = || std::fs::read_dir(folder.path().join("logs")).expect("the folder").count() - 1;
    append(&opened, OTHER, &["the last"]);
    opened.flush().await;
    // The writer thread deletes old files only after it has finished a burst of writes, so wait for the
    // deletion.
    let removed = async {
        while files() > 8 {
            opened.flush().await;
        }
    };
    timeout(Duration::from_secs(20), removed).await.expect("old logs are removed in time");
    assert!(files() > 0);
    assert_eq!(texts(&opened, 0, wanted(9)).await, [""; 0], "the oldest log is gone");
    drop(opened);
    for entry in std::fs::read_dir(folder.path().join("logs")).expect("the folder") {
        let file = std::fs::File::options().append(true).open(entry.expect("an entry").path());
        file.expect("a log").set_modified(std::time::UNIX_EPOCH).expect("an old log");
    }
    let again = store(&folder, LogLimits::default());
    again.flush().await;
    assert_eq!(files(), 0, "all files are too old");
}

#[tokio::test]
async fn a_restart_keeps_complete_lines_and_skips_partial_ones() {
    let folder = tempfile::tempdir().expect("a folder");
    let before = store(&folder, limits(8_000, 1 << 30));
    append(&before, RUN, &["a", "b"]);
    before.flush().await;
    let (_, upto, _) = found(&before, 0, wanted(9)).await;
    let path = before.index.lock().files(RUN)[0].path(&before.folder, RUN);
    drop(before);
    let mut text = std::fs::read(&path).expect("the log");
    text.extend(br#"{"at":9,"att"#);
    std::fs::write(&path, &text).expect("written");

    let after = store(&folder, limits(8_000, 1 << 30));
    assert_eq!(texts(&after, 0, wanted(9)).await, ["a", "b"]);
    append(&after, RUN, &["c"]);
    assert_eq!(texts(&after, 0, wanted(9)).await, ["a", "b", "c"]);
    assert_eq!(texts(&after, upto, wanted(9)).await, ["c"], "offsets stay valid after a restart");
    for number in 0..200 {
        append(&after, RUN, &[&format!("more {number}")]);
    }
    let kept = texts(&after, 0, wanted(999)).await;
    assert_eq!(kept[..3], ["a", "b", "c"]);
    assert!(gap(&kept[3..], 200, |number| format!("more {number}")).is_some());
}

#[tokio::test]
async fn a_reader_waits_for_the_next_line() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, LogLimits::default());
    let request =
        Request { after: vec![(RUN, 0), (OTHER, 0)], wanted: wanted(9), wait: Duration::from_secs(20) };
    let waits = tokio::spawn({
        let store = store.clone();
        async move { store.read(request).await }
    });
    tokio::task::yield_now().await;
    append(&store, OTHER, &["there"]);
    match waits.await.expect("no panic") {
        Answer::Lines { lines, .. } => assert_eq!(lines[0].record.text, "there"),
        Answer::Failed => panic!("the log cannot be read"),
    }
}

#[tokio::test]
async fn lines_are_rejected_when_the_queue_is_full() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, LogLimits::default());
    let records = || vec![record(1, 0, &"x".repeat(QUEUE_BYTES_MAX))];
    assert_eq!(store.append(Batch { owner: RUN, records: records(), kind: LogKind::Plain }), Err(Overloaded));
    assert_eq!(store.queued.load(Ordering::Acquire), 0, "the memory is released");
    append(&store, RUN, &["small"]);
    assert_eq!(texts(&store, 0, wanted(9)).await, ["small"]);
}

#[tokio::test]
async fn a_writer_that_waits_for_the_queue_loses_no_line() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, LogLimits::default());
    let text = "x".repeat(1000);
    // Send more batches than the queue holds, faster than they can be written.
    for at in 0..8000 {
        let batch = Batch { owner: RUN, records: vec![record(at, 0, &text)], kind: LogKind::Compressed };
        store.append_or_wait(batch, Duration::from_secs(20)).await.expect("the queue drains in time");
    }
    let (mut times, mut after) = (Vec::new(), 0);
    while times.len() < 8000 {
        let (lines, upto, _) = found(&store, after, wanted(8000)).await;
        assert!(!lines.is_empty(), "{} lines", times.len());
        times.extend(lines.iter().map(|found| found.record.at));
        after = upto;
    }
    assert!(times.into_iter().eq(0..8000));
}

#[tokio::test]
async fn a_follower_of_a_cut_or_deleted_log_waits_for_the_next_line() {
    for deleted in [false, true] {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join(format!("{RUN}.0.0.log"));
        std::fs::write(&path, br#"{"at":9,"att"#).expect("written");
        let store = LogStore::open(folder.path().to_owned(), LogLimits::default(), &Jobs::default())
            .expect("a folder");
        if deleted {
            std::fs::remove_file(&path).expect("deleted");
        }
        let (_, upto, _) = found(&store, 0, wanted(9)).await;
        let request = Request { after: vec![(RUN, upto)], wanted: wanted(9), wait: Duration::ZERO };
        assert!(!store.has_more(&request), "deleted: {deleted}");
        append(&store, RUN, &["next"]);
        assert_eq!(texts(&store, upto, wanted(9)).await, ["next"], "deleted: {deleted}");
        assert_eq!(texts(&store, 0, wanted(9)).await[0].contains("were lost"), deleted);
    }
}

/// Reads all pages of a log on several nodes. Returns the texts, oldest first, and the last page's total.
async fn all_pages(stores: &[Arc<LogStore>], mut wanted: LineFilter) -> (Vec<String>, Option<u64>) {
    let (mut pages, mut cursor) = (Vec::new(), LogCursor::default());
    for _ in 0..10_000 {
        let mut answers = Vec::new();
        for (node, store) in (1..).map(NodeId).zip(stores) {
            let request =
                Request { after: cursor.on(node, &[RUN]), wanted: wanted.clone(), wait: Duration::ZERO };
            answers.push((node, Some(store.read(request).await)));
        }
        let page = merge_nodes(answers, &wanted, &mut cursor);
        assert!(page.lines.len() <= wanted.limit);
        let texts: Vec<String> = page.lines.into_iter().map(|(_, found)| found.record.text).collect();
        pages.insert(if wanted.tail { 0 } else { pages.len() }, texts);
        match page.previous {
            Some(previous) => (cursor, wanted.before) = (previous, true),
            None if page.more && !wanted.tail => {}
            None => return (pages.concat(), page.total),
        }
    }
    panic!("the pages do not end");
}

#[tokio::test]
async fn backward_pages_have_the_lines_of_forward_pages() {
    for seed in 0..12 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let folders = [(); 3].map(|()| tempfile::tempdir().expect("a folder"));
        // The first node drops lines, and long lines fill pages before their limit.
        let (kind, size) = if seed < 6 { (LogKind::Plain, 200_000) } else { (LogKind::Compressed, 25_000) };
        let sizes = [size, 1 << 30, 1 << 30];
        let stores: Vec<_> =
            folders.iter().zip(sizes).map(|(folder, size)| store(folder, limits(size, 1 << 30))).collect();
        for number in 0..600 {
            let padding = if rng.u8(..4) == 0 { "x".repeat(rng.usize(..16_000)) } else { String::new() };
            let text = format!("{number} {}{padding}", ["plain", "a \"quote\"", "stdout é"][rng.usize(..3)]);
            let records = vec![record(number / 3, rng.u16(..2), &text)];
            stores[rng.usize(..4).min(2)]
                .append(Batch { owner: RUN, records, kind })
                .expect("the queue has space");
        }
        for store in &stores {
            written(store).await;
        }
        let limit = [7, 100, 5_000][usize::try_from(seed % 3).expect("small")];
        let text = [None, Some("\"quote"), Some("stdout"), Some("nowhere")]
            [usize::try_from(seed % 4).expect("small")];
        let filter =
            LineFilter { text: text.map(String::from), steps: rng.bool().then(|| vec![1]), ..wanted(limit) };
        let (forwards, _) = all_pages(&stores, filter.clone()).await;
        let (backwards, total) = all_pages(&stores, LineFilter { tail: true, count: true, ..filter }).await;
        assert!(backwards == forwards, "seed {seed}: {} lines, not {}", backwards.len(), forwards.len());
        let stored: Vec<_> = forwards.iter().filter(|line| !line.contains("were dropped")).collect();
        assert!(stored.iter().all(|line| line.contains(text.unwrap_or_default())), "seed {seed}");
        assert_eq!(
            (total, stored.is_empty()),
            (Some(stored.len() as u64), text == Some("nowhere")),
            "seed {seed}"
        );
    }
}

#[tokio::test]
async fn the_step_with_the_most_lines_loses_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let before = store(&folder, limits(1_500_000, 1 << 30));
    append(&before, RUN, &["test_a failed", "1 failed"]);
    let cursor = found(&before, 0, wanted(1)).await.1;
    let noise: Vec<String> = (0..3_000).map(|number| format!("{number:01000}")).collect();
    for lines in noise.chunks(100) {
        let records = lines.iter().map(|text| record(6, 1, text)).collect();
        before.append(Batch { owner: RUN, records, kind: LogKind::Plain }).expect("the queue has space");
    }
    until_counted(&before, 1_500_000).await;
    drop(before);
    let stores = [store(&folder, LogLimits::default())];
    assert_eq!(texts(&stores[0], cursor, wanted(1)).await, ["1 failed"], "cursors stay valid");
    for tail in [false, true] {
        let (lines, _) = all_pages(&stores, LineFilter { tail, ..wanted(400) }).await;
        assert_eq!(lines[..2], ["test_a failed", "1 failed"]);
        assert!(gap(&lines[2..], noise.len(), |number| noise[number].clone()).is_some());
    }
    assert_eq!(texts(&stores[0], 0, LineFilter { steps: Some(vec![0]), ..wanted(9) }).await.len(), 2);
}

#[tokio::test]
async fn many_short_attempts_of_one_step_leave_room_for_other_steps() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, limits(20_000, 1 << 30));
    append(&store, RUN, &["early"]);
    let records = (1..=500).map(|attempt| Record { attempt, ..record(6, 1, "x") }).collect();
    store.append(Batch { owner: RUN, records, kind: LogKind::Plain }).expect("the queue has space");
    let lines = texts(&store, 0, wanted(999)).await;
    assert_eq!(lines[0], "early");
    assert!(gap(&lines[1..], 500, |_| "x".to_owned()).is_some());
}

#[tokio::test]
async fn lines_that_could_not_be_written_are_counted() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, LogLimits::default());
    fs::remove_dir_all(&store.folder).expect("removed");
    append(&store, RUN, &["a", "b"]);
    store.flush().await;
    fs::create_dir(&store.folder).expect("created");
    assert!(texts(&store, 0, wanted(9)).await[0].starts_with("2 lines were dropped"));
}

#[tokio::test]
async fn a_rotated_file_of_an_older_release_reports_the_lines_before_it() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::create_dir(folder.path().join("logs")).expect("created");
    let line = serde_json::to_string(&record(5, 0, "kept")).expect("JSON") + "\n";
    fs::write(folder.path().join(format!("logs/{RUN}.400.9.log")), line).expect("written");
    let lines = texts(&store(&folder, LogLimits::default()), 0, wanted(9)).await;
    assert!(lines[0].starts_with("9 lines were dropped") && lines[1] == "kept", "{lines:?}");
}

#[tokio::test]
async fn consecutive_losses_share_one_notice() {
    let folder = tempfile::tempdir().expect("a folder");
    let paths = ["0", "100"].map(|start| folder.path().join(format!("logs/{RUN}.{start}.0.log")));
    fs::create_dir(folder.path().join("logs")).expect("created");
    paths.iter().for_each(|path| fs::write(path, "x").expect("written"));
    let store = store(&folder, LogLimits::default());
    paths.iter().for_each(|path| fs::remove_file(path).expect("removed"));
    for tail in [false, true] {
        assert_eq!(texts(&store, 0, LineFilter { tail, ..wanted(9) }).await.len(), 1);
    }
}

/// 80 characters that hardly compress.
fn random_line(number: usize) -> String {
    let mut rng = fastrand::Rng::with_seed(number as u64);
    [(); 5].map(|()| format!("{:016x}", rng.u64(..))).concat()
}

async fn print(store: &LogStore, step: StepIx, lines: impl Iterator<Item = String>) {
    let records = lines.map(|text| record(5, step, &text)).collect();
    store
        .append_or_wait(Batch { owner: RUN, records, kind: LogKind::Compressed }, PATIENCE)
        .await
        .expect("space");
}

async fn of_step(store: &Arc<LogStore>, step: StepIx) -> Vec<String> {
    written(store).await;
    all_pages(std::slice::from_ref(store), LineFilter { steps: Some(vec![step]), ..wanted(5_000) }).await.0
}

#[tokio::test]
async fn sixteen_steps_with_five_thousand_lines_keep_all_of_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let before = store(&folder, LogLimits::default());
    for step in 0..16 {
        print(&before, step, (0..5_000).map(random_line)).await;
    }
    written(&before).await;
    let after = store(&folder, LogLimits::default());
    assert!(after.index.lock().bytes() < 5 << 20);
    let (lines, _) = all_pages(&[after], wanted(5_000)).await;
    assert_eq!(gap(&lines, 80_000, |number| random_line(number % 5_000)), None);
}

#[tokio::test]
async fn noisy_steps_keep_their_head_and_tail_and_a_quiet_step_keeps_everything() {
    for (noisy, setting) in [(1, "bytes-per-step"), (5, "bytes-per-run")] {
        let folder = tempfile::tempdir().expect("a folder");
        let store = store(&folder, LogLimits { step_bytes: Some(60_000), ..limits(150_000, 1 << 30) });
        for round in 0..100 {
            print(&store, 0, std::iter::once(random_line(round))).await;
            for step in 1..=noisy {
                let numbers = (round * 30..).take(30);
                print(&store, step, numbers.map(|number| random_line(number * 8 + usize::from(step)))).await;
            }
        }
        assert_eq!(gap(&of_step(&store, 0).await, 100, random_line), None);
        let notice = gap(&of_step(&store, 1).await, 3_000, |number| random_line(number * 8 + 1));
        assert!(notice.expect("a gap").contains(setting));
        until_counted(&store, 160_000).await;
    }
}

#[tokio::test]
async fn lines_that_compress_extremely_well_are_bounded_too() {
    let folder = tempfile::tempdir().expect("a folder");
    let (store, line) = (store(&folder, limits(1 << 20, 1 << 30)), |number: usize| format!("{number:08000}"));
    for round in 0..30 {
        print(&store, 0, (round * 100..).take(100).map(line)).await;
    }
    until_counted(&store, 1 << 20).await;
    let kept = of_step(&store, 0).await;
    assert!(gap(&kept, 3_000, line).is_some() && kept.len() * 8_000 < 8 << 20);
    assert_eq!(
        fs::read_dir(&store.folder).expect("the folder").count() - 1,
        store.index.lock().files(RUN).len()
    );
}

#[tokio::test]
async fn a_plain_log_continues_compressed_and_only_changed_blocks_are_stored_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, limits(200_000, 1 << 30));
    (0..100).for_each(|number| append(&store, RUN, &[&random_line(number)]));
    let mut shipped = Vec::new();
    for numbers in [100..3_000, 3_000..6_000, 6_000..6_000] {
        print(&store, 0, numbers.map(random_line)).await;
        written(&store).await;
        let mut packed = Packed::default();
        let (reached, _) = packed.add_new_lines(&store).await.expect("readable files");
        store.index.lock().mark_stored(&reached);
        assert!(packed.bytes.len() < 200_000, "blocks stay compressed");
        shipped.push(packed.pieces);
    }
    assert!(gap(&of_step(&store, 0).await, 6_000, random_line).is_some());
    assert!(shipped[1][0].start > shipped[0][0].end && shipped[2].is_empty());
    for old in shipped[0].iter().filter(|old| old.start >= shipped[1][0].start) {
        assert!(
            shipped[1].iter().any(|new| new.start <= old.start && old.end <= new.end),
            "{old:?} is replaced"
        );
    }
}

#[tokio::test]
async fn a_damaged_block_is_reported_and_does_not_prevent_thinning() {
    for length in [0, 100] {
        let folder = tempfile::tempdir().expect("a folder");
        let before = store(&folder, limits(50_000, 1 << 30));
        print(&before, 0, (0..200).map(random_line)).await;
        written(&before).await;
        let path = before.index.lock().files(RUN)[0].path(&before.folder, RUN);
        fs::File::options().write(true).open(path).expect("a block").set_len(length).expect("cut");
        let after = store(&folder, limits(50_000, 1 << 30));
        print(&after, 0, (200..3_000).map(random_line)).await;
        let lines = of_step(&after, 0).await;
        assert!(lines[0].contains("were lost") && lines.len() < 1_500, "{}", lines[0]);
        assert_eq!(lines.last(), Some(&random_line(2_999)));
    }
}

#[tokio::test]
async fn thinning_does_not_replace_stored_lines_that_a_power_loss_took_from_the_node() {
    for kind in [LogKind::Plain, LogKind::Compressed] {
        let folder = tempfile::tempdir().expect("a folder");
        fs::create_dir(folder.path().join("logs")).expect("created");
        // Each file has lost its lines after the first.
        let line = serde_json::to_string(&record(5, 0, "kept")).expect("JSON") + "\n";
        for start in ["0", "1000"] {
            fs::write(folder.path().join(format!("logs/{RUN}.{start}.0.log")), &line).expect("written");
        }
        let store = store(&folder, limits(50_000, 1 << 30));
        let records = (0..3_000).map(|number| record(6, 1, &random_line(number))).collect();
        store.append(Batch { owner: RUN, records, kind }).expect("the queue has space");
        assert!(gap(&of_step(&store, 1).await, 3_000, random_line).is_some());
        assert_eq!(of_step(&store, 0).await, ["kept", "kept"]);
        let mut packed = Packed::default();
        packed.add_new_lines(&store).await.expect("readable files");
        for lost in [0x100, 0x1100] {
            assert!(!packed.pieces.iter().any(|piece| (piece.start..piece.end).contains(&lost)), "{kind:?}");
        }
    }
}

#[tokio::test]
async fn a_flood_on_a_hung_disk_leaves_room_for_quiet_steps() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = store(&folder, LogLimits::default());
    store.queued.fetch_add(LARGE_BACKLOG_BYTES_MAX + 1, Ordering::AcqRel);
    let flood = Batch { owner: RUN, records: vec![record(5, 1, "noise"); 1_000], kind: LogKind::Compressed };
    assert_eq!(store.append_or_wait(flood, Duration::from_millis(1)).await, Err(Overloaded));
    print(&store, 0, std::iter::once("quiet".to_owned())).await;
    assert_eq!(of_step(&store, 0).await, ["quiet"]);
}
