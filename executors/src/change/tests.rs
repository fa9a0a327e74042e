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
    let protect = vec!["ci/**".into(), "hooks/**".into()];
    let options = ChangeOptions { protect, max_bytes: Some(4000), onto: None };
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
    let Difference { tree, files, ignored, patch, text, .. } = after(parent.path(), &script).await.unwrap();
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
    let archive = fs::read(archive(&[(Change::PATCH_FILE, &patch)]).unwrap().path()).unwrap();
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
        ("echo damaged >.git/index", Ok(0)),
        ("yes '' | head -c 5000000 >lines", Err("CHANGE_TOO_LARGE")),
        ("truncate -s 33M zeros", Err("CHANGE_TOO_LARGE")),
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

/// Commits what `before` makes, and returns the baseline of a folder in which `script` has then run.
async fn worked(parent: &Path, before: &str, script: &str) -> Baseline {
    let clone = "git clone -qn . ../clone; git -C ../clone read-tree HEAD";
    shell(parent, &format!("git init -q work; cd work; {before}; {COMMIT}; {clone}"));
    let (work, options) = (parent.join("work"), ChangeOptions::default());
    let baseline = Baseline::read(&work, Path::new(""), None, parent, &options).await.unwrap();
    shell(&work, script);
    baseline
}

/// Describes the files of a change, after it has verified that the patch gives the tree.
async fn files_after(before: &str, script: &str) -> Result<Vec<String>, TaskError> {
    let parent = tempfile::tempdir().unwrap();
    let baseline = worked(parent.path(), before, script).await;
    let Difference { tree, files, patch, .. } = baseline.compare().await?;
    fs::write(parent.path().join("patch"), patch).unwrap();
    assert_eq!(shell(&parent.path().join("clone"), "git apply --cached ../patch; git write-tree"), tree);
    let describe = |file: &ChangedFile| {
        let from = file.from.as_ref().map(|from| format!(" from {from}")).unwrap_or_default();
        let size = if file.binary {
            "binary".to_owned()
        } else {
            format!("+{} -{}", file.additions, file.deletions)
        };
        format!("{} {}{from} {size}", file.status, file.path)
    };
    Ok(files.iter().map(describe).collect())
}

#[tokio::test]
async fn an_ignored_file_that_the_agent_has_staged_belongs_to_the_change() {
    for afterwards in ["true", COMMIT, "git update-index --split-index"] {
        let script = format!("mkdir lib; echo 1 | tee lib/util lib/other; git add -f lib/util; {afterwards}");
        let files = files_after("echo lib/ >.gitignore", &script).await.unwrap();
        assert_eq!(files, ["added lib/util +1 -0"], "{afterwards}");
    }
}

#[tokio::test]
async fn a_rename_counts_as_one_file_and_shows_only_its_edit() {
    let files = files_after("seq 300 >old", "mv old new; echo edit >>new").await.unwrap();
    assert_eq!(files, ["added new from old +1 -0", "deleted old +0 -0"]);
    let many = "mkdir a; for n in $(seq 501); do echo $n >a/$n; done";
    assert_eq!(files_after(many, "mv a b").await.unwrap().len(), 1002);
    let larger_than_a_patch = files_after("seq 800000 >old", "mv old new").await.unwrap();
    assert_eq!(larger_than_a_patch, ["added new from old +0 -0", "deleted old +0 -0"]);
    let failure = files_after("touch a", "for n in $(seq 1001); do : >$n; done").await.unwrap_err();
    assert_eq!(failure.code, "CHANGE_TOO_LARGE");
}

#[tokio::test]
async fn the_growth_of_a_change_is_known_without_a_diff() {
    let parent = tempfile::tempdir().unwrap();
    let script = "git init -q; printf 12 | tee edit >gone; git add -A; git write-tree; rm gone; \
                  printf 345 >>edit; printf 6789 >text; head -c 100 /dev/zero >data; git add -A; git write-tree";
    let trees = shell(parent.path(), script);
    let (base, tree) = trees.split_once('\n').unwrap();
    let diff = Diff { own: parent.path(), base, tree };
    let growth = diff.growth(&diff.paths().await.unwrap()).await.unwrap();
    assert_eq!((growth.text_bytes, growth.bytes), (5, 105));
}

#[tokio::test]
async fn a_zero_byte_does_not_hide_a_file_that_was_text() {
    let before = r#"echo 1 >'[a] "*\.js'; seq 300 >old; printf '\0' >logo"#;
    let script = r#"mv old new; for file in *; do printf '//\0\ncode\n' >>"$file"; done"#;
    let files = files_after(before, script).await.unwrap();
    let expected = [
        r#"modified [a] "*\.js +2 -0"#,
        "modified logo binary",
        "added new from old +2 -0",
        "deleted old +0 -0",
    ];
    assert_eq!(files, expected);
}

#[tokio::test]
async fn new_content_for_git_lfs_is_refused() {
    let before = "echo '*.dat filter=lfs' >.gitattributes; hash=$(echo large | sha256sum | cut -c-64); \
                  printf 'version https://git-lfs.github.com/spec/v1\\noid sha256:%s\\nsize 6\\n' $hash >a.dat";
    for (script, expected) in [
        ("echo large >a.dat; echo 1 >text", Ok(1)),
        ("rm a.dat; echo large >moved.dat", Ok(2)),
        ("rm a.dat", Ok(1)),
        ("echo other >a.dat", Err("CHANGE_PROTECTED")),
        ("echo other >new.dat", Err("CHANGE_PROTECTED")),
    ] {
        let found = files_after(before, script).await;
        assert_eq!(found.as_ref().map(Vec::len).map_err(|error| error.code.as_str()), expected, "{script}");
    }
}

async fn left_out_of(baseline: &Baseline) -> LeftOut {
    let inventory = Box::pin(baseline.compare()).await.unwrap().inventory;
    baseline.left_out(inventory).await.unwrap()
}

#[tokio::test]
async fn the_agents_ignored_files_are_set_aside_but_prepared_ones_stay() {
    let parent = tempfile::tempdir().unwrap();
    let (private, work) = (parent.path(), parent.path().join("work"));
    let before = "printf '*\\n!.gitignore\\n' >.gitignore; mkdir -p prepared env/bin; \
                  touch prepared/old env/pyvenv.cfg env/bin/c";
    // The time of a file can lag by a tick of the clock.
    let script = "sleep 0.02; mkdir -p lib/__pycache__ out/deep; echo agent >out/deep/a; \
                  echo bytecode | tee lib/util.py lib/__pycache__/util.pyc prepared/new";
    let baseline = worked(private, before, script).await;
    let written = left_out_of(&baseline).await.written;
    assert_eq!(written, ["lib", "out", "prepared/new"].map(PathBuf::from));

    let aside = baseline.set_aside(&written).unwrap();
    shell(&work, "test ! -e lib/util.py; mkdir out; touch out/of-check; ln -s \"$PWD/env\" out/link");
    assert!(baseline.set_aside(&written).is_err(), "a parallel agent must wait for its turn");
    aside.end().await.unwrap();
    let look =
        "test -e lib/util.py; test -e env/bin/c; test ! -e out/of-check; ls .git/orc-aside; cat out/deep/a";
    assert_eq!(shell(&work, look), "agent");
}

#[tokio::test]
async fn an_edit_of_a_dependency_or_a_submodule_is_noticed() {
    let before = format!(
        "printf 'node_modules\\nenv\\n*.c\\n' >.gitignore; mkdir -p node_modules/a; echo 1 >node_modules/a/b; \
         ln -s a/b node_modules/link; git init -q sub; (cd sub; echo 1 >a.c; echo '*.o' >.gitignore; {COMMIT})"
    );
    let modules = ["node_modules", "node_modules", ""];
    for (script, expected) in [
        ("echo 2 >node_modules/a/b", modules),
        ("rm node_modules/a/b", modules),
        ("touch node_modules/a/new", modules),
        ("chmod +x node_modules/a/b", modules),
        ("ln -sf other node_modules/link", modules),
        ("mkdir env; touch env/pyvenv.cfg", ["env", "env", ""]),
        ("mkdir node_modules/.cache; touch node_modules/.cache/a", ["node_modules/.cache", "", ""]),
        ("echo 2 >sub/a.c", ["", "", "sub"]),
        ("rm -rf sub/.gitignore sub/a.c", ["", "", "sub"]),
        ("rm -rf sub", ["", "", ""]),
        ("touch sub/new.c", ["", "", "sub"]),
        ("touch sub/a.o", ["sub/a.o", "", ""]),
        ("for n in 2 1; do echo $n | tee sub/a.c >node_modules/a/b; done", ["", "", ""]),
    ] {
        let parent = tempfile::tempdir().unwrap();
        // The time of a file can lag by a tick of the clock.
        worked(parent.path(), &before, &format!("sleep 0.02; {script}")).await;
        let (work, options) = (parent.path().join("work"), ChangeOptions::default());
        let next_attempt = Baseline::read(&work, Path::new(""), None, parent.path(), &options).await.unwrap();
        let LeftOut { written, dependencies, submodules, .. } = left_out_of(&next_attempt).await;
        let found = [written, dependencies, submodules].map(|paths| names(paths.iter()));
        assert_eq!(found, expected, "{script}");
    }
}

#[tokio::test]
async fn an_installation_is_no_edit() {
    let before = "printf '*\\n!.gitignore\\n' >.gitignore; mkdir node_modules dist; echo 1 | tee dist/a >node_modules/a";
    for (script, expected) in [
        ("echo 2 >node_modules/a", ["node_modules", "node_modules"]),
        ("touch node_modules/b node_modules/.package-lock.json", ["node_modules", ""]),
        ("mkdir -p web/node_modules; touch web/node_modules/a", ["web", ""]),
        ("mkdir -p target/deps target/.fingerprint; touch target/CACHEDIR.TAG target/deps/a", ["target", ""]),
        ("mkdir env; touch env/CACHEDIR.TAG env/pyvenv.cfg", ["env", ""]),
        ("touch CACHEDIR.TAG new", ["CACHEDIR.TAG, new", ""]),
        ("echo 2 >dist/a", ["dist", ""]),
        // A workspace that has moved has new times.
        ("touch dist/a node_modules/a", ["", ""]),
    ] {
        let parent = tempfile::tempdir().unwrap();
        // The time of a file can lag by a tick of the clock.
        let baseline = worked(parent.path(), before, &format!("sleep 0.02; {script}")).await;
        let LeftOut { written, edited, .. } = left_out_of(&baseline).await;
        assert_eq!([written, edited].map(|paths| names(paths.iter())), expected, "{script}");
    }
}

#[tokio::test]
async fn a_cache_hides_no_file_and_a_prepared_file_is_missed_unless_the_check_makes_it() {
    let before = "printf '*\\n!.gitignore\\n' >.gitignore; mkdir -p dist vendor target/deps target/.fingerprint; \
                  touch dist/a.js dist/b-Bx_k3-aZ.js vendor/a target/CACHEDIR.TAG target/deps/a";
    for (script, check, expected) in [
        ("touch target/deps/b", "true", ["target/deps/b", ""]),
        ("rm -r target", "true", ["", ""]),
        ("rm -r vendor", "true", ["", "vendor"]),
        ("rm dist/a.js", "touch dist/c.js", ["", "dist/a.js"]),
        ("echo edit >dist/a.js", "true", ["dist/a.js", "dist/a.js"]),
        ("echo edit >dist/a.js", "touch dist/a.js", ["dist/a.js", ""]),
        ("rm dist/*", "touch dist/a.js dist/b-1f3a9c0e.js", ["", ""]),
        ("rm dist/*", "touch dist/c.js", ["", "dist/a.js, dist/b-Bx_k3-aZ.js"]),
    ] {
        let parent = tempfile::tempdir().unwrap();
        // The time of a file can lag by a tick of the clock.
        let baseline = worked(parent.path(), before, &format!("sleep 0.02; {script}")).await;
        let LeftOut { written, lost, .. } = left_out_of(&baseline).await;
        let _aside = baseline.set_aside(&written).unwrap();
        shell(&parent.path().join("work"), check);
        let missing = baseline.missing(&lost, &[]).await.unwrap();
        assert_eq!([written, missing].map(|paths| names(paths.iter())), expected, "{script}; {check}");
    }
}

#[tokio::test]
async fn writes_and_deletions_in_the_home_are_noticed() {
    for (script, expected) in [
        ("rm -r .npm; touch '[repo]/a'", ["", ""]),
        ("touch .claude.json .npm/b own", ["~/own, ~/.claude.json, ~/.npm/b", ""]),
        ("mkdir -m 555 module", ["~/module", ""]),
        ("echo edit >lib/a.py", ["~/lib/a.py", "~/lib/a.py"]),
        ("mv lib moved", ["~/moved", "~/lib/a.py"]),
        ("rm lib/a.py", ["", "~/lib/a.py"]),
    ] {
        let parent = tempfile::tempdir().unwrap();
        let (private, home) = (parent.path(), parent.path().join("home"));
        shell(private, "mkdir -p home/lib home/.npm 'home/[repo]'; touch home/.npm/a home/lib/a.py");
        let repository = home.join("[repo]");
        let watch = |is_first| OuterFolder::home(home.clone()).watch(&repository, private, is_first);
        watch(true).await.unwrap();
        shell(&home, script);
        let written = watch(false).await.unwrap().unwrap().written(&|| false).unwrap();
        let _aside = written.as_ref().map(|written| written.set_aside().unwrap());
        let moved = Vec::from_iter(written.iter().flat_map(Written::names));
        let missing = Vec::from_iter(written.iter().flat_map(|written| written.missing(&|| false)));
        assert_eq!([moved, missing].map(|paths| names(paths.iter())), expected, "{script}");
    }
}

#[test]
fn an_encoded_secret_in_a_change_is_found() {
    let secrets = [("KEY".into(), "dummy key/1".into()), ("SHORT".into(), "admin".into())];
    let finds = |patch: &str| check_secrets(&crate::tests::context().0, &secrets, patch.as_bytes()).is_err();
    assert_eq!(["+ZHVtbXkga2V5LzE=\n", "+?key=dummy%20key%2F1\n"].map(finds), [true; 2]);
    assert_eq!(["-ZHVtbXkga2V5LzE=\n", "+admin\n"].map(finds), [false; 2]);
}

#[tokio::test]
async fn a_submodule_that_a_merge_has_moved_is_outdated_but_not_edited() {
    let parent = tempfile::tempdir().unwrap();
    let before = format!("git init -q sub; (cd sub; echo 1 >a; {COMMIT})");
    let baseline = worked(parent.path(), &before, "cp -R . ../host").await;
    let (work, host) = (parent.path().join("work"), parent.path().join("host"));
    let script = format!("git init -q new; for sub in sub new; do (cd $sub; echo 2 >a; {COMMIT}); done");
    let tip = shell(&host, &format!("{script}; {COMMIT}; git rev-parse HEAD"));
    Box::pin(baseline.plan_move(Source::Clone(&host), &[tip])).await.unwrap();
    let options = ChangeOptions::default();
    let moved = Box::pin(Baseline::read(&work, Path::new(""), None, parent.path(), &options)).await.unwrap();
    let LeftOut { submodules, outdated, .. } = left_out_of(&moved).await;
    assert_eq!([submodules, outdated].map(|paths| names(paths.iter())), ["", "new, sub"]);
}

#[tokio::test]
async fn the_next_attempt_puts_back_the_files_of_a_killed_worker() {
    let parent = tempfile::tempdir().unwrap();
    let (private, copy) = (parent.path(), parent.path().join("copy"));
    let baseline = worked(private, "echo out >.gitignore", "mkdir out; echo agent >out/a").await;
    let _aside = baseline.set_aside(&[PathBuf::from("out")]).unwrap();
    shell(private, "cp -R work copy; mkdir copy/out; echo check >copy/out/a");
    Baseline::read(&copy, Path::new(""), None, private, &ChangeOptions::default()).await.unwrap();
    assert_eq!(shell(&copy, "ls .git/orc-aside; cat out/a"), "agent");
}

#[tokio::test]
async fn no_file_is_set_aside_or_put_back_through_a_link() {
    let parent = tempfile::tempdir().unwrap();
    let (work, paths) = (parent.path().join("work"), [PathBuf::from("lib/a")]);
    let baseline = worked(parent.path(), "touch a", "mkdir lib ../outside; touch lib/a").await;
    let aside = baseline.set_aside(&paths).unwrap();
    shell(&work, "rmdir lib; ln -s ../outside lib");
    assert!(aside.end().await.is_err());
    shell(&work, "rm -r lib .git/orc-aside; mkdir lib; touch lib/a; ln -s ../../outside .git/orc-aside");
    assert!(baseline.set_aside(&paths).is_err());
    assert_eq!(shell(&work, "test -e lib/a; ls ../outside"), "");
}

#[tokio::test]
async fn renames_whose_paths_exceed_an_output_are_refused() {
    let before = "mkdir a; for n in $(seq 300); do echo $n >a/$n$(printf %0240d 0); done";
    let failure = files_after(before, "mv a b").await.unwrap_err();
    assert_eq!(failure.code, "CHANGE_TOO_LARGE");
    assert!(failure.message.contains("the list of changed paths"), "{}", failure.message);
}

#[tokio::test]
async fn a_binary_file_of_line_breaks_does_not_reach_the_diff() {
    let lines = "{ head -c 1 /dev/zero; yes '' | head -c 4100000; } >lines";
    for before in ["touch a", "head -c 5000000 /dev/zero >lines"] {
        let failure = files_after(before, lines).await.unwrap_err();
        assert!(failure.message.starts_with("lines has more than"), "{}", failure.message);
    }
    assert_eq!(files_after(lines, "mv lines moved").await.unwrap().len(), 2);
}

/// The repository `host`, and the agent's shallow clone `work` of it. The agent has edited the first line of `file`.
/// The branch `pr` has the commit of that change.
struct Landing(tempfile::TempDir);

impl Landing {
    async fn new() -> Self {
        let landing = Self(tempfile::tempdir().unwrap());
        landing.sh(&format!(
            "git init -qb main host; cd host; mkdir ci old; seq 9 | tee file ci/run >old/a; echo out >.gitignore
            {COMMIT}; git clone -q --depth 1 \"file://$PWD\" ../work; git branch pr"
        ));
        let baseline = landing.read().await;
        landing.sh("sed -i s/1/agent/ work/file");
        landing.push("pr", "sed -i s/1/agent/ file");
        let tree = baseline.compare().await.unwrap().tree;
        baseline.remember(Some(&tree)).await.unwrap();
        landing
    }

    fn sh(&self, script: &str) -> String {
        shell(self.0.path(), script)
    }

    fn push(&self, branch: &str, script: &str) -> String {
        self.sh(&format!("cd host; git checkout -q {branch}; {script}; {COMMIT}; git rev-parse HEAD"))
    }

    async fn read(&self) -> Baseline {
        let options = ChangeOptions { protect: vec!["ci/**".into()], ..ChangeOptions::default() };
        let work = self.0.path().join("work");
        Box::pin(Baseline::read(&work, Path::new(""), None, self.0.path(), &options)).await.unwrap()
    }

    async fn plan(&self, onto: &[String]) -> Result<bool, TaskError> {
        let (baseline, host) = (self.read().await, self.0.path().join("host"));
        Box::pin(baseline.plan_move(Source::Clone(&host), onto)).await
    }

    /// The paths of the change, or the code of its refusal.
    async fn change(&self) -> String {
        let baseline = self.read().await;
        match Box::pin(baseline.compare()).await {
            Ok(found) => Vec::from_iter(found.files.into_iter().map(|file| file.path)).join(" "),
            Err(error) => error.code,
        }
    }
}

#[tokio::test]
async fn a_persons_edit_of_the_agents_line_and_the_target_merge_cleanly() {
    let landing = Landing::new().await;
    let onto = [
        landing.push("pr", "sed -i s/agent/person/ file; echo 1 >out; git add -f out"),
        landing.push("main", "sed -i s/9/target/ file; echo 2 >ci/run; rm -r old; ln -s file old"),
    ];
    landing.sh("cd work; touch new old/out; git config core.fsmonitor \"touch $PWD/../ran\"");
    assert!(landing.plan(&onto).await.unwrap());
    assert_eq!(landing.change().await, "file new out");
    assert_eq!(landing.sh("test ! -e ran; test -L work/old; sed -n '1p;9p' work/file"), "person\ntarget");
    assert!(!landing.plan(&onto).await.unwrap(), "a further attempt must not merge again");

    // A checkpoint does not carry the pack to the next worker.
    fs::remove_file(landing.read().await.pack).unwrap();
    let baseline = landing.read().await;
    assert_eq!((&baseline.base, baseline.conflict_notice()), (&onto[1], None));
    let state = "cd work; git config --unset core.fsmonitor; git log --format=%H; git status --porcelain";
    assert_eq!(landing.sh(state), format!("{}\nM  file\nA  new\nA  out", onto[1]));
}

#[tokio::test]
async fn a_persons_revert_to_an_earlier_round_is_merged() {
    let landing = Landing::new().await;
    landing.sh("touch work/second");
    landing.push("pr", "touch second");
    let baseline = landing.read().await;
    let tree = baseline.compare().await.unwrap().tree;
    baseline.remember(Some(&tree)).await.unwrap();
    landing.plan(&[landing.push("pr", "rm second"), landing.push("main", "touch other")]).await.unwrap();
    assert_eq!(landing.change().await, "file");
}

#[tokio::test]
async fn a_persons_revert_to_a_change_without_a_commit_is_merged() {
    let landing = Landing::new().await;
    let tip = landing.push("main", "touch other");
    for onto in [vec![tip.clone()], vec![landing.push("pr", "touch second"), tip.clone()]] {
        landing.plan(&onto).await.unwrap();
        let baseline = landing.read().await;
        let tree = baseline.compare().await.unwrap().tree;
        baseline.remember(Some(&tree)).await.unwrap();
    }
    landing.push("pr", "rm second");
    let merge = "git -c user.name=a -c user.email=a@example.com merge --no-commit main >&2";
    landing.plan(&[landing.push("pr", merge), tip]).await.unwrap();
    assert_eq!(landing.change().await, "file");
}

#[tokio::test]
async fn a_forced_push_takes_its_dropped_files_out_of_the_folder() {
    let landing = Landing::new().await;
    let (kept, tip) = (landing.push("pr", "touch kept"), landing.push("main", "touch other"));
    let dropped = landing.push("pr", "echo key >secret");
    let merge = [dropped.clone(), tip.clone()];
    landing.plan(&merge).await.unwrap();
    assert_eq!(landing.change().await, "file kept secret");

    landing.sh(&format!("git -C host branch rewritten {kept}"));
    let reset = [format!("{dropped}...{kept}"), tip];
    assert!(landing.plan(&reset).await.unwrap());
    assert_eq!(landing.change().await, "file kept");
    assert!(!landing.plan(&reset).await.unwrap(), "a further attempt must keep its edits");

    landing.plan(&merge).await.unwrap();
    assert_eq!(landing.change().await, "file kept secret", "a person can push the commit again");
}

#[tokio::test]
async fn a_conflict_goes_to_the_agent_until_its_markers_are_gone() {
    let landing = Landing::new().await;
    let script = "sed -i s/1/target/ file; echo '* merge=union' >.gitattributes";
    let onto = [landing.push("main", script)];
    landing.plan(&onto).await.unwrap();
    // A killed worker has removed a file, and has not written it yet.
    landing.sh("rm work/file");
    assert!(landing.read().await.conflict_notice().unwrap().contains("conflicts: \"file\"."));
    assert_eq!(landing.change().await, "CHANGE_CONFLICTED");
    landing.sh("sed -i '/^[<=>]/d' work/file; echo '<<<<<<< HEAD' >work/manual");
    assert!(!landing.plan(&onto).await.unwrap());
    assert_eq!(landing.change().await, "file manual");
    landing.read().await.remember(None).await.unwrap();
    assert_eq!(landing.read().await.conflict_notice(), None);
}

#[tokio::test]
async fn a_file_that_a_conflict_has_renamed_is_refused() {
    for (ours, theirs) in [
        ("echo ours >new", "mkdir new; echo theirs >new/a"),
        ("mkdir new; echo ours >new/a", "echo theirs >new"),
        ("echo ours >new", "ln -s file new"),
    ] {
        let landing = Landing::new().await;
        landing.sh(&format!("cd work; {ours}"));
        landing.plan(&[landing.push("main", theirs)]).await.unwrap();
        assert_eq!(landing.change().await, "CHANGE_CONFLICTED", "{ours}; {theirs}");
        landing.sh("mv work/new~* work/other");
        assert!(landing.change().await.contains("other"), "{ours}; {theirs}");
    }
}

#[tokio::test]
async fn a_protected_path_must_stay_as_the_merge_has_left_it() {
    let landing = Landing::new().await;
    let onto = [landing.push("pr", "echo person >ci/run"), landing.push("main", "touch one")];
    landing.plan(&onto).await.unwrap();
    assert_eq!(landing.change().await, "ci/run file");
    landing.sh("touch work/ci/own");
    landing.plan(&[landing.push("main", "touch two")]).await.unwrap();
    assert_eq!(landing.change().await, "CHANGE_PROTECTED");
    landing.sh("rm work/ci/own");
    assert_eq!(landing.change().await, "ci/run file");

    let conflict = landing.plan(&[landing.push("main", "echo target >ci/run")]).await.unwrap_err();
    assert!(conflict.message.contains("conflict in protected paths: ci/run"), "{}", conflict.message);
    landing.sh("seq 9 >work/ci/run");
    assert_eq!(landing.change().await, "CHANGE_PROTECTED");
    assert_eq!(landing.plan(&["--all".to_owned()]).await.unwrap_err().code, codes::INVALID_PAYLOAD);
}

#[tokio::test]
async fn a_merge_writes_nothing_through_a_link() {
    let landing = Landing::new().await;
    landing.plan(&[landing.push("main", "mkdir out; touch out/a; git add -f out")]).await.unwrap();
    landing.sh("mkdir outside; echo kept >outside/a; ln -s ../outside work/out");
    assert_eq!(landing.change().await, "file");
    assert_eq!(landing.sh("test ! -L work/out; test -f work/out/a; cat outside/a"), "kept");
}
