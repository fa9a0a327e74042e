//! Determines the program that runs a step's script, and makes scripts stop at the first command that fails.
//! `orc_executors` runs the scripts.

use orc_domain::Rules;
use serde_json::{Map, Value as JsonValue};

use super::{dash_habits, inherit::Defaults, read::Reader, template};

/// The programs that all worker versions recognize by name.
const KNOWN: [&str; 3] = ["sh", "bash", "python3"];
/// The shell options that are valid both on the command line and in a `set` command.
const SET: &str = "aefuvx";
/// The shells that get `pipefail` only in a strict file.
const PLAIN_SHELLS: [&str; 6] = ["sh", "dash", "ash", "ksh", "mksh", "zsh"];
/// Bash, with the options under which a script for dash keeps its result.
const BASH: &str = "bash -O xpg_echo -O expand_aliases";
/// In characters. A title thus stays below the limit of a name.
const TITLE_LENGTH_MAX: usize = 60;

/// Adds the default `shell` and `workdir`, unless the script has its own. Returns whether they have expressions.
pub(super) fn inherit(
    reader: &mut Reader<'_>,
    defaults: &Defaults<'_>,
    config: &mut Map<String, JsonValue>,
) -> bool {
    let names_program = config.get("script").and_then(JsonValue::as_str).and_then(first_line).is_some();
    let mut templated = false;
    for field in ["shell", "workdir"] {
        let has_own = config.contains_key(field) || (field == "shell" && names_program);
        if let Some(text) = defaults.script.get(field).filter(|_| !has_own) {
            reader.growth.add(field, text.len());
            templated |= template::has_any(text);
            config.insert(field.to_owned(), JsonValue::from(&**text));
        }
    }
    templated
}

/// Makes a script stop at the first command that fails. If `shell` is omitted, a `#!` line in the script can
/// select the interpreter.
///
/// Stopping on failure is compiled into the task's config, so workflows stored by older releases are not
/// affected. For `sh` and `bash`, the script is prefixed with a `set` command, which works with all worker
/// versions.
pub(super) fn finish(reader: &mut Reader<'_>, config: &mut Map<String, JsonValue>) {
    let text = |key: &str| config.get(key).and_then(JsonValue::as_str);
    let Some(script) = text("script") else { return };
    let program = text("shell").or_else(|| first_line(script)).map(str::trim);
    if let Some(shell) = launcher(reader, program, script) {
        config.insert("shell".to_owned(), shell.into());
        return set_ci(reader, config);
    }
    let known = program.map_or(Some(("sh", "")), known);
    let options = match known {
        Some(("sh", "")) => "set -e; ".to_owned(),
        Some(("bash", "")) => "set -eo pipefail; ".to_owned(),
        Some((_, "")) | None => String::new(),
        Some((_, options)) => format!("set {options}; "),
    };
    // Add no line break after the `set` command, so that line numbers in shell messages match the original
    // script.
    let script = JsonValue::from(format!("{options}{script}"));
    let shell = program.map(|program| known.map_or(program, |(name, _)| name).into());
    // `set` cannot be used if the interpreter is unknown or is chosen by an expression. In that case, the
    // `errexit` flag asks the worker to stop the script at the first failure.
    let errexit = known.is_none().then(|| true.into());
    for (key, value) in [("script", Some(script)), ("shell", shell), ("errexit", errexit)] {
        config.extend(value.map(|value| (key.to_owned(), value)));
    }
    reader.revisions.insert("scripts stop at the first failure");
    set_ci(reader, config);
}

/// Returns the `shell` for a script whose interpreter depends on what is installed. `given` is the author's choice.
///
/// The command tries each candidate where the script runs, which may be a sandbox or a container. It needs
/// nothing new from a worker, so a pool of mixed versions gives one result. See decision 096.
pub(super) fn launcher(reader: &mut Reader<'_>, given: Option<&str>, script: &str) -> Option<String> {
    if !reader.prefers_bash && !reader.is_strict {
        return None;
    }
    let given = given.or_else(|| dash_habits::needs_sh(script).then_some("sh"));
    let given = given
        .map(|given| known(given).filter(|(_, options)| options.is_empty()).map_or(given, |known| known.0));
    let (mut candidates, fallback) = match given {
        // Bash before 4.4 lacks `inherit_errexit`.
        None => (vec![format!("{BASH} -O inherit_errexit"), BASH.to_owned()], "sh"),
        Some(shell) if reader.is_strict && PLAIN_SHELLS.contains(&shell) => (Vec::new(), shell),
        Some(_) => return None,
    };
    if reader.is_strict {
        candidates.push(fallback.to_owned());
        candidates.iter_mut().for_each(|candidate| candidate.push_str(" -o pipefail"));
    }
    reader.revisions.insert("scripts look for their shell");
    let candidates = candidates.join("\" \"");
    Some(format!(
        r#"sh -c 'for ORC_SH in "{candidates}"; do $ORC_SH -n /dev/null 2>/dev/null && exec $ORC_SH -e "$0" "$@"; done; exec {fallback} -e "$0" "$@"'"#
    ))
}

/// The first command of a script, shortened, as the name of its step.
pub(super) fn title(script: &str) -> Option<String> {
    let is_command = |line: &&str| !line.is_empty() && !line.starts_with('#') && !line.starts_with("set -");
    let line = script.lines().map(str::trim).find(is_command).filter(|line| !template::has_any(line))?;
    let line = line.replace(char::is_control, " ");
    Some(crate::text::shortened(line.trim(), TITLE_LENGTH_MAX)).filter(|title| !title.is_empty())
}

/// Tools behave differently under `CI=true`. The compiler sets it, so stored versions keep their behaviour.
fn set_ci(reader: &mut Reader<'_>, config: &mut Map<String, JsonValue>) {
    if reader.rules >= Rules::V5
        && let JsonValue::Object(env) = config.entry("env").or_insert_with(|| Map::new().into())
    {
        env.entry("CI").or_insert_with(|| "true".into());
        reader.revisions.insert("scripts get CI");
    }
}

/// The program and arguments of a `#!` line.
pub(super) fn first_line(script: &str) -> Option<&str> {
    let program = script.lines().next()?.strip_prefix("#!")?.trim();
    (!program.is_empty()).then_some(program)
}

/// Splits a command into a program from [`KNOWN`] and its options. Returns `None` if the program is unknown
/// or if `set` does not accept the options.
fn known(program: &str) -> Option<(&'static str, &str)> {
    let called = ["/usr/bin/env ", "/usr/bin/", "/bin/"].iter().find_map(|path| program.strip_prefix(path));
    let called = called.unwrap_or(program).trim_start();
    let (name, options) = called.split_once(char::is_whitespace).unwrap_or((called, ""));
    let name = KNOWN.into_iter().find(|known| *known == name)?;
    let options = options.trim();
    let letters = options.strip_prefix('-').filter(|_| name != "python3").unwrap_or_default();
    let can_be_set = !letters.is_empty() && letters.chars().all(|letter| SET.contains(letter));
    (options.is_empty() || can_be_set).then_some((name, options))
}
