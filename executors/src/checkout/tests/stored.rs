//! Tests checkouts of a worker that keeps objects.

use super::*;

/// The size of a file in every commit that cannot be compressed.
const NOISE_BYTES: u64 = 20_000;

impl Scene {
    fn with_noise(init: &str) -> Self {
        let scene = Self::new(init);
        scene.sh(&format!(
            "cd clone; head -c {NOISE_BYTES} /dev/urandom >noise; git add .; git commit -m noise"
        ));
        scene
    }

    fn commit_large_file(&self, lines: u32) {
        self.sh(&format!("seq {lines} >big"));
        self.sh(r"cd clone; id=$(sha256sum <../big | cut -c-64); echo 'big filter=lfs' >.gitattributes
            printf 'version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize %s\n' $id $(wc -c <../big) >big
            chmod +x big; git add .; git commit -m big
            store=.git/lfs/objects/$(echo $id | cut -c1-2)/$(echo $id | cut -c3-4); mkdir -p $store; cp ../big $store/$id");
    }

    fn store(&self) -> Store {
        let repository = self.0.path().display().to_string();
        Store { copies: Some(Copies::in_base(self.0.path())), repository, ..Store::default() }
    }

    /// Checks out a revision, or the merge of two, in a new folder. Returns whether the noise was downloaded.
    async fn downloads(&self, store: Store, revisions: &str, depth: u32, name: &str) -> io::Result<bool> {
        let ids = self.sh(&format!("rm -rf {name}; mkdir {name}; git -C clone rev-parse {revisions}"));
        let ids = Vec::from_iter(ids.split(' ').map(str::to_owned));
        let (sha, target) = (ids[0].clone(), ids.get(1).cloned());
        let commit = Commit { sha, target, url: "/a".to_owned(), store, ..Commit::default() };
        let [clone, folder] = ["clone", name].map(|name| self.0.path().join(name));
        let fetch = Fetch { source: Source::Clone(&clone), commit: &commit, depth, folder: &folder };
        match &commit.target {
            Some(target) => merge::check_out(fetch, target).await?,
            None => fetch.run().await?,
        }
        lfs::fetch(fetch.source, &commit.store, &folder).await?;
        Ok(commit.store.fetched_bytes.load(Ordering::Relaxed) >= NOISE_BYTES)
    }

    async fn downloads_head(&self, store: Store) -> bool {
        self.downloads(store, "HEAD", 1, "work").await.unwrap()
    }

    fn describe(&self, name: &str) -> String {
        self.sh(&format!(
            "cd {name}; git fsck; git status -s; git show-ref --head; git cat-file --batch-all-objects --batch-check
            cat .git/shallow || true; ls .git .git/objects/info; find .git -type l -o -type f -links +1"
        ))
    }
}

#[tokio::test]
async fn a_checkout_fetches_only_new_objects_and_equals_that_of_a_new_worker() {
    const EDIT: &str = "echo line >>noise; git commit -am edit";
    for init in ["", "--object-format=sha256"] {
        let scene = Scene::with_noise(init);
        for (change, revisions, depth, is_whole) in [
            ("", "main", 1, true),
            (EDIT, "main", 1, false),
            (EDIT, "main", 2, false),
            ("", "main~", 3, false),
            ("echo forced >>file; git commit --amend -am forced", "main", 1, false),
            (EDIT, "main", 0, true),
            ("git switch -c topic main~2; echo a >own; git add .; git commit -m own", "topic main", 1, false),
            ("git switch main; git merge topic -m merge; git tag -am v2 v2", "main", 2, false),
            (EDIT, "main", 0, false),
            ("git tag -d v2; git reset --hard main~3", "main", 0, false),
        ] {
            scene.sh(&format!("cd clone; {change}"));
            let case = format!("{revisions} at depth {depth} after `{change}`");
            assert_eq!(
                scene.downloads(scene.store(), revisions, depth, "warm").await.unwrap(),
                is_whole,
                "{case}"
            );
            scene.downloads(Store::default(), revisions, depth, "cold").await.unwrap();
            assert_eq!(scene.describe("warm"), scene.describe("cold"), "{case}");
        }
    }
}

#[tokio::test]
async fn eight_checkouts_at_once_download_once() {
    let scene = Scene::with_noise("");
    let jobs = ["a", "b", "c", "d", "e", "f", "g", "h"].into_iter();
    let jobs = jobs.map(|name| scene.downloads(scene.store(), "HEAD", 1, name));
    let downloads = futures::future::try_join_all(jobs).await.unwrap();
    assert_eq!(downloads.into_iter().filter(|is_whole| *is_whole).count(), 1);
}

#[tokio::test]
async fn objects_pass_only_from_trusted_runs_to_forks_of_the_same_repository() {
    let scene = Scene::with_noise("");
    let fork = || Store { is_of_fork: true, ..scene.store() };
    let other = Store { repository: "other".to_owned(), ..scene.store() };
    for store in [fork(), scene.store(), other, scene.store().of_submodule("/a")] {
        assert!(scene.downloads_head(store).await);
    }
    scene.sh("rm -r copies/fork-*; cd clone; git rm file; git commit -m removed");
    assert!(!scene.downloads_head(fork()).await);
    assert!(!scene.describe("work").contains(&scene.sh("git -C clone rev-parse HEAD~:file")));
}

#[tokio::test]
async fn a_stored_commit_that_the_host_has_removed_is_refused() {
    let scene = Scene::with_noise("");
    scene.downloads_head(scene.store()).await;
    let removed =
        scene.sh("cd clone; git rev-parse HEAD; git commit -q --amend -m new; rm -r .git/logs; git prune");
    let refused = scene.downloads(scene.store(), &removed, 1, "work").await.unwrap_err();
    assert!(refused.to_string().contains("not our ref"), "{refused}");
    scene.sh("test -s copies/git-*/*/contents");
}

#[tokio::test]
async fn a_damaged_or_unfinished_pack_is_fetched_again() {
    let scene = Scene::with_noise("");
    scene.downloads_head(scene.store()).await;
    let intact = scene.describe("work");
    for damage in [
        "echo damage | dd of=pack bs=1 seek=9000 conv=notrunc",
        "echo damage | dd of=idx bs=1 seek=1120 conv=notrunc",
        ": >pack",
        "rm contents",
    ] {
        scene.sh(&format!("cd copies/git-*/*; {damage}"));
        assert!(scene.downloads_head(scene.store()).await, "{damage}");
        assert_eq!(scene.describe("work"), intact, "{damage}");
        scene.sh("for file in work/.git/objects/pack/*; do chmod +w $file; echo step >$file; done");
        assert!(!scene.downloads_head(scene.store()).await, "{damage}");
    }
}

#[tokio::test]
async fn stored_packs_are_limited_in_number_and_bytes() {
    let scene = Scene::with_noise("");
    let roomy = 100 * NOISE_BYTES;
    let growing = ["1", "2", "3", "4", "4"].map(|count| (roomy, count));
    for (limit, count) in growing.into_iter().chain([(5 * NOISE_BYTES, "2"), (NOISE_BYTES, "0")]) {
        scene.sh("git -C clone commit --allow-empty -m next");
        let store = scene.store();
        store.copies.as_ref().unwrap().set_limit(limit);
        scene.downloads_head(store).await;
        assert_eq!(scene.sh("ls copies/git-* | wc -l"), count);
    }
    scene.sh("rm -r copies; touch copies");
    assert!(scene.downloads_head(scene.store()).await, "a checkout needs no folder for copies");
}

#[tokio::test]
async fn large_files_are_kept_for_trusted_runs_and_verified() {
    let scene = Scene::new("");
    scene.commit_large_file(9000);
    for (change, is_of_fork, expected) in [
        ("", false, true),
        ("echo step >work/big", false, false),
        ("echo damage | tee copies/lfs-*/*", false, true),
        ("", true, true),
    ] {
        scene.sh(change);
        assert_eq!(scene.downloads_head(Store { is_of_fork, ..scene.store() }).await, expected, "{change}");
        assert_eq!(scene.sh("cmp big work/big; test -x work/big; ls copies/lfs-* | wc -l"), "1");
    }
}

#[tokio::test]
async fn large_files_of_other_commits_stay_while_there_is_room() {
    let scene = Scene::new("");
    (9000..9003).for_each(|lines| scene.commit_large_file(lines));
    for (row, (revision, is_tight, expected)) in [
        ("HEAD", true, true),
        ("HEAD", false, true),
        ("HEAD~", false, true),
        ("HEAD", true, false),
        ("HEAD~2", false, true),
        ("HEAD", false, false),
        ("HEAD~", false, true),
    ]
    .into_iter()
    .enumerate()
    {
        let store = scene.store();
        let copies = store.copies.as_ref().unwrap();
        // Half of this limit holds two of the files.
        copies.set_limit(200_000);
        copies.set_disk_tight(is_tight);
        assert_eq!(scene.downloads(store, revision, 1, "work").await.unwrap(), expected, "row {row}");
    }
}

#[tokio::test]
async fn checkouts_at_once_download_a_large_file_once() {
    let scene = Scene::new("");
    scene.commit_large_file(9000);
    let jobs = ["a", "b", "c"].into_iter().map(|name| scene.downloads(scene.store(), "HEAD", 1, name));
    let downloads = futures::future::try_join_all(jobs).await.unwrap();
    assert_eq!(downloads.into_iter().filter(|is_whole| *is_whole).count(), 1);
}

#[tokio::test]
async fn a_download_that_has_waited_delays_no_other() {
    let scene = Scene::new("");
    let store = scene.store();
    let first = store.turn("a").await.unwrap();
    assert!(store.turn("b").await.is_some());
    let (second, ()) = futures::future::join(store.turn("a"), async { drop(first) }).await;
    assert!(second.is_none());
}

#[tokio::test]
async fn a_refused_request_for_the_difference_is_followed_by_a_whole_fetch() {
    let scene = Scene::with_noise("");
    scene.downloads_head(scene.store()).await;
    // The host refuses a `shallow` line that names a file.
    scene.sh(r#"id=$(git -C clone rev-parse HEAD:file)
        sed -i 's/"boundary":\["[0-9a-f]*/"boundary":["'$id/ copies/git-*/*/contents"#);
    assert!(scene.downloads_head(scene.store()).await);
    assert!(!scene.downloads_head(scene.store()).await);
}

#[tokio::test]
async fn an_unknown_pack_is_used_only_if_its_objects_match_their_ids() {
    // Git packs a loose object without hashing it, so all checksums of the new pack are right.
    const FORGE: &str = "loose() { sed 's|..|.git/objects/&/|'; }
        cp -f $(echo forged | git hash-object -w --stdin | loose) $(git rev-parse HEAD:file | loose)";
    let scene = Scene::with_noise("");
    scene.downloads_head(scene.store()).await;
    for (change, expected) in [("", false), (FORGE, true)] {
        scene.sh(&format!(
            "rm -rf other; cp -r clone other; cd other; {change}
            echo HEAD | git pack-objects -q --revs new
            for kind in pack idx; do cp new-*.$kind ../copies/git-*/*/$kind; done"
        ));
        assert_eq!(scene.downloads_head(scene.store()).await, expected);
        scene.sh("cmp clone/file work/file");
    }
}
