//! Rewrites the hints in a node's responses for command-line users. API routes become commands, and headers
//! become flags.

use orc_client::wire::paths;

/// Phrases about the API and their equivalents on the command line.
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
    let of_method = paths::ENDPOINTS.iter().filter(|endpoint| endpoint.method == method);
    // A path can match several templates: `/tasks/dead` also matches `/tasks/{id}`. Choose the template with
    // the fewest parameters.
    let fitting = of_method.filter_map(|endpoint| Some((parts(endpoint.path, path)?, endpoint.command?)));
    let (parts, command) = fitting.min_by_key(|(parts, _)| parts.len())?;
    Some(parts.iter().fold(command.to_owned(), |command, part| command.replacen("{}", part, 1)))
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
        for command in paths::ENDPOINTS.iter().filter_map(|endpoint| endpoint.command) {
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
                "give this call its command in api/src/paths.rs: {translation}"
            );
        }
    }
}
