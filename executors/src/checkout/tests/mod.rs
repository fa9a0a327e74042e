//! Tests checkouts from a local clone, which answers in the same protocol as a host.

mod stored;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::tests::context;

/// A folder with `clone`, which has the commits `one` (tag `v1`) and `two`, and with an empty workspace.
struct Scene(TempDir);

impl Scene {
    fn new(init: &str) -> Self {
        let scene = Self(tempfile::tempdir().unwrap());
        scene.sh(&format!(
            "git config --global user.name a; git config --global user.email a@example.test
            mkdir work private; git init -b main {init} clone; cd clone
            echo one >file; git add .; git commit -m one; git tag -am v1 v1; echo two >file; git commit -am two"
        ));
        scene
    }

    fn sh(&self, script: &str) -> String {
        let mut command = std::process::Command::new("sh");
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", self.0.path());
        let output = command.args(["-ec", script]).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).trim().replace('\n', " ")
    }

    async fn check_out(&self, revision: &str, mut options: Value, is_isolated: bool) -> io::Result<Vec<u8>> {
        let [clone, work, private] = ["clone", "work", "private"].map(|name| self.0.path().join(name));
        options["clone"] =
            json!({ "path": clone, "sha": self.sh(&format!("git -C clone rev-parse {revision}")) });
        let checkout = Checkout::deserialize(options).unwrap();
        let list = checkout.ensure(&context().0, &work, Some(&private), is_isolated).await?;
        io::read_to_string(list).map(String::into_bytes)
    }

    /// Checks out the merge of the branch `topic` with `main`.
    async fn merge(&self, folder: &str) -> io::Result<()> {
        self.sh(&format!("mkdir {folder}"));
        let [sha, target] = ["topic", "main"].map(|name| self.sh(&format!("git -C clone rev-parse {name}")));
        let commit = Commit { sha, target: Some(target.clone()), url: "/a".to_owned(), ..Commit::default() };
        let [clone, folder] = ["clone", folder].map(|name| self.0.path().join(name));
        let fetch = Fetch { source: Source::Clone(&clone), commit: &commit, depth: 1, folder: &folder };
        merge::check_out(fetch, &target).await
    }
}

#[tokio::test]
async fn a_review_can_compare_its_head_with_a_distant_merge_base() {
    let scene = Scene::new("");
    scene.sh("cd clone; git switch -c topic; echo a >own; git add .; git commit -m own; git switch main
        echo b >file; git add .; for n in $(seq 55); do git commit -q --allow-empty -m $n; done");
    let [sha, target] = ["topic", "main"].map(|name| scene.sh(&format!("git -C clone rev-parse {name}")));
    let (base, url) = (Some("main".to_owned()), "/a".to_owned());
    let commit = Commit { sha, target: Some(target.clone()), base, url, ..Commit::default() };
    let [clone, folder] = ["clone", "work"].map(|name| scene.0.path().join(name));
    let fetch = Fetch { source: Source::Clone(&clone), commit: &commit, depth: 1, folder: &folder };
    merge::check_out_head(fetch, &target).await.unwrap();
    assert_eq!(scene.sh("cd work; git diff --name-only origin/main...HEAD; cat file"), "own two");
}

#[tokio::test]
async fn the_depth_decides_on_history_and_references() {
    for (init, revision, options, expected) in [
        ("", "HEAD", json!({}), "two 1"),
        ("", "HEAD~", json!({}), "one 1"),
        ("--object-format=sha256", "HEAD", json!({ "depth": 2 }), "two 2"),
        ("", "HEAD", json!({ "depth": 0 }), "two 2 origin/main v1"),
    ] {
        let scene = Scene::new(init);
        assert_eq!(scene.check_out(revision, options, false).await.unwrap(), b"file\0");
        let show = "cd work; git fsck; git status -s; cat file; git rev-list --count HEAD
            git for-each-ref --format='%(refname:short)'";
        assert_eq!(scene.sh(show), expected);
    }
}

#[tokio::test]
async fn the_branch_or_tag_of_a_run_names_its_commit() {
    for (revision, mut commit, question, expected) in [
        ("HEAD~", json!({ "branch": "--a/$(b)" }), "symbolic-ref HEAD", "one refs/heads/--a/$(b)"),
        ("HEAD~", json!({ "tag": "v1" }), "describe", "one v1"),
        ("HEAD", json!({ "tag": "v1" }), "describe --tags", "two v1"),
    ] {
        let scene = Scene::new("");
        (commit["sha"], commit["url"]) =
            (scene.sh(&format!("git -C clone rev-parse {revision}")).into(), "/a".into());
        let ([clone, work], commit) =
            (["clone", "work"].map(|name| scene.0.path().join(name)), Commit::deserialize(commit).unwrap());
        Fetch { source: Source::Clone(&clone), commit: &commit, depth: 1, folder: &work }
            .run()
            .await
            .unwrap();
        assert_eq!(scene.sh(&format!("cd work; git status -s; cat file; git {question}")), expected);
    }
}

#[tokio::test]
async fn a_workspace_is_checked_out_once_also_after_a_failure() {
    let scene = Scene::new("");
    scene.sh("mkdir work/.git; echo broken >work/.git/config; ln -s ../outside work/file");
    let missing = scene.check_out(&"1".repeat(40), json!({}), false).await.unwrap_err();
    assert!(missing.to_string().contains("not our ref"), "{missing}");
    let check_out = || scene.check_out("HEAD", json!({}), false);
    tokio::try_join!(check_out(), check_out()).unwrap();
    scene.sh("echo more >>work/file");
    check_out().await.unwrap();
    assert_eq!(scene.sh("cat work/file; test ! -e outside; git -C work log --format=%s"), "two more two");
}

#[tokio::test]
async fn large_files_are_verified_and_replace_their_pointers() {
    let scene = Scene::new("");
    let object =
        scene.sh(r"cd clone; id=$(echo big | sha256sum | cut -c-64); echo '*.bin filter=lfs' >.gitattributes
        printf 'version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize 4\n' $id >a.bin
        echo plain >b.bin; git add .; git commit -qm three
        store=.git/lfs/objects/$(echo $id | cut -c1-2)/$(echo $id | cut -c3-4)
        mkdir -p $store; echo bad >$store/$id; echo clone/$store/$id");
    let damaged = scene.check_out("HEAD", json!({ "lfs": true }), false).await.unwrap_err();
    assert!(damaged.to_string().contains("a.bin: the content does not match"), "{damaged}");
    scene.sh(&format!("echo big >{object}"));
    scene.check_out("HEAD", json!({ "lfs": true }), false).await.unwrap();
    assert_eq!(scene.sh("cd work; git status -s; cat *.bin"), "big plain");
    assert!(lfs::has_pointers(&scene.0.path().join("clone")).await);
    assert!(!lfs::has_pointers(&scene.0.path().join("work")).await);
}

#[tokio::test]
async fn an_isolated_step_reads_no_repository_of_the_machine() {
    let scene = Scene::new("");
    let refused = scene.check_out("HEAD", json!({}), true).await.unwrap_err();
    assert!(refused.to_string().contains("--allow run"), "{refused}");
    scene.sh("git init work; git -C work -c protocol.file.allow=always submodule add $PWD/clone inner");
    let submodules = Submodules {
        ctx: &context().0,
        origin: "http://git.example.test/a/b",
        grant: None,
        depth: 1,
        is_isolated: true,
        is_of_fork: false,
    };
    let refused = submodules.fetch(&scene.0.path().join("work"), &Store::default()).await.unwrap_err();
    assert!(refused.to_string().contains("is refused"), "{refused}");
}

#[test]
fn a_fork_gets_submodules_only_from_the_host_of_its_repository() {
    let (ctx, origin) = (&context().0, "https://git.test/a/b.git");
    for (url, is_of_fork, is_allowed) in [
        ("https://git.test/c/d", true, true),
        ("https://git.test:8443/c", true, false),
        ("https://git.test@other.test/c", true, false),
        ("https://other.test/c", true, false),
        ("https://other.test/c", false, true),
    ] {
        let submodules = Submodules { ctx, origin, grant: None, depth: 1, is_isolated: true, is_of_fork };
        let config = format!("submodule.c.url\n{url}\0");
        assert_eq!(submodules.check(config.as_bytes()).is_ok(), is_allowed, "{url}");
    }
}

#[test]
fn only_granted_addresses_of_the_same_host_go_through_the_node() {
    let grant = Grant { host: "https://git.test/git/".into(), patterns: vec!["acme/*".into()] };
    for (url, expected) in [
        ("https://git.test/git/acme/lib.git", Some("acme/lib")),
        ("https://ann@GIT.test:443/git/Acme/lib/", Some("Acme/lib")),
        ("git@git.test:acme/lib.git", Some("acme/lib")),
        ("ssh://git@git.test:2222/acme/lib", Some("acme/lib")),
        ("https://git.test/git/other/lib", None),
        ("https://git.test/git/acme/%2e%2e/other/lib", None),
        ("https://git.test/acme/lib", None),
        ("https://git.test:8443/git/acme/lib", None),
        ("https://git.test@other.test/git/acme/lib", None),
        ("git@other.test:acme/lib.git", None),
        ("/git/acme/lib", None),
    ] {
        assert_eq!(grant.path_of(url).as_deref(), expected, "{url}");
    }
}

#[tokio::test]
async fn a_granted_submodule_gets_its_recorded_commit_and_the_address_of_the_host() {
    let scene = Scene::new("");
    scene.sh("git init work; cd work; git remote add origin https://git.test/acme/app.git
        add() {
            mkdir $1; git update-index --add --cacheinfo 160000,$(git -C ../clone rev-parse HEAD~),$1
            git config -f .gitmodules submodule.my.$1.path $1; git config -f .gitmodules submodule.my.$1.url $2
        }
        add near ../near.git; add ssh git@git.test:acme/ssh; add other ../../other/lib; add skipped ../skipped
        git config -f .gitmodules submodule.my.skipped.update none; git submodule init");
    let [clone, work] = ["clone", "work"].map(|name| scene.0.path().join(name));
    let grant = Grant { host: "https://git.test/".into(), patterns: vec!["acme/*".into()] };
    let granted = grant.select(&work, &submodules::links(&work).await.unwrap()).await.unwrap();
    assert_eq!(granted.len(), 2);
    for (submodule, depth) in granted.iter().zip([0, 1]) {
        submodule.fill(Source::Clone(&clone), &work, depth).await.unwrap();
    }
    for name in ["near", "ssh"] {
        let script = "git fsck; git rev-parse --abbrev-ref origin/HEAD; git show origin/HEAD:file";
        assert_eq!(scene.sh(&format!("cd work/{name}; {script}")), "origin/main two");
    }
    let shown = scene.sh("cd work; grep . */file; git config submodule.my.ssh.url");
    assert_eq!(shown, "near/file:one ssh/file:one https://git.test/acme/ssh.git");
    assert!(granted[0].fill(Source::Clone(&clone), &work, 1).await.is_err(), "the folder is not empty");
}

#[tokio::test]
async fn large_files_beyond_the_limit_are_not_fetched() {
    let scene = Scene::new("");
    scene.sh(r"cd clone; echo '*.bin filter=lfs' >.gitattributes
        printf 'version https://git-lfs.github.com/spec/v1\noid sha256:%064d\nsize 15000000000\n' 0 >a.bin
        cp a.bin b.bin; git add .; git commit -m three");
    let refused = scene.check_out("HEAD", json!({ "lfs": true }), false).await.unwrap_err();
    assert!(refused.to_string().contains("exceed 20 GiB"), "{refused}");
}

#[test]
fn a_cut_or_refused_answer_is_an_error() {
    for (answer, reason) in
        [("", "incomplete"), ("<html>", "version 2"), ("0006\x01P", "incomplete"), ("000aERR no", "`no`")]
    {
        let error = protocol::copy_pack(answer.as_bytes(), io::sink()).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[tokio::test]
async fn a_merge_finds_a_distant_base_and_always_has_the_same_id() {
    let scene = Scene::new("");
    scene.sh("cd clone; for n in $(seq 60); do git commit -qm $n --allow-empty; done
        git checkout -b topic v1; echo new >added; git add .; git commit -m added");
    scene.merge("first").await.unwrap();
    scene.merge("second").await.unwrap();
    assert_eq!(scene.sh("cd first; git fsck; git status -s; cat file added"), "two new");
    assert_eq!(scene.sh("git -C first rev-parse HEAD"), scene.sh("git -C second rev-parse HEAD"));
}

#[tokio::test]
async fn a_current_branch_needs_no_merge_and_a_conflict_names_its_files() {
    let scene = Scene::new("");
    scene.sh("cd clone; git checkout -b topic; echo three >file; git commit -am three");
    scene.merge("current").await.unwrap();
    assert_eq!(scene.sh("git -C current log -1 --format=%s"), "three");
    scene.sh("cd clone; git checkout main; echo four >file; git commit -am four");
    let conflict = scene.merge("outdated").await.unwrap_err();
    assert!(conflict.to_string().contains("in file. Update the branch"), "{conflict}");
}

#[tokio::test]
async fn the_files_of_a_merge_follow_its_attributes() {
    let scene = Scene::new("");
    scene.sh(
        "cd clone; git switch -c topic v1; mkdir in; echo a >in/text; echo 'text eol=crlf' >in/.gitattributes
        git add .; git commit -m attributes",
    );
    scene.merge("merged").await.unwrap();
    assert_eq!(fs::read(scene.0.path().join("merged/in/text")).unwrap(), b"a\r\n");
}

#[tokio::test]
async fn origin_head_exists_if_the_default_branch_was_fetched() {
    for (depth, expected) in [(0, "refs/remotes/origin/main"), (1, "none")] {
        let scene = Scene::new("");
        scene.sh("cd clone; git switch -c topic; git update-ref refs/remotes/origin/main main
            git symbolic-ref refs/remotes/origin/HEAD refs/remotes/origin/main");
        scene.check_out("HEAD", json!({ "depth": depth }), false).await.unwrap();
        assert_eq!(
            scene.sh("cd work; git fsck; git symbolic-ref refs/remotes/origin/HEAD || echo none"),
            expected
        );
    }
}

#[test]
fn git_finds_no_modified_file_after_a_slow_checkout() {
    let scene = Scene::new("");
    scene.sh("cd clone; touch -d yesterday file; git update-index --refresh; sleep 1.1");
    move_entries(&scene.0.path().join("clone"), &scene.0.path().join("work")).unwrap();
    assert_eq!(scene.sh("cd work; git fsck; git diff-index --name-only HEAD"), "");
}
