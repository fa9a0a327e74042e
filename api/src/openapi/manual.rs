//! Reads the tables of the manual that the document repeats. Other tests compare these tables with the server.

/// What a route requires of its caller, such as `read or work`.
pub fn need(method: &str, path: &str) -> String {
    let route = format!("`{method} {}`", path.trim_start_matches("/api/v1"));
    let row = rows("access.md", "## Routes").into_iter().find(|row| row[0] == route);
    row.unwrap_or_else(|| panic!("docs/reference/access.md has no row for {route}")).swap_remove(1)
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
    let text = std::fs::read_to_string(super::repository().join("docs/reference").join(page));
    let text = text.expect("the page is there");
    let (_, rest) = text.split_once(heading).unwrap_or_else(|| panic!("{page} has no section {heading}"));
    let section = rest.split("\n## ").next().unwrap_or(rest);
    let cells = |line: &str| line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect();
    section.lines().filter(|line| line.starts_with("| `")).map(cells).collect()
}
