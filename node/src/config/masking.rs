//! Masks credentials in text that quotes settings.

/// Masks invitations, passwords, and headers with a key.
pub fn without_credentials(mut text: String) -> String {
    let found: Vec<_> = orc_api::credential::find(&text).collect();
    for range in found.into_iter().rev() {
        text.replace_range(range, "***");
    }
    text.lines().map(without_password).collect::<Vec<_>>().join("\n")
}

fn without_password(line: &str) -> String {
    let user_info = line.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?)));
    let line = match user_info {
        Some((scheme, (user, host))) if user.contains(':') => format!("{scheme}://***@{host}"),
        Some(_) | None => line.to_owned(),
    };
    let before_secret = |name| Some(line.find(name)? + str::len(name));
    match ["password=", "headers=", "headers ="].into_iter().filter_map(before_secret).min() {
        Some(end) => format!("{}***", &line[..end]),
        None => line,
    }
}
