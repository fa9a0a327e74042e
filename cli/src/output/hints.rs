//! Rewrites the hints in a node's responses for command-line users. API routes become commands, and headers
//! become flags.

use orc_client::wire::paths;

/// API routes and their equivalent commands. Each `{}` is replaced by the next path parameter.
const COMMANDS: [(&str, &str, &str); 66] = [
    ("GET", paths::RUNS, "orc runs list"),
    ("POST", paths::RUNS, "orc run"),
    ("GET", paths::RUN, "orc runs get {}"),
    ("DELETE", paths::RUN, "orc runs delete {}"),
    ("GET", paths::RUN_WAIT, "orc runs watch {}"),
    ("POST", paths::RUN_CANCEL, "orc runs cancel {}"),
    ("POST", paths::RUN_PAUSE, "orc runs pause {}"),
    ("POST", paths::RUN_RESUME, "orc runs resume {}"),
    ("POST", paths::RUN_TERMINATE, "orc runs terminate {}"),
    ("POST", paths::RUN_SIGNAL, "orc runs signal {} {}"),
    ("POST", paths::RUN_RETRY, "orc runs retry {}"),
    ("POST", paths::RUN_PLAY, "orc runs play {} {}"),
    ("POST", paths::RUN_VARS, "orc runs set {} NAME=VALUE"),
    ("POST", paths::RUN_RERUN, "orc runs rerun {}"),
    ("GET", "/api/v1/runs/{id}/steps", "orc runs get {}"),
    ("GET", paths::RUN_STEP, "orc runs get {}"),
    ("GET", paths::RUN_ITEMS, "orc runs get {}"),
    ("GET", paths::RUN_LOGS, "orc runs logs {}"),
    ("GET", paths::RUN_EXPLAIN, "orc runs explain {}"),
    ("GET", paths::BATCHES, "orc batch list"),
    ("GET", paths::BATCH, "orc batch get {}"),
    ("POST", paths::BATCH_CANCEL, "orc batch cancel {}"),
    // Suggest JSON output, because the table truncates the approval requests.
    ("GET", paths::APPROVALS, "orc approval list -o json"),
    ("GET", paths::WORKFLOWS, "orc workflow list"),
    ("POST", paths::WORKFLOWS, "orc workflow apply FILE"),
    ("GET", paths::WORKFLOW, "orc workflow get {}"),
    ("PUT", paths::WORKFLOW, "orc workflow apply FILE"),
    ("DELETE", paths::WORKFLOW, "orc workflow delete {}"),
    ("GET", paths::WORKFLOW_VERSIONS, "orc workflow versions {}"),
    ("POST", paths::WORKFLOW_PAUSE, "orc workflow pause {}"),
    ("POST", paths::WORKFLOW_RESUME, "orc workflow resume {}"),
    ("GET", paths::SCHEDULES, "orc schedule list"),
    ("GET", paths::SCHEDULE, "orc schedule get {}"),
    ("DELETE", paths::SCHEDULE, "orc schedule delete {}"),
    ("POST", paths::SCHEDULE_RESUME, "orc schedule resume {}"),
    ("GET", paths::TASKS, "orc task list"),
    ("POST", paths::TASKS, "orc task schedule"),
    ("GET", paths::TASK, "orc task get {}"),
    ("POST", paths::TASK_CANCEL, "orc task cancel {}"),
    ("POST", paths::TASK_RETRY, "orc task retry {}"),
    ("GET", paths::TASKS_BACKLOG, "orc task backlog"),
    ("GET", paths::TASKS_DEAD, "orc task dead list"),
    ("POST", paths::ACTION_RESUME, "orc task backlog resume {}"),
    ("GET", paths::COMPONENTS, "orc component list"),
    ("GET", paths::COMPONENT, "orc component get {}"),
    ("PUT", paths::COMPONENT, "orc component register {}"),
    ("POST", paths::COMPONENT_POLL, "orc worker --name {}"),
    ("GET", paths::COMPONENT_MESSAGES, "orc component queue {}"),
    ("GET", paths::MESSAGES_DEAD, "orc component dead list"),
    ("GET", paths::STATE_KEYS, "orc state list"),
    ("GET", paths::STATE_KEY, "orc state get {}"),
    ("PUT", paths::STATE_KEY, "orc state set {}"),
    ("DELETE", paths::STATE_KEY, "orc state delete {}"),
    ("GET", paths::STATE_VERSIONS, "orc state versions {}"),
    ("GET", paths::SNAPSHOTS, "orc state snapshot list"),
    ("GET", paths::SNAPSHOT, "orc state snapshot get {}"),
    ("DELETE", paths::SNAPSHOT, "orc state snapshot delete {}"),
    ("GET", paths::EVENTS, "orc event list"),
    ("GET", paths::CLUSTER, "orc cluster status"),
    ("GET", paths::CLUSTER_NODES, "orc cluster status"),
    ("POST", paths::CLUSTER_PROMOTE, "orc cluster promote {}"),
    ("DELETE", paths::CLUSTER_NODE, "orc cluster remove {}"),
    ("POST", paths::CLUSTER_TRANSFER, "orc cluster transfer-leader"),
    ("GET", paths::CLUSTER_CONFIG, "orc cluster config"),
    ("PUT", paths::CLUSTER_CONFIG, "orc cluster config --set NAME=VALUE"),
    ("GET", paths::STATUS, "orc status"),
];

/// Other phrases about the API and their equivalents on the command line.
const PHRASES: [(&str, &str); 10] = [
    ("POST a document there to keep one", "`orc workflow apply FILE` keeps one"),
    ("create it with If-None-Match: *", "create it with --if-absent"),
    ("make it with If-None-Match: *", "make it with --if-version 0"),
    ("a new Idempotency-Key", "a new --idempotency-key"),
    ("`?consistency=stale`", "`--stale`"),
    ("`?force=true`", "`--force`"),
    ("`failedOnly: false`", "`orc runs retry RUN --all`"),
    ("an earlier `fromStep`", "an earlier `--from-step`"),
    ("?since=", "--since "),
    (
        "of status, workflow, label, since, until, q",
        "of --status, --workflow, --label, --since, --until, --search",
    ),
];

/// Replaces the API routes and headers in a node's message with commands and flags.
pub(crate) fn translated(text: &str) -> String {
    let mut text = PHRASES.iter().fold(text.to_owned(), |text, (of_api, ours)| text.replace(of_api, ours));
    text = with_settings(&text);
    text = with_versions(&text);
    let mut translation = String::new();
    let mut rest = text.as_str();
    while let Some((before, call, after)) = next_call(rest) {
        translation.push_str(before);
        match command(call) {
            Some(command) => translation.push_str(&format!("`{command}`")),
            None => translation.push_str(call),
        }
        rest = after;
    }
    translation + rest
}

/// Translates `PUT …/config raises NAME` into the command that changes this setting.
fn with_settings(text: &str) -> String {
    let raises = format!("PUT {} raises ", paths::CLUSTER_CONFIG);
    let Some((before, after)) = text.split_once(&raises) else { return text.to_owned() };
    let end = after.find(|c: char| !c.is_alphanumeric() && c != '.').unwrap_or(after.len());
    let (setting, after) = after.split_at(end);
    format!("{before}`orc cluster config --set {setting}=NUMBER` raises it{after}")
}

/// Translates `If-Match: "3"` into `--if-version 3`.
fn with_versions(text: &str) -> String {
    let Some((before, after)) = text.split_once("If-Match: \"") else { return text.to_owned() };
    match after.split_once('"') {
        Some((version, after)) => format!("{before}--if-version {version}{after}"),
        None => text.to_owned(),
    }
}

/// Finds the first `METHOD /api/v1/…`, and returns it with the text before and after it.
fn next_call(text: &str) -> Option<(&str, &str, &str)> {
    let path = text.find(" /api/v1/")?;
    let method = text[..path].rfind(|c: char| !c.is_ascii_uppercase()).map_or(0, |at| at + 1);
    let end = text[path + 1..].find(|c: char| c.is_whitespace() || ",;)`".contains(c));
    let end = end.map_or(text.len(), |end| path + 1 + end);
    let call = text[method..end].trim_end_matches(['.', ':']);
    Some((&text[..method], call, &text[method + call.len()..]))
}

/// The command that is equivalent to a request.
fn command(call: &str) -> Option<String> {
    let (method, path) = call.split_once(' ')?;
    let of_method = COMMANDS.iter().filter(|(known, ..)| *known == method);
    // A path can match several templates: `/tasks/dead` also matches `/tasks/{id}`. Choose the template with
    // the fewest parameters.
    let fitting = of_method.filter_map(|(_, template, command)| Some((parts(template, path)?, command)));
    let (parts, command) = fitting.min_by_key(|(parts, _)| parts.len())?;
    Some(parts.iter().fold((*command).to_owned(), |command, part| command.replacen("{}", part, 1)))
}

/// Matches a path against the template and returns the path parameters.
fn parts<'p>(template: &str, path: &'p str) -> Option<Vec<&'p str>> {
    let (known, given) = (template.split('/'), path.split('/'));
    if known.clone().count() != given.clone().count() {
        return None;
    }
    let mut parts = Vec::new();
    for (known, given) in known.zip(given) {
        match known.starts_with('{') {
            true => parts.push(given),
            false if known == given => {}
            false => return None,
        }
    }
    Some(parts)
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use clap::CommandFactory;

    use super::*;
    use crate::Cli;

    fn check(of_api: &str, expected: &str) {
        assert_eq!(translated(of_api), expected);
    }

    #[test]
    fn advice_names_commands_instead_of_routes() {
        check(
            "GET /api/v1/workflows lists workflows; POST a document there to keep one",
            "`orc workflow list` lists workflows; `orc workflow apply FILE` keeps one",
        );
        check(
            "it starts when one of run_1 ends; PUT /api/v1/cluster/config raises maxConcurrentWorkflows",
            "it starts when one of run_1 ends; `orc cluster config --set maxConcurrentWorkflows=NUMBER` raises it",
        );
        check("cancel it first: POST /api/v1/runs/run_1/cancel", "cancel it first: `orc runs cancel run_1`");
        check(
            "GET /api/v1/tasks/dead lists those that gave up",
            "`orc task dead list` lists those that gave up",
        );
        check("read it, then try again with If-Match: \"3\"", "read it, then try again with --if-version 3");
        check("go on with ?since=17", "go on with --since 17");
        check("start it with `orc server --join a:1`", "start it with `orc server --join a:1`");
    }

    #[test]
    fn every_suggested_command_exists() {
        let tree = Cli::command();
        for (_, _, command) in COMMANDS {
            let mut at = &tree;
            for word in command
                .split(' ')
                .skip(1)
                .take_while(|word| word.chars().all(|c| c.is_lowercase() || c == '-'))
            {
                if word.starts_with("--") || word == "-o" {
                    break;
                }
                at = at.find_subcommand(word).unwrap_or_else(|| panic!("there is no `{command}`"));
            }
            assert!(
                at.get_subcommands().next().is_none() || command == "orc task backlog",
                "{command} lacks a subcommand"
            );
        }
    }

    /// Scans the gateway's source code for string literals that mention a route.
    fn advice(folder: &Path, found: &mut Vec<String>) {
        for entry in fs::read_dir(folder).expect("the sources are there") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                advice(&path, found);
                continue;
            }
            let text = fs::read_to_string(&path).expect("text");
            let text = text.split("#[cfg(test)]").next().unwrap_or_default();
            let texts = text.lines().filter(|line| !line.trim_start().starts_with("//"));
            let texts = texts.flat_map(|line| line.split('"').skip(1).step_by(2));
            let methods = ["GET ", "POST ", "PUT ", "PATCH ", "DELETE "];
            let has_call =
                |text: &&str| methods.iter().any(|method| text.contains(&format!("{method}/api/v1/")));
            found.extend(texts.filter(has_call).map(str::to_owned));
        }
    }

    #[test]
    fn no_route_of_the_api_is_left_in_advice() {
        let mut found = Vec::new();
        advice(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../gateway/src"), &mut found);
        assert!(found.len() > 20, "the search finds the hints: {found:?}");
        for text in found {
            let translation = translated(&text);
            assert!(
                !translation.contains("/api/v1"),
                "give this call its command in `COMMANDS`: {translation}"
            );
        }
    }
}
