//! A script plays the agent in a real clone.

use super::*;
use crate::checkpoint::tests::shell;

const COMMIT: &str = "git add -A; git -c user.name=a -c user.email=a@example.com commit -qm work";

/// Returns the difference after `script`, as the second of two attempts sees it.
async fn after(parent: &Path, script: &str) -> Result<Difference, TaskError> {
    let files = "mkdir ci; echo 1 | tee edit gone ci/run; printf 'out/\\n*.log\\n!kept.log\\n' >.gitignore";
    shell(
        parent,
        &format!("git init -q work; cd work; {files}; touch old.log; {COMMIT}; git clone -q . ../clone"),
    );
    let options = ChangeOptions { protect: vec!["ci/**".into(), "hooks/**".into()], max_bytes: Some(4000) };
    let work = parent.join("work");
    Baseline::read(&work, Path::new("ci"), None, parent, &options).await?;
    shell(&work, script);
    Baseline::read(&work, Path::new(""), None, parent, &options).await?.compare().await
}

#[tokio::test]
async fn the_patch_gives_the_same_tree_in_another_clone() {
    let parent = tempfile::tempdir().unwrap();
    let script = format!(
        "echo 2 >edit; chmod +x edit; rm gone; {COMMIT}; printf '\\0dummy-key' >:data; ln -s ../clone link; \
         echo '* -diff' >.gitattributes; mkdir -p out/deep; touch out/deep/a new.log kept.log; \
         git init -q nested; echo 3 >nested/file; echo nested >.git/info/exclude; \
         for repo in . nested; do git -C $repo config core.fsmonitor \"touch $PWD/../ran\"; done"
    );
    let Difference { tree, files, ignored, patch, text } = after(parent.path(), &script).await.unwrap();
    let describe =
        |file: &ChangedFile| format!("{} {} +{} {}", file.status, file.path, file.additions, file.binary);
    let expected = [
        "added .gitattributes +1 false",
        "added :data +0 true",
        "modified edit +1 false",
        "deleted gone +0 false",
        "added kept.log +0 false",
        "added link +1 false",
        "added nested/file +1 false",
    ];
    assert_eq!(Vec::from_iter(files.iter().map(describe)), expected);
    let finds =
        |key: &str| check_secrets(&crate::tests::context().0, &[("KEY".into(), key.into())], &text).is_err();
    assert_eq!(["dummy-key", "other-key"].map(finds), [true, false]);
    assert_eq!(ignored, ["new.log", "out/"]);
    assert!(!parent.path().join("ran").exists());
    let archive = fs::read(archive(&patch).unwrap().path()).unwrap();
    fs::write(parent.path().join("patch"), Change::patch_in(&archive).unwrap()).unwrap();
    assert_eq!(shell(&parent.path().join("clone"), "git apply --cached ../patch; git write-tree"), tree);
}

#[tokio::test]
async fn a_protected_path_or_a_large_patch_fails_the_step() {
    for (script, expected) in [
        ("rm -rf .git", Ok(0)),
        ("mv ci/run run", Err("CHANGE_PROTECTED")),
        ("echo ci >>.gitignore; echo 2 >ci/run", Err("CHANGE_PROTECTED")),
        ("ln -s ci hooks", Err("CHANGE_PROTECTED")),
        ("seq 2000 >edit", Err("CHANGE_TOO_LARGE")),
    ] {
        let parent = tempfile::tempdir().unwrap();
        let found = after(parent.path(), script).await;
        let found = found.as_ref().map(|found| found.patch.len()).map_err(|error| error.code.as_str());
        assert_eq!(found, expected, "{script}");
    }
}

#[tokio::test]
async fn a_change_after_a_merge_leaves_out_the_target() {
    let parent = tempfile::tempdir().unwrap();
    let (private, work) = (parent.path(), parent.path().join("work"));
    let history = format!(
        "git init -qb main work; cd work; echo out >.gitignore; {COMMIT}; git branch topic; touch target; {COMMIT}
        git checkout -q topic; touch head; {COMMIT}
        git -c user.name=a -c user.email=a@example.com merge -q --no-edit main >/dev/null; git rev-parse HEAD"
    );
    let merge = shell(private, &history);
    record_merge(private, &merge).unwrap();
    shell(&work, &format!("touch script out; {COMMIT}"));
    let options = ChangeOptions::default();
    for (round, expected) in [("one", vec!["one", "script"]), ("two", vec!["one", "script", "two"])] {
        let baseline = Baseline::read(&work, Path::new(""), None, private, &options).await.unwrap();
        shell(&work, &format!("touch {round}; {COMMIT}"));
        let Difference { files, ignored, .. } = baseline.compare().await.unwrap();
        assert_eq!(baseline.base, merge);
        assert_eq!(Vec::from_iter(files.iter().map(|file| file.path.as_str())), expected);
        assert!(ignored.is_empty(), "a script wrote these before the first agent: {ignored:?}");
        // A checkpoint does not carry the pack to the next worker.
        fs::remove_file(&baseline.pack).unwrap();
    }
}
