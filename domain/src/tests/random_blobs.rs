//! Random histories of uploads, hits, moves, evictions and expiry. The oracle keeps the blobs as a disk would.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::{
    state::indexes::Indexes,
    tests::{
        blobs::{FILE, FORK, LIMITS, MAIN, MAIN_AGAIN, begin, finish, id, running},
        histories::{SeedReporter, must_cover, seeds},
        random::Rng,
        *,
    },
};

const HISTORIES: u64 = 320;
const COMMANDS: u128 = 200;

struct History {
    cluster: Cluster,
    rng: Rng,
    /// The size of each upload, which stands for its content, and the first run of its owner.
    uploads: BTreeMap<ArtifactId, (u8, u128)>,
    /// The blobs that have never been without a file.
    disk: BTreeSet<ArtifactId>,
    has_shared: bool,
}

#[test]
fn random_histories_keep_the_content_of_every_file() {
    let mut has_shared = false;
    for seed in seeds(HISTORIES) {
        let _reporter = SeedReporter(seed);
        let mut history = History {
            cluster: running(),
            rng: Rng(seed),
            uploads: BTreeMap::new(),
            disk: BTreeSet::new(),
            has_shared,
        };
        for number in 0..COMMANDS {
            history.step(number);
            history.check();
        }
        has_shared = history.has_shared;
    }
    assert!(has_shared || !must_cover());
}

impl History {
    fn step(&mut self, number: u128) {
        let run = MAIN + u128::from(self.rng.below(FILE as u64));
        let is_live = self.cluster.state.runs.contains(&run_id(run));
        match self.rng.below(100) {
            0 if is_live => self.cluster.complete(step_task(run, 0), "1"),
            0..4 if !is_live => {
                let runs = vec![run_id(run)];
                self.cluster.propose(Command::DeleteEnded(DeleteEnded { runs, ..DeleteEnded::default() }));
            }
            4..34 if is_live => {
                let kind = if self.rng.chance(60) { ArtifactKind::Cache } else { ArtifactKind::Artifact };
                begin(&mut self.cluster, run, number, kind, &self.rng.below(4).to_string());
                let owner = if run == MAIN_AGAIN { MAIN } else { run };
                self.uploads.insert(id(number), (20 + self.rng.below(3) as u8, owner));
                self.disk.insert(id(number));
            }
            _ => self.change_file(),
        }
    }

    fn change_file(&mut self) {
        let (rng, before) = (&mut self.rng, self.cluster.state.artifacts.share_all());
        let choice = rng.below(12);
        let files = before.values().filter(|file| choice > 6 || file.content.is_none());
        let Some(file) = rng.pick(&Vec::from_iter(files)) else { return };
        let ((size, owner), ids) = (self.uploads[&file.id()], Vec::from_iter(before.keys().copied()));
        let (blob, node) = (file.blob(), NodeId(1 + rng.below(2)));
        let command = match choice {
            0..6 => {
                let searched_seq = if rng.chance(80) { 0 } else { u64::MAX };
                ArtifactCommand::FinishCompressed(Box::new(FinishCompressed {
                    searched_seq,
                    ..finish(file.id().0.as_u128(), size)
                }))
            }
            6 | 7 => ArtifactCommand::MakeRoom { blob, node, bytes_left: rng.below(100) },
            8 => ArtifactCommand::UseCache(file.id()),
            9 => ArtifactCommand::Move {
                id: blob,
                add: rng.chance(70).then_some(node),
                remove: vec![NodeId(1)],
            },
            10 => ArtifactCommand::Expire { ids, before: Timestamp(u64::MAX) },
            _ => ArtifactCommand::Collect(ids),
        };
        self.cluster.propose(Command::Artifact(command));
        let state = &self.cluster.state;
        for old in before.values().filter(|old| old.content.is_some()) {
            let is_kept = state.artifacts.get(&old.id()).is_some_and(|now| !now.is_expired);
            let is_replaced = (old.run, &old.upload.name) == (file.run, &file.upload.name) && choice < 6;
            let is_needed = match old.is_cache() {
                true => owner == FORK && file.content.is_none() && self.uploads[&old.id()].1 == MAIN,
                false => state.runs.contains(&old.run) && !is_replaced,
            };
            assert!(is_kept || !is_needed, "{old:?} was dropped for {file:?}");
        }
    }

    fn check(&mut self) {
        let state = &self.cluster.state;
        assert_eq!(state.indexes.artifacts, Indexes::of(state).artifacts);
        self.disk.retain(|blob| state.files_of_blob(*blob).next().is_some());
        let (mut places, mut cached) = (BTreeMap::new(), BTreeMap::new());
        for (id, file) in state.artifacts.iter().filter(|(_, file)| !file.is_expired) {
            let blob = file.blob();
            assert!(self.disk.contains(&blob), "the blob of {id} was deleted");
            assert_eq!(self.uploads[id], self.uploads[&blob], "{id} has foreign content");
            assert_eq!(*places.entry(blob).or_insert(file.nodes()), file.nodes());
            cached.extend(file.is_cache().then_some((blob, file.blob_bytes())));
            self.has_shared |= blob != *id;
        }
        assert!(cached.values().sum::<u64>() <= LIMITS.caches);
    }
}
