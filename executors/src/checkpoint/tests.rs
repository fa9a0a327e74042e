//! A folder is packed, changed, packed again, and rebuilt in another place.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::chain::{Chain, LINKS_MAX};
use super::commit::Repeated;
use super::*;

/// Each checkout has its own packs.
const DESCRIBE: &str =
    "{ find . -mindepth 1 -printf '%p %M %l\\n'; find . -type f | xargs cksum; } | grep -v /pack- | sort";
const GIT: &str = "git -c user.name=a -c user.email=a@example.com";

pub(crate) fn shell(folder: &Path, script: &str) -> String {
    let mut command = Command::new("sh");
    command.env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(folder).args(["-ec", script]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn folder(parent: &Path, name: &str) -> StoredFolder {
    let private = parent.join(name);
    fs::create_dir_all(private.join("work")).unwrap();
    StoredFolder { root: private.join("work"), private, bytes_max: 32 << 20 }
}

#[test]
fn a_rebuilt_folder_equals_the_original() {
    let parent = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| folder(parent.path(), name));
    // The changes would repeat a file that was younger than a tick of the clock.
    shell(
        &old.root,
        "mkdir -p .git a/b empty; seq 30000 | tee .git/HEAD a/b/c same gone edit turn; sleep 0.1",
    );
    let base = archive::pack(&old, true, &|| false).unwrap();
    fs::write(old.private.join(BASE_LIST), base.base_list.unwrap()).unwrap();
    shell(&old.root, "rm -r a gone turn; ln -s .. a; mkdir turn; echo 2 | tee edit turn/new; chmod +x edit");
    let exports = |root: &Path| {
        format!(r#"{{"env":{{}},"path":[{{"value":"{}/bin","is_from_container":false}}]}}"#, root.display())
    };
    fs::write(old.private.join(crate::exports::FILE), exports(&old.root)).unwrap();
    let changes = archive::pack(&old, true, &|| false).unwrap();
    assert!(changes.file.as_file().metadata().unwrap().len() < 20_000);

    shell(&new.root, "touch leftover");
    archive::unpack(&new, base.file.reopen().unwrap(), changes.file.reopen().ok(), || Ok(()), || Ok(()))
        .unwrap();
    assert_eq!(shell(&new.root, DESCRIBE), shell(&old.root, DESCRIBE));
    let moved = fs::read_to_string(new.private.join(crate::exports::FILE)).unwrap();
    assert!(moved.contains(new.root.join("bin").to_str().unwrap()), "{moved}");
}

/// The links that a cluster would have.
#[derive(Default)]
struct Store {
    listed: Vec<ArtifactRef>,
    files: Vec<File>,
}

impl Store {
    /// Returns the length of the upload.
    fn save(&mut self, folder: &StoredFolder, is_answered: bool) -> u64 {
        let chain = Chain::open(&folder.private.join(NOTES), &self.listed).unwrap();
        let link = links::pack_folder(folder, &chain, &|| false).unwrap();
        let (id, bytes) = (crate::random_name(), link.encoded.file.as_file().metadata().unwrap().len());
        if is_answered {
            chain.append(&id, &link).unwrap();
        }
        self.listed.truncate(chain.next_position().into());
        self.files.truncate(self.listed.len());
        self.listed.push(ArtifactRef::new(id, "", bytes));
        self.files.push(link.encoded.file.into_file());
        bytes
    }

    async fn restore(&self, folder: &StoredFolder, checkout: Option<Repeated>) -> io::Result<()> {
        let links = self.files.iter().map(|file| file.try_clone().unwrap()).collect();
        LinkedFolder::open(&links)?.unpack(folder, checkout, ()).await
    }

    async fn restore_job(&self, folder: &StoredFolder, checkout: Option<Repeated>) -> io::Result<()> {
        let links = self.files.iter().map(|file| file.try_clone().unwrap()).collect();
        LinkedFolder::open(&links)?.unpack_job(folder, checkout, Some(Vec::new()), ()).await
    }
}

#[tokio::test]
async fn a_chain_holds_each_change_once_through_folds_and_lost_answers() {
    let parent = tempfile::tempdir().unwrap();
    let ([old, new], mut store) = (["old", "new"].map(|name| folder(parent.path(), name)), Store::default());
    shell(&old.root, "seq 70000 >large");
    fs::write(old.private.join(crate::checkout::LIST), shell(&old.root, "seq 100000 120000")).unwrap();
    let whole = store.save(&old, true);
    for turn in 1..LINKS_MAX + 12 {
        shell(&old.root, &format!("sed -i '{turn}0s/$/ changed/' large; rm -f turn-*; touch turn-{turn}"));
        let bytes = store.save(&old, turn % 7 != 0);
        assert!(bytes < whole / 10 && store.listed.len() <= LINKS_MAX, "{bytes} bytes in turn {turn}");
        store.restore(&new, None).await.unwrap();
        assert_eq!(shell(&new.root, "cksum *"), shell(&old.root, "cksum *"), "turn {turn}");
    }
}

#[tokio::test]
async fn a_chain_takes_a_new_base_and_drops_deleted_content() {
    let parent = tempfile::tempdir().unwrap();
    let ([old, new], mut store) = (["old", "new"].map(|name| folder(parent.path(), name)), Store::default());
    for script in ["touch first", "head -c 9M /dev/urandom >large; sleep 0.1", "mv first second"] {
        shell(&old.root, script);
        store.save(&old, true);
    }
    store.restore(&new, None).await.unwrap();
    assert_eq!(shell(&new.root, DESCRIBE), shell(&old.root, DESCRIBE));
    for script in ["rm large", "touch third"] {
        shell(&old.root, script);
        store.save(&old, true);
    }
    assert!(store.listed.iter().map(|file| file.bytes).sum::<u64>() < 20_000);
}

#[tokio::test]
async fn a_damaged_note_does_not_damage_the_next_link() {
    let parent = tempfile::tempdir().unwrap();
    let ([old, new], mut store) = (["old", "new"].map(|name| folder(parent.path(), name)), Store::default());
    shell(&old.root, "seq 70000 >large");
    store.save(&old, true);
    shell(&old.private.join(NOTES), "dd if=/dev/zero of=$(ls) bs=512 seek=1 count=1 conv=notrunc");
    shell(&old.root, "echo more >>large");
    store.save(&old, true);
    store.restore(&new, None).await.unwrap();
    assert_eq!(shell(&new.root, DESCRIBE), shell(&old.root, DESCRIBE));
}

/// Clones `parent/host` into `root`, and returns the names of its files and its commit. Each `level` gives another pack.
fn check_out(parent: &Path, root: &Path, level: u8) -> (File, String) {
    let host = parent.join("host").display().to_string();
    shell(
        root,
        &format!("git clone -q --template= file://{host} .; git -c pack.compression={level} repack -qadFn"),
    );
    let names = crate::checkout::git::input(shell(root, "git ls-files -z").as_bytes()).unwrap();
    (names, shell(root, "git rev-parse HEAD"))
}

fn repeated(parent: &Path) -> Repeated {
    let folder = tempfile::tempdir_in(parent).unwrap();
    let (names, head) = check_out(parent, folder.path(), 0);
    Repeated { folder, names, head }
}

async fn checked_out(parent: &Path, order: Value) -> StoredFolder {
    let files =
        "mkdir a b; echo 1 >a/x; echo 2 >b/x; echo 3 >top; ln -s a link; head -c 200K /dev/urandom >large";
    shell(parent, &format!("git init -q host; cd host; {files}; git add .; {GIT} commit -qm first"));
    let old = folder(parent, "old");
    let (names, head) = check_out(parent, &old.root, 9);
    Origin::new(order, head).stamp(&old.root, &old.private, &names).await.unwrap();
    old
}

#[tokio::test]
async fn the_commit_supplies_only_untouched_files_also_after_a_move() {
    for (script, depth, has_pack) in [
        ("cp -p top time; echo 4 >top; touch -r time top; chmod +x a/x; rm link", 1, false),
        ("mv a c; mv b a; ln -s .. b; rm top; mkdir top", 1, false),
        ("echo 2 >top; git commit -qam second; echo 5 >a/x; git add a; touch .git/objects/pack/*", 1, false),
        ("rm -rf .git", 1, false),
        ("echo 4 >top; git commit -qam second; git gc -q", 1, true),
        ("git multi-pack-index write", 1, true),
        ("true", 0, true),
    ] {
        let parent = tempfile::tempdir().unwrap();
        let (mut last, mut store) =
            (checked_out(parent.path(), json!({"depth": depth})).await, Store::default());
        store.save(&last, true);
        shell(&last.root, &format!("{}; touch built", script.replace("git ", &format!("{GIT} "))));
        let describe =
            format!("{DESCRIBE}; test ! -e .git || git fsck --no-dangling; test ! large -nt built");
        let expected = shell(&last.root, &describe);
        for name in ["second", "third"] {
            store.save(&last, true);
            let bytes: u64 = store.listed.iter().map(|file| file.bytes).sum();
            assert_eq!(bytes > 200 << 10, has_pack, "{script}: {bytes} bytes");
            last = folder(parent.path(), name);
            store.restore(&last, Some(repeated(parent.path()))).await.unwrap();
            assert_eq!(shell(&last.root, &describe), expected, "{script}");
        }
    }
}

#[tokio::test]
async fn the_files_of_the_commit_keep_their_modes_under_another_umask() {
    let (parent, mut store) = (tempfile::tempdir().unwrap(), Store::default());
    let old = checked_out(parent.path(), json!({})).await;
    store.save(&old, true);
    let (new, checkout) = (folder(parent.path(), "new"), repeated(parent.path()));
    shell(checkout.folder.path(), "chmod 400 top a/x");
    store.restore(&new, Some(checkout)).await.unwrap();
    assert_eq!(shell(&new.root, DESCRIBE), shell(&old.root, DESCRIBE));
}

#[tokio::test]
async fn the_files_of_the_commit_keep_their_times() {
    let (parent, mut store) = (tempfile::tempdir().unwrap(), Store::default());
    let mut last = checked_out(parent.path(), json!({})).await;
    shell(&last.root, "touch -d '2020-01-01 00:00:00.25' a/x b/x; touch -d 2020-01-02 large");
    let names = crate::checkout::git::input(shell(&last.root, "git ls-files -z").as_bytes()).unwrap();
    let origin = Origin::new(json!({}), shell(&last.root, "git rev-parse HEAD"));
    origin.stamp(&last.root, &last.private, &names).await.unwrap();
    shell(&last.root, "rm a/x");
    let describe = "stat -c '%n %y' b/x large top";
    let expected = shell(&last.root, describe);
    for name in ["second", "third"] {
        store.save(&last, true);
        last = folder(parent.path(), name);
        store.restore(&last, Some(repeated(parent.path()))).await.unwrap();
        assert_eq!(shell(&last.root, describe), expected);
    }
}

#[tokio::test]
async fn a_folder_is_not_rebuilt_on_another_commit_or_by_an_older_worker() {
    let (parent, mut store) = (tempfile::tempdir().unwrap(), Store::default());
    store.save(&checked_out(parent.path(), json!({})).await, true);
    shell(parent.path(), &format!("cd host; echo 4 >top; {GIT} commit -qam second"));
    let new = folder(parent.path(), "new");
    let error = store.restore(&new, Some(repeated(parent.path()))).await.unwrap_err();
    assert!(error.to_string().contains("checkout differs"), "{error}");

    store.files[0].rewind().unwrap();
    let error = archive::unpack(&new, &store.files[0], None, || Ok(()), || Ok(())).unwrap_err();
    assert!(error.to_string().contains("upgrade the worker"), "{error}");
}

fn sealed(folder: StoredFolder) -> StoredFolder {
    fs::write(folder.private.join(SEALED_MARK), "").unwrap();
    fs::create_dir_all(folder.private.join("home")).unwrap();
    folder
}

#[tokio::test]
async fn a_seal_keeps_owners_special_bits_pipes_extended_attributes_and_early_times() {
    let (parent, mut store) = (tempfile::tempdir().unwrap(), Store::default());
    let mut last = sealed(folder(parent.path(), "first"));
    shell(
        &last.root,
        "mkdir shared drop locked; touch helper owned noted early ../home/helper; ln -s early link
        mkfifo -m 640 locked/queue ../home/queue; [ $(id -u) != 0 ] || chown -h 7:8 owned helper link locked/queue
        chmod 4755 helper ../home/helper; chmod 2775 shared; chmod 1777 drop; chmod 555 locked; chmod 750 .
        touch -h -d '1960-01-01 00:00:00.25' early link",
    );
    rustix::fs::setxattr(last.root.join("noted"), "user.origin", b"build", rustix::fs::XattrFlags::empty())
        .unwrap();
    shell(&last.root, "chmod 444 noted");
    let describe = "find . ../home -printf '%p %M %U:%G %T@\\n' | sort";
    let expected = shell(&last.root, describe);
    for name in ["second", "third"] {
        store.save(&last, true);
        shell(&last.root, "chmod u+w locked");
        last = sealed(folder(parent.path(), name));
        store.restore_job(&last, None).await.unwrap();
        assert_eq!(shell(&last.root, describe), expected);
        let mut value = [0_u8; 5];
        rustix::fs::getxattr(last.root.join("noted"), "user.origin", &mut value).unwrap();
        assert_eq!(&value, b"build");
    }
    shell(&last.root, "chmod u+w locked");
}

#[tokio::test]
async fn a_hard_link_between_the_folder_and_the_home_stays_one_file_and_counts_once() {
    let (parent, mut store) = (tempfile::tempdir().unwrap(), Store::default());
    let mut last = StoredFolder { bytes_max: 1 << 20, ..sealed(folder(parent.path(), "first")) };
    shell(
        &last.root,
        "mkdir ../home/store; head -c 600K /dev/urandom >a; chmod u+s a; ln a b
        ln a ../home/store/c; ln a ../home/store/d; chmod 555 ../home/store",
    );
    let describe = "find . ../home -printf '%p %M %T@\\n' | sort; cksum ../home/store/*; stat -c %h a";
    let expected = shell(&last.root, describe);
    for name in ["second", "third"] {
        store.save(&last, true);
        shell(&last.root, "chmod u+w ../home/store");
        last = sealed(folder(parent.path(), name));
        store.restore_job(&last, None).await.unwrap();
        assert_eq!(shell(&last.root, describe), expected);
    }
    shell(&last.root, "chmod u+w ../home/store");
}

#[tokio::test]
async fn a_local_clone_is_restored_although_it_shared_the_packs_of_the_commit() {
    let (parent, mut store) = (tempfile::tempdir().unwrap(), Store::default());
    let old = sealed(checked_out(parent.path(), json!({})).await);
    shell(&old.root, "git clone -q . ../home/clone");
    store.save(&old, true);
    let new = sealed(folder(parent.path(), "new"));
    store.restore_job(&new, Some(repeated(parent.path()))).await.unwrap();
    shell(&new.root, "git fsck; git -C ../home/clone fsck");
}

#[test]
fn a_folder_that_lacks_its_attributes_does_not_count_as_restored() {
    let parent = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| folder(parent.path(), name));
    fs::write(old.private.join(IDENTITY), "old").unwrap();
    let base = archive::pack(&old, true, &|| false).unwrap();
    let refuse = || Err(io::ErrorKind::PermissionDenied.into());
    archive::unpack(&new, base.file.reopen().unwrap(), None, || Ok(()), refuse).unwrap_err();
    assert!(!new.private.join(IDENTITY).exists());
}

#[test]
fn a_job_with_a_device_is_not_sealed() {
    let parent = tempfile::tempdir().unwrap();
    let old = sealed(folder(parent.path(), "old"));
    // Any user may create this device, with which overlay file systems mark a removed file.
    shell(&old.root, "mknod ../home/removed c 0 0");
    let chain = Chain::open(&old.private.join(NOTES), &[]).unwrap();
    let error = links::pack_folder(&old, &chain, &|| false).map(drop).unwrap_err();
    assert!(error.to_string().starts_with("removed: a seal holds no devices"), "{error}");
}

#[tokio::test]
async fn git_finds_the_same_modified_files_after_a_restore() {
    for (options, script, tree) in [
        ("", "git update-index --index-version 4", "."),
        ("", "git -c index.skipHash=true update-index --force-write-index", "."),
        ("", "git update-index --split-index; touch -d 2021-01-01 a/x; git add a/x", "."),
        ("--object-format=sha256", "git update-index --split-index", "."),
        ("", "git sparse-checkout set --sparse-index a", "."),
        (
            "",
            "git config filter.up.clean 'tr a-z A-Z'; echo 'x filter=up' >.git/info/attributes; git add --renormalize .",
            ".",
        ),
        (
            "",
            "git worktree add -q ../home/tree; echo gitdir: ../../${PWD##*/}/.git/worktrees/tree >../home/tree/.git",
            "../home/tree",
        ),
    ] {
        let (parent, mut store) = (tempfile::tempdir().unwrap(), Store::default());
        let mut last = sealed(folder(parent.path(), "first"));
        // With an early time, git trusts the status of a file and does not compare its content.
        shell(
            &last.root,
            &format!(
                "git init -q {options}; mkdir -p a b .git/info; echo one | tee a/x b/x edited; ln -s a link
                git add .; {GIT} commit -qm first; {script}; cd {tree}
                touch -ch -d 2020-01-01 a/x edited link; git status; echo two >edited"
            ),
        );
        for name in ["second", "third"] {
            store.save(&last, true);
            last = sealed(folder(parent.path(), name));
            store.restore_job(&last, None).await.unwrap();
            let modified = shell(&last.root.join(tree), "git fsck --no-dangling; git diff-files --name-only");
            assert_eq!(modified, "edited", "{script}");
            let index = shell(&last.root.join(tree), "git ls-files --debug a/x");
            let inode = shell(&last.root.join(tree), "echo $(($(stat -c %i a/x) % 4294967296))");
            assert!(index.contains(&format!("ino: {inode}\n")), "{script}: {index}");
        }
    }
}
