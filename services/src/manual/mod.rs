//! Turns the Markdown of the manual into web pages that link to each other below `/docs/`.

mod search;

use std::collections::BTreeSet;

use pulldown_cmark::{CowStr, Event, HeadingLevel, Options, Parser, Tag, TagEnd, html};
pub use search::Search;

const STYLE: &str = "body{font:16px/1.6 system-ui,sans-serif;max-width:52rem;margin:0 auto;padding:1rem;\
color:#1c2024;background:#fff}a{color:#0b62c4}pre,code{font:14px/1.5 ui-monospace,monospace;background:#f3f4f6;\
border-radius:4px}code{padding:.1em .3em}pre{padding:.8rem;overflow-x:auto}pre code{padding:0}img{max-width:100%}\
table{border-collapse:collapse;display:block;overflow-x:auto}th,td{border:1px solid #d5d9de;padding:.3rem .6rem;\
text-align:left;vertical-align:top}body{overflow-wrap:break-word}form{display:flex;gap:.6rem;align-items:center}\
input{flex:1;min-width:0}input,button{font:inherit;padding:.3rem .6rem}summary{cursor:pointer}\
nav ul{columns:16rem;list-style:none;margin:.4rem 0;padding-left:1rem}nav .h3{margin-left:1rem}\
mark,tr:has(:target){color:inherit;background:#f5c51844}\
@media(prefers-color-scheme:dark){:root{color-scheme:dark}body{color:#e4e6e9;background:#15181b}\
a{color:#7ab4f5}pre,code{background:#22262b}th,td{border-color:#3a4047}}";

/// A page of this length fills about two screens, and gets a table of contents.
const LONG_PAGE_BYTES: usize = 4000;
/// A longer table of contents starts closed, because it would fill the screen of a phone.
const OPEN_CONTENTS_MAX: usize = 12;
/// The HTML before the anchor of a table row.
const ROW_ANCHOR: &str = "<a id=\"";

/// The path below `docs/` and the content of each file. The node passes them in, so that a changed page
/// recompiles neither this crate nor the gateway.
#[derive(Clone, Copy)]
pub struct Manual(pub &'static [(&'static str, &'static [u8])]);

impl Manual {
    /// The HTML of a page or folder. `name` has no `.md`.
    pub fn page(self, name: &str) -> Option<String> {
        let paths = [format!("{name}.md"), format!("{name}/README.md")];
        let page = paths.iter().find_map(|path| Some(Page::parse(self, path, self.markdown(path)?)))?;
        Some(document(&page.title, "", &page.html))
    }

    /// The new address of a removed page or folder. `name` has no `.md`.
    pub fn moved(self, name: &str) -> Option<String> {
        let (_, new) =
            self.moves().find(|(old, _)| matches!(old.strip_prefix(name), Some(".md" | "/README.md")))?;
        target(self, "README.md", new)
    }

    /// The old and the new path of each removed page.
    fn moves(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let table = self.file("moved.txt", ".txt").and_then(|table| str::from_utf8(table).ok());
        let rows =
            table.unwrap_or_default().lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        rows.map(|row| row.split_once(' ').map_or((row, ""), |(old, new)| (old, new.trim())))
    }

    pub fn picture(self, path: &str) -> Option<&'static [u8]> {
        self.file(path, ".png")
    }

    fn markdown(self, path: &str) -> Option<&'static str> {
        str::from_utf8(self.file(path, ".md")?).ok()
    }

    fn file(self, path: &str, ending: &str) -> Option<&'static [u8]> {
        self.0.iter().find(|(name, _)| *name == path && name.ends_with(ending)).map(|(_, content)| *content)
    }
}

/// A whole web page, with `query` in its search form. Only `body` is HTML.
fn document(title: &str, query: &str, body: &str) -> String {
    let (title, query) = (escape(title), escape(query));
    format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\"><title>{title} · orc</title><style>{STYLE}</style>\
         <form action=\"/docs/\" role=\"search\"><a href=\"/docs/\">Manual</a>\
         <input type=\"search\" name=\"q\" value=\"{query}\" aria-label=\"Search the manual\" \
         autocapitalize=\"off\" spellcheck=\"false\"><button>Search</button></form><main>{body}</main></html>"
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

struct Page {
    title: String,
    html: String,
}

impl Page {
    fn parse(manual: Manual, path: &str, text: &str) -> Page {
        let mut events = events(manual, path, text);
        let title = text_of(&events);
        if text.len() >= LONG_PAGE_BYTES
            && let Some(contents) = contents(&events)
            && let Some(end) = events.iter().position(|event| matches!(event, Event::End(TagEnd::Heading(_))))
        {
            events.insert(end + 1, Event::Html(contents.into()));
        }
        let mut html = String::new();
        html::push_html(&mut html, events.into_iter());
        Page { title, html }
    }
}

/// Parses a page, resolves its links, and gives anchors to its headings and rows.
fn events<'t>(manual: Manual, path: &str, text: &'t str) -> Vec<Event<'t>> {
    let mut events: Vec<Event<'_>> = Parser::new_ext(text, Options::ENABLE_TABLES).collect();
    let mut anchors = BTreeSet::new();
    for place in 0..events.len() {
        if matches!(events[place], Event::Start(Tag::Heading { .. })) {
            let words = text_of(&events[place + 1..]);
            let name = free_name(&mut anchors, &anchor(&words));
            if let Event::Start(Tag::Heading { id, .. }) = &mut events[place] {
                *id = Some(name.into());
            }
        }
    }
    let (mut shown, mut outside, mut at_row) = (Vec::new(), false, false);
    for event in events {
        match event {
            Event::Start(Tag::Link { link_type, dest_url, title, id }) => {
                match target(manual, path, &dest_url) {
                    Some(target) => {
                        let dest_url = CowStr::from(target);
                        shown.push(Event::Start(Tag::Link { link_type, dest_url, title, id }));
                    }
                    None => outside = true,
                }
            }
            Event::Start(Tag::Image { link_type, dest_url, title, id }) => {
                let dest_url = target(manual, path, &dest_url).map_or(dest_url, CowStr::from);
                shown.push(Event::Start(Tag::Image { link_type, dest_url, title, id }));
            }
            Event::End(TagEnd::Link) if outside => outside = false,
            // A table row that starts with a code span, such as an error code or a setting, gets an anchor.
            Event::Code(code) if at_row => {
                let name = anchor(&code);
                if !name.is_empty() && anchors.insert(name.clone()) {
                    shown.push(Event::InlineHtml(format!("{ROW_ANCHOR}{name}\"></a>").into()));
                }
                shown.push(Event::Code(code));
                at_row = false;
            }
            event => {
                at_row = matches!(event, Event::Start(Tag::TableRow))
                    || (at_row && matches!(event, Event::Start(Tag::TableCell)));
                shown.push(event);
            }
        }
    }
    shown
}

/// The table of contents, if the page has several sections.
fn contents(events: &[Event<'_>]) -> Option<String> {
    let mut entries = Vec::new();
    for (place, event) in events.iter().enumerate() {
        if let Event::Start(Tag::Heading { level, id: Some(id), .. }) = event
            && matches!(level, HeadingLevel::H2 | HeadingLevel::H3)
        {
            let words = escape(&text_of(&events[place..]));
            entries.push(format!("<li class=\"{level}\"><a href=\"#{id}\">{words}</a></li>"));
        }
    }
    let open = if entries.len() <= OPEN_CONTENTS_MAX { " open" } else { "" };
    let list = entries.concat();
    (entries.len() > 1).then(|| {
        format!("<nav><details{open}><summary>On this page</summary><ul>{list}</ul></details></nav>")
    })
}

/// The text of a heading.
fn text_of(events: &[Event<'_>]) -> String {
    let inside = events.iter().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_))));
    let text = inside.filter_map(|event| match event {
        Event::Text(text) | Event::Code(text) => Some(&**text),
        _ => None,
    });
    text.collect()
}

/// Derives the link anchor of a heading or row using the same rules as code-hosting sites.
pub fn anchor(text: &str) -> String {
    let letters = text.chars().filter_map(|letter| match letter {
        ' ' | '_' | '-' => Some('-'),
        letter if letter.is_alphanumeric() => Some(letter.to_ascii_lowercase()),
        _ => None,
    });
    letters.collect()
}

/// Makes an anchor unique by appending a number if it is already taken.
fn free_name(taken: &mut BTreeSet<String>, name: &str) -> String {
    let numbered = (1..).map(|number| format!("{name}-{number}"));
    let free = std::iter::once(name.to_owned()).chain(numbered).find(|name| !taken.contains(name));
    let free = free.unwrap_or_default();
    taken.insert(free.clone());
    free
}

/// Resolves a link on a page to a URL. Returns `None` for repository files that are not part of the manual.
fn target(manual: Manual, page: &str, link: &str) -> Option<String> {
    if link.contains("://") || link.starts_with('/') {
        return Some(link.to_owned());
    }
    let (file, place) = link.split_once('#').map_or((link, None), |(file, place)| (file, Some(place)));
    let mut path: Vec<&str> = page.split('/').collect();
    if !file.is_empty() {
        path.pop();
        for part in file.split('/') {
            match part {
                ".." => drop(path.pop()?),
                "." | "" => {}
                part => path.push(part),
            }
        }
    }
    let path = path.join("/");
    if manual.picture(&path).is_some() {
        return Some(format!("/docs/{path}"));
    }
    let folder = format!("{path}/README.md");
    let known = [path.as_str(), &folder].into_iter().find(|name| manual.markdown(name).is_some())?;
    Some(format!("{}{}", address(known), place.map(|place| format!("#{place}")).unwrap_or_default()))
}

fn address(page: &str) -> String {
    format!("/docs/{}", page.trim_end_matches(".md").trim_end_matches("README"))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, path::Path};

    use super::*;

    const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");

    /// Reads the manual from the disk, so that a changed page does not recompile these tests.
    pub(super) fn manual() -> Manual {
        let (mut folders, mut files) = (vec![String::new()], Vec::new());
        while let Some(folder) = folders.pop() {
            for entry in Path::new(DOCS).join(&folder).read_dir().expect("the folder is there").flatten() {
                let name = format!("{folder}{}", entry.file_name().to_string_lossy());
                if entry.path().is_dir() {
                    folders.push(format!("{name}/"));
                } else {
                    files.push((&*name.leak(), &*std::fs::read(entry.path()).expect("a file").leak()));
                }
            }
        }
        Manual(files.leak())
    }

    fn pages(manual: Manual) -> BTreeMap<&'static str, Page> {
        let parse = |name| Some((name, Page::parse(manual, name, manual.markdown(name)?)));
        manual.0.iter().filter_map(|(name, _)| parse(*name)).collect()
    }

    /// Collects all values of an HTML attribute on a page.
    fn values<'p>(page: &'p Page, name: &str) -> BTreeSet<&'p str> {
        let before = format!(" {name}=\"");
        let after = page.html.split(before.as_str()).skip(1);
        after.filter_map(|rest| rest.split('"').next()).collect()
    }

    #[test]
    fn links_between_pages_lead_somewhere() {
        let (docs, manual) = (Path::new(DOCS), manual());
        let mut broken = Vec::new();
        let pages = pages(manual);
        let ids: BTreeMap<_, _> = pages.iter().map(|(name, page)| (*name, values(page, "id"))).collect();
        for (name, page) in &pages {
            let text = manual.markdown(name).expect("the page exists");
            for link in values(page, "href").into_iter().filter(|link| link.starts_with("/docs/")) {
                let (path, place) = link.split_once('#').unwrap_or((link, ""));
                let path = path.trim_start_matches("/docs/");
                let file = [format!("{path}.md"), format!("{path}README.md")];
                let other = file.iter().find_map(|file| ids.get(file.as_str()));
                let is_there = other.is_some_and(|ids| place.is_empty() || ids.contains(place));
                broken.extend((!is_there).then(|| format!("{name}: {link}")));
            }
            // Links that leave the manual must point to existing files.
            for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
                let Event::Start(Tag::Link { dest_url, .. }) = event else { continue };
                let file = dest_url.split('#').next().unwrap_or_default();
                if target(manual, name, &dest_url).is_none()
                    && !docs.join(name).parent().expect("a folder").join(file).exists()
                {
                    broken.push(format!("{name}: {dest_url}"));
                }
            }
        }
        assert!(broken.is_empty(), "{}", broken.join("\n"));
    }

    #[test]
    fn moved_pages_lead_somewhere() {
        let (manual, mut seen) = (manual(), BTreeSet::new());
        for (old, new) in manual.moves() {
            assert!(manual.markdown(old).is_none() && seen.insert(old), "{old} exists, or is listed twice");
            let (path, place) = new.split_once('#').unwrap_or((new, ""));
            let text = manual.markdown(path).unwrap_or_else(|| panic!("{old}: `{path}` is no page"));
            let page = Page::parse(manual, path, text);
            assert!(place.is_empty() || values(&page, "id").contains(place), "{old}: {new} is no anchor");
            assert!(manual.moved(old.trim_end_matches(".md")).is_some(), "{old} is not redirected");
        }
    }

    #[test]
    fn every_released_page_exists_or_is_redirected() {
        let manual = manual();
        let is_lost =
            |path: &&str| manual.markdown(path).is_none() && manual.moves().all(|(old, _)| old != *path);
        let lost: Vec<&str> = include_str!("released_pages.txt").lines().filter(is_lost).collect();
        assert!(lost.is_empty(), "add these pages to docs/moved.txt: {lost:?}");
    }

    #[test]
    fn only_long_pages_list_their_sections() {
        let short = "# Title\n\n## `<a>`\n\n### A\n\n#### Detail\n\n";
        assert!(!Page::parse(Manual(&[]), "x.md", short).html.contains("<nav>"));
        let page = Page::parse(Manual(&[]), "x.md", &format!("{short}{}", "x".repeat(LONG_PAGE_BYTES)));
        assert_eq!(Vec::from_iter(values(&page, "href")), ["#a", "#a-1"]);
        assert!(page.html.contains("</h1>\n<nav>") && page.html.contains("\"#a\">&lt;a&gt;</a>"));
    }

    #[test]
    fn pages_show_exactly_the_pictures_in_the_program() {
        let manual = manual();
        let pages = pages(manual);
        let shown: BTreeSet<&str> = pages.values().flat_map(|page| values(page, "src")).collect();
        let pictures = manual.0.iter().filter(|(name, _)| manual.picture(name).is_some());
        let served: BTreeSet<String> = pictures.map(|(name, _)| format!("/docs/{name}")).collect();
        assert_eq!(Vec::from_iter(shown), Vec::from_iter(served));
    }

    #[test]
    fn every_error_code_has_a_row_on_its_page() {
        let page = manual().page("reference/errors").expect("the page exists");
        for code in orc_api::codes::ALL {
            assert!(page.contains(&format!(" id=\"{}\"", anchor(code))), "{code} is missing");
        }
    }

    #[test]
    fn html_in_code_spans_is_escaped() {
        let page = Page::parse(Manual(&[]), "x.md", "# A <b> & `c`\n\n| a |\n|---|\n| `X_Y` |\n\n`<script>`");
        assert!(
            page.html.contains("&lt;script&gt;") && page.html.contains("<a id=\"x-y\"></a>"),
            "{}",
            page.html
        );
    }
}
