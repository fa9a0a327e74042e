//! Names the counterparts of the functions and contexts of GitHub Actions.

use super::vocabulary::{GIT, names_of};

/// GitHub Actions ignores the case of a function's name.
pub(super) fn function_advice(name: &str) -> Option<&'static str> {
    Some(match name.to_ascii_lowercase().as_str() {
        "hashfiles" | "hash" => {
            "list the files in `keyFiles` of the `cache`, which adds their hash to the key"
        }
        "tojson" => "leave it out: a list or map becomes JSON wherever text is needed",
        "fromjson" => "leave it out: an output that a script writes as JSON is a list or map already",
        "cancelled" => {
            "no step starts after a cancel: write `always()` for `!cancelled()`, and put cleanup into `onCancel`"
        }
        "format" => "join texts with `+`, or write `'%s-%s'.format([a, b])`",
        "join" => "write `list.join(', ')`",
        "case" => "write `CONDITION ? a : b`",
        _ => return None,
    })
}

/// Says what to write for a path such as `github.ref`. Errors, warnings and hints share this text.
pub(crate) fn name_message(path: &[String]) -> Option<String> {
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    let advice = match (name_advice(&path), path.as_slice()) {
        (Some(advice), _) => advice.to_owned(),
        (None, ["needs", id, "result"]) => format!("write `steps.{id}.conclusion`"),
        (None, ["needs", _, "outputs", ..]) => format!("write `steps.{}`", path[1..].join(".")),
        (None, ["github", "event", "inputs", ..]) => format!("write `{}`", path[2..].join(".")),
        (None, ["job", "services", name, ..]) => {
            format!("read `$ORC_SERVICE_{}_PORT` in the script", name.to_ascii_uppercase().replace('-', "_"))
        }
        (None, ["github", _, ..]) => {
            format!("it has no counterpart, and `git` has {}", names_of(&GIT).join(", "))
        }
        (None, _) => return None,
    };
    Some(format!("`{}` exists only in GitHub Actions: {advice}", path.join(".")))
}

fn name_advice(path: &[&str]) -> Option<&'static str> {
    Some(match path {
        ["github", "ref" | "ref_name" | "ref_type"] => {
            "write `git.branch` or `git.tag`, which have no `refs/`. A pull request has neither, but `git.pr`. \
             `${{ git.branch }}/${{ git.tag }}/${{ git.pr }}` covers all three"
        }
        ["github", "sha"] => "write `git.sha`",
        ["github", "repository"] => "write `git.repo`",
        ["github", "event_name"] => "write `git.event`",
        ["github", "base_ref"] => "write `git.base`",
        ["github", "head_ref"] => "write `git.head`",
        ["github", "actor"] => "write `git.author`",
        ["github", "run_id"] => "write `run.id`",
        ["github", "run_number"] => "write `run.number`",
        ["github", "server_url"] => "write `run.url` for the whole link to the run",
        ["github", "workflow"] => {
            "write `run.workflow`, or leave it out of a `group`, which no other file shares"
        }
        ["github", "workspace"] => "read `$ORC_WORKSPACE` in the script",
        ["github", "token"] => "store a token with `orc secret set --repo`, and write `secrets.NAME`",
        ["github", "event", "inputs", ..] => return None,
        ["github", "event", .., "number"] => "write `git.pr`",
        ["github", "event", "head_commit", "message"] => "write `git.message`",
        ["github", "event", "pull_request", "head", "sha"] | ["github", "event", "after"] => {
            "write `git.sha`"
        }
        ["github", "event", "pull_request", "head", "ref"] => "write `git.head`",
        ["github", "event", "pull_request", "head", "repo", ..] => "write `git.fork` to detect a fork",
        ["github", "event", "pull_request", "base", "ref"] => "write `git.base`",
        ["github", "event", "before"] => "write `git.before`",
        ["github", "event", "release", "tag_name"] => "write `git.tag`",
        ["github", "repository_owner"] => "write `git.repo.split('/')[0]`",
        ["runner", "os" | "arch"] => {
            "write a fixed text in a cache's `key`, call `uname` in a script, or choose the worker with `labels`"
        }
        ["runner", "temp"] => "read `$TMPDIR` in the script",
        ["job", "status"] => "write `success()` or `failure()`",
        _ => return None,
    })
}
