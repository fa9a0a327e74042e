//! Carries the hidden lines of a text through Linear's editor, which keeps links but no HTML comments.

const START: &str = "<!-- orc";
/// No server can have this name.
const ADDRESS: &str = "https://orc.invalid/#";

pub(super) fn to_links(text: &str) -> String {
    let link = |line: &str| match line.starts_with(START) {
        true => format!("[orc]({ADDRESS}{})", hex::encode(line)),
        false => line.to_owned(),
    };
    text.lines().map(link).collect::<Vec<String>>().join("\n")
}

pub(crate) fn from_links(text: &str) -> String {
    text.lines()
        .map(|line| marker_in(line).unwrap_or_else(|| line.to_owned()))
        .collect::<Vec<String>>()
        .join("\n")
}

/// Linear may put the address between angle brackets.
fn marker_in(line: &str) -> Option<String> {
    let address = line.trim_end().strip_prefix("[orc](")?.strip_suffix(')')?.trim_matches(['<', '>']);
    let marker = String::from_utf8(hex::decode(address.strip_prefix(ADDRESS)?).ok()?).ok()?;
    // A link must not hide other text from the person who reads the issue.
    let is_marker =
        marker.starts_with(START) && marker.ends_with("-->") && marker.len() <= 200 && !marker.contains('\n');
    is_marker.then_some(marker)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_returns_unless_it_is_quoted() {
        let text = "Done\n\n<!-- orc:run 7 -->";
        let sent = to_links(text);
        assert!(!sent.contains("<!--"));
        assert_eq!(from_links(&sent), text);
        assert_eq!(from_links(&sent.replace("(h", "(<h").replace(')', ">)")), text);
        assert!(!from_links(&sent.replace("[orc]", "> [orc]")).contains("<!--"));
        assert!(!from_links(&format!("[orc]({ADDRESS}{})", hex::encode("Publish it"))).contains("Publish"));
    }
}
