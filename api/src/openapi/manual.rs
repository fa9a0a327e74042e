//! Writes the manual's table of routes, and reads the tables that the document repeats. Other tests compare
//! those tables with the server.

use crate::{
    paths::ENDPOINTS,
    routes::{Endpoint, Scope},
};

/// The need of each route, and the limited tokens that reach it.
pub fn route_table() -> String {
    const HEAD: &str = "| route | need | limited tokens |\n|---|---|---|";
    let row = |endpoint: &Endpoint| {
        let limit = match endpoint.scope {
            _ if !endpoint.needs[0].requires_role() => "yes",
            Scope::Cluster | Scope::Event | Scope::Attempt => "no",
            Scope::Key | Scope::KeyList | Scope::Watch | Scope::Transaction => "keys",
            Scope::Repository | Scope::RepositoryItems | Scope::Secret | Scope::Cache => "repos",
            _ if endpoint.serves_public_runs() => "workflows, repos, public",
            scope if scope.concerns_repositories() => "workflows, repos",
            _ => "workflows",
        };
        let (method, path) = (endpoint.method, endpoint.path.trim_start_matches("/api/v1"));
        (path, format!("\n| `{method} {path}` | {} | {limit} |", need(endpoint)))
    };
    let mut rows: Vec<_> = ENDPOINTS.iter().map(row).collect();
    rows.sort();
    rows.iter().fold(HEAD.to_owned(), |table, (_, row)| table + row)
}

/// What a route requires of its caller, such as `read or work`.
pub fn need(endpoint: &Endpoint) -> String {
    let needs: Vec<_> = endpoint.needs.iter().map(|need| format!("{need:?}")).collect();
    needs.join(" or ").to_lowercase()
}

pub struct ErrorCode {
    pub code: String,
    pub statuses: Vec<u16>,
}

pub fn error_codes() -> Vec<ErrorCode> {
    let parse = |row: Vec<String>| {
        let statuses: Result<_, _> = row.get(1)?.replace(" or ", ", ").split(", ").map(str::parse).collect();
        Some(ErrorCode { code: row[0].replace('`', ""), statuses: statuses.ok()? })
    };
    rows("errors.md", "## HTTP responses").into_iter().filter_map(parse).collect()
}

pub struct ClusterSetting {
    /// The dotted name, such as `workflow.stepTimeout`.
    pub name: String,
    /// Empty for a setting without effect.
    pub default: String,
    pub range: String,
    pub meaning: String,
}

pub fn cluster_settings() -> Vec<ClusterSetting> {
    let mut settings = Vec::new();
    for row in rows("settings.md", "## Settings of the cluster") {
        let [names, default, range, meaning] = &row[..] else { continue };
        settings.extend(names.split(", ").map(|name| ClusterSetting {
            name: name.replace('`', ""),
            default: default.replace('`', ""),
            range: range.replace('`', ""),
            meaning: meaning.clone(),
        }));
    }
    settings
}

/// The cells of the table rows in one section of a page. Only rows that begin with a code span count.
fn rows(page: &str, heading: &str) -> Vec<Vec<String>> {
    let text = read(page);
    let (_, rest) = text.split_once(heading).unwrap_or_else(|| panic!("{page} has no section {heading}"));
    let section = rest.split("\n## ").next().unwrap_or(rest);
    let cells = |line: &str| line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect();
    section.lines().filter(|line| line.starts_with("| `")).map(cells).collect()
}

fn read(page: &str) -> String {
    std::fs::read_to_string(super::repository().join("docs/reference").join(page)).expect("the page is there")
}
