//! Tests installations with a script in place of micromamba.

use std::fs;
use std::time::{Duration, SystemTime};

use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::checkpoint::StoredFolder;
use crate::tests::context;

/// Records its call beside the copy. Version 0 does not exist, 1 stalls once, 2 meets an outage, and 3 is refused.
const FAKE: &str = r#"#!/bin/sh
words="$*"
while [ "$1" != --prefix ]; do shift; done
mkdir -p "${2%/*}"; mkdir "$2" "$2/conda-meta" || exit 2
echo "$words" >>"$2.calls"
case "$5" in
  *=2) echo conda-forge/noarch; echo 'Could not solve' >&2; exit 1 ;;
  *=3) echo 'status: 403 [https://mirror.example/s3cret-path/conda-forge/noarch?key=s3cret-query]' >&2; exit 1 ;;
  *=0) echo conda-forge/linux-64 conda-forge/noarch; echo 'critical libmamba Could not solve for environment specs' >&2; exit 1 ;;
  *=1) mkdir "$2.stalled" 2>/dev/null && echo stalled >&2 && exec sleep 600 ;;
esac
touch "$2/conda-meta/${5%=*}-${5#*=}.7-h1_0.json"
"#;

const SETTINGS: &str = "conda-forge: ['https://mirror.example/s3cret-path/conda-forge?key=s3cret-query']\r\n";

struct Machine(TempDir);

impl Machine {
    /// A child writes the script. A file that this process has open for writing could not be executed.
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut write = std::process::Command::new("sh");
        write
            .args(["-c", r#"printf %s "$0" >micromamba; chmod +x micromamba"#, FAKE])
            .current_dir(folder.path());
        assert!(write.status().unwrap().success());
        Self(folder)
    }

    fn node(&self, job: &str, version: &str) -> Toolchain {
        Toolchain::new(Tool::Node, version.to_owned(), &self.0.path().join(job), true)
    }

    async fn ensure(&self, ctx: &TaskCtx, toolchain: &Toolchain) -> Result<String, TaskError> {
        let program = self.0.path().join("micromamba");
        let (cache, credentials) = (PackageCache::in_base(self.0.path()), mirrors::in_settings(SETTINGS));
        let installer = Installer { ctx, program: &program, cache, credentials };
        installer.ensure(toolchain).await
    }
}

fn calls(toolchain: &Toolchain) -> String {
    fs::read_to_string(toolchain.folder.with_added_extension("calls")).unwrap()
}

#[tokio::test]
async fn parallel_steps_install_one_copy_for_each_job() {
    let (machine, (ctx, _stop)) = (Machine::new(), context());
    let (one, other) = (machine.node("one", "22"), machine.node("other", "22"));
    let ended =
        tokio::join!(machine.ensure(&ctx, &one), machine.ensure(&ctx, &one), machine.ensure(&ctx, &other));
    assert_eq!([ended.0, ended.1, ended.2].map(Result::unwrap), ["22.7"; 3]);
    assert!(!one.folder.join("conda-meta").exists(), "the job could read the mirror's address");
    assert_eq!([&one, &other].map(|toolchain| calls(toolchain).lines().count()), [1, 1]);
    for words in
        ["--always-copy", "--skip-run-link-scripts", "--no-pyc", "/run/orc/tools/node-22 nodejs=22\n"]
    {
        assert!(calls(&one).contains(words), "{words}");
    }
    assert!(ctx.logged().iter().any(|line| line.text.starts_with("Installed node 22.7 in ")));
}

#[tokio::test]
async fn a_missing_version_is_not_retried() {
    let (machine, (ctx, _stop)) = (Machine::new(), context());
    let error = machine.ensure(&ctx, &machine.node("job", "0")).await.unwrap_err();
    assert_eq!((error.code.as_str(), error.retryable), (TOOL_UNAVAILABLE, false));
    assert!(error.message.starts_with("conda-forge has no node 0 "), "{error}");
}

#[tokio::test]
async fn an_outage_of_the_mirror_is_retried() {
    let (machine, (ctx, _stop)) = (Machine::new(), context());
    let error = machine.ensure(&ctx, &machine.node("job", "2")).await.unwrap_err();
    assert!(error.retryable && error.message.contains("could not be downloaded"), "{error}");
}

#[tokio::test]
async fn an_error_shows_no_token_of_the_mirror() {
    let (machine, (ctx, _stop)) = (Machine::new(), context());
    let error = machine.ensure(&ctx, &machine.node("job", "3")).await.unwrap_err();
    let shown = "status: 403 [https://mirror.example/***/conda-forge/noarch?key=***]";
    assert!(error.message.contains("status: 403") && !error.message.contains("s3cret"), "{error}");
    assert!(ctx.logged().iter().any(|line| line.text == shown));
}

#[tokio::test]
async fn a_cancelled_installation_begins_again() {
    let (machine, (ctx, stop)) = (Machine::new(), context());
    let toolchain = machine.node("job", "1");
    let cancel = async {
        while !ctx.logged().iter().any(|line| line.text == "stalled") {
            tokio::task::yield_now().await;
        }
        stop.cancel("enough");
    };
    let (ended, ()) = tokio::join!(machine.ensure(&ctx, &toolchain), cancel);
    assert_eq!(ended.unwrap_err().code, "CANCELLED");
    let (ctx, _stop) = context();
    machine.ensure(&ctx, &toolchain).await.unwrap();
    assert_eq!(calls(&toolchain).lines().count(), 2);
}

#[test]
fn computed_values_are_checked_again() {
    let check = |tools: Value| wanted(&serde_json::from_value(tools).unwrap());
    let expected = [(Tool::Python, "3.9"), (Tool::Node, "22"), (Tool::Go, "1.24"), (Tool::Ruby, "3.1")];
    let expected: Vec<_> = expected.into_iter().map(|(tool, version)| (tool, version.to_owned())).collect();
    assert_eq!(check(json!({ "node": 22, "python": 3.9, "go": 1.24, "ruby": 3.1 })), Ok(expected));
    for (tools, expected) in [
        (json!({ "python": 3.1 }), "may have been 3.10"),
        (json!({ "rust": 1.9 }), "may have been 1.90"),
        (json!({ "python": null }), "null is not a version"),
        (json!({ "python": "3 --channel other" }), "is not a version"),
        (json!({ "python": "../3" }), "is not a version"),
        (json!({ "curl": 8 }), "does not know the tool curl"),
    ] {
        assert!(check(tools).unwrap_err().message.contains(expected), "{expected}");
    }
}

#[test]
fn a_step_sees_its_tools_and_keeps_its_own_variables() {
    let parent = tempfile::tempdir().unwrap();
    let toolchains =
        [Tool::Go, Tool::Java].map(|tool| Toolchain::new(tool, "1".to_owned(), parent.path(), true));
    fs::create_dir_all(toolchains[1].folder.join("lib/jvm")).unwrap();
    let mut env = BTreeMap::from([("GOBIN".to_owned(), "own".to_owned())]);
    add_variables(&toolchains, &mut env);
    assert_eq!([&env["GOBIN"], &env["JAVA_HOME"]], ["own", "/run/orc/tools/java-1/lib/jvm"]);
    assert!(env.contains_key("CC") != env.contains_key("CGO_ENABLED"));
    assert_eq!(path_front(&toolchains), "/run/orc/tools/go-1/bin:/run/orc/tools/java-1/bin:");
}

#[test]
fn the_worker_follows_no_link_in_a_copy() {
    let parent = tempfile::tempdir().unwrap();
    let java = Toolchain::new(Tool::Java, "8".to_owned(), parent.path(), true);
    fs::create_dir_all(java.folder.join("lib")).unwrap();
    std::os::unix::fs::symlink(parent.path(), java.folder.join("lib/jvm")).unwrap();
    assert_eq!(java.variables(), [("JAVA_HOME", "/run/orc/tools/java-8".to_owned())]);
}

#[test]
fn a_package_in_a_copy_keeps_the_workspace_from_moving() {
    let (now, hour) = (SystemTime::now(), Duration::from_secs(3600));
    for (copies, file, installed, since, can_move) in [
        ("tools", "lib/greet.py", now - hour, SystemTime::UNIX_EPOCH, false),
        ("sandboxed/tools", "lib/greet.py", now - hour, SystemTime::UNIX_EPOCH, false),
        ("tools", "lib/__pycache__/os.pyc", now - hour, SystemTime::UNIX_EPOCH, true),
        ("tools", "lib/os.py", now + hour, SystemTime::UNIX_EPOCH, true),
        ("tools", "lib/of_a_repeated_script.py", now - hour, now + hour, true),
    ] {
        let parent = tempfile::tempdir().unwrap();
        let private = parent.path().to_owned();
        let copy = private.join(copies).join("python-3.12");
        fs::create_dir_all(copy.join("lib/__pycache__")).unwrap();
        fs::write(copy.join(file), "").unwrap();
        fs::File::create(copy.with_added_extension(MARK)).unwrap().set_modified(installed).unwrap();
        let workspace = StoredFolder { root: private.join("work"), private, bytes_max: 0 };
        assert_eq!(check_unchanged(&workspace, since, &|| false).is_ok(), can_move, "{copies}: {file}");
    }
}

#[tokio::test]
async fn a_package_that_was_removed_beside_compiled_files_is_noticed() {
    let parent = tempfile::tempdir().unwrap();
    let (private, now) = (parent.path().to_owned(), SystemTime::now());
    let copy = private.join("tools/python-3.12");
    fs::create_dir_all(copy.join("lib/__pycache__")).unwrap();
    fs::write(copy.join("lib/six.py"), "").unwrap();
    tokio::time::sleep(Duration::from_millis(20)).await;
    fs::remove_file(copy.join("lib/six.py")).unwrap();
    fs::File::create(copy.with_added_extension(MARK)).unwrap().set_modified(now).unwrap();
    let workspace = StoredFolder { root: private.join("work"), private, bytes_max: 0 };
    assert!(check_unchanged(&workspace, SystemTime::UNIX_EPOCH, &|| false).is_err());
}
