//! `/docs/`: serves the manual as web pages. The `type` URL of an error links to that error's row in the
//! error reference.

pub mod openapi;
mod pages;

use std::{collections::BTreeSet, sync::Arc};

use pulldown_cmark::{CowStr, Event, Options, Parser, Tag, TagEnd, html};
use warp::http::{StatusCode, header};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};
use pages::{PAGES, PICTURES};

const ERRORS: &str = "/docs/reference/errors";
/// The content security policy of the manual. Its pages run no scripts and load only its pictures.
const POLICY: &str = "default-src 'none'; img-src 'self'; style-src 'unsafe-inline'; frame-ancestors 'none'";
const STYLE: &str = "body{font:16px/1.6 system-ui,sans-serif;max-width:52rem;margin:0 auto;padding:1rem;\
color:#1c2024;background:#fff}a{color:#0b62c4}pre,code{font:14px/1.5 ui-monospace,monospace;background:#f3f4f6;\
border-radius:4px}code{padding:.1em .3em}pre{padding:.8rem;overflow-x:auto}pre code{padding:0}img{max-width:100%}\
table{border-collapse:collapse;display:block;overflow-x:auto}th,td{border:1px solid #d5d9de;padding:.3rem .6rem;\
text-align:left;vertical-align:top}@media(prefers-color-scheme:dark){body{color:#e4e6e9;background:#15181b}\
a{color:#7ab4f5}pre,code{background:#22262b}th,td{border-color:#3a4047}}";

/// `GET /docs/`
pub async fn contents(_: Arc<Gateway>, _: Call) -> Answered {
    page_at("README.md")
}

/// `GET /docs/{page}`
pub async fn page(_: Arc<Gateway>, call: Call) -> Answered {
    let wanted = call.param("page")?;
    if let Some(png) = picture(&wanted) {
        return Ok(Reply::bytes("image/png", png.into()));
    }
    let wanted = wanted.trim_end_matches('/').trim_end_matches(".md");
    let names = [format!("{wanted}.md"), format!("{wanted}/README.md")];
    let found = names.iter().find(|name| markdown(name).is_some());
    let unknown = || Refusal::not_found(format!("the manual has no page `{wanted}`")).hint("GET /docs/");
    page_at(found.ok_or_else(unknown)?)
}

/// `GET /docs/problems/{code}`: redirects the `type` URL of an error to the error reference.
pub async fn problem(_: Arc<Gateway>, call: Call) -> Answered {
    let place = format!("{ERRORS}#{}", anchor(&call.param("code")?));
    Ok(Reply::nothing().status(StatusCode::FOUND).header(header::LOCATION, &place))
}

fn markdown(path: &str) -> Option<&'static str> {
    PAGES.iter().find(|(name, _)| *name == path).map(|(_, text)| *text)
}

fn picture(path: &str) -> Option<&'static [u8]> {
    PICTURES.iter().find(|(name, _)| *name == path).map(|(_, png)| *png)
}

fn page_at(path: &str) -> Answered {
    let text = markdown(path).ok_or_else(|| Refusal::not_found("the manual has no such page"))?;
    let page = Page::parse(path, text);
    let html = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\"><title>{} · orc</title><style>{STYLE}</style>\
         <p><a href=\"/docs/\">Manual</a></p>{}</html>",
        page.title.replace('<', "&lt;"),
        page.html
    );
    let reply = Reply::bytes("text/html; charset=utf-8", html.into());
    Ok(reply.header(header::CONTENT_SECURITY_POLICY, POLICY))
}

struct Page {
    title: String,
    html: String,
}

impl Page {
    fn parse(path: &str, text: &str) -> Page {
        let mut events: Vec<Event<'_>> = Parser::new_ext(text, Options::ENABLE_TABLES).collect();
        let (mut title, mut anchors) = (String::new(), BTreeSet::new());
        for place in 0..events.len() {
            if matches!(events[place], Event::Start(Tag::Heading { .. })) {
                let words = text_of(&events[place + 1..]);
                let name = free_name(&mut anchors, &anchor(&words));
                if let Event::Start(Tag::Heading { id, .. }) = &mut events[place] {
                    *id = Some(name.into());
                }
                title = if title.is_empty() { words } else { title };
            }
        }
        let (mut shown, mut outside, mut at_row) = (Vec::new(), false, false);
        for event in events {
            match event {
                Event::Start(Tag::Link { link_type, dest_url, title, id }) => match target(path, &dest_url) {
                    Some(target) => {
                        let dest_url = CowStr::from(target);
                        shown.push(Event::Start(Tag::Link { link_type, dest_url, title, id }));
                    }
                    None => outside = true,
                },
                Event::Start(Tag::Image { link_type, dest_url, title, id }) => {
                    let dest_url = target(path, &dest_url).map_or(dest_url, CowStr::from);
                    shown.push(Event::Start(Tag::Image { link_type, dest_url, title, id }));
                }
                Event::End(TagEnd::Link) if outside => outside = false,
                // A table row that starts with a code span, such as an error code or a setting, gets an
                // anchor.
                Event::Code(code) if at_row => {
                    let name = anchor(&code);
                    if !name.is_empty() && anchors.insert(name.clone()) {
                        shown.push(Event::InlineHtml(format!("<a id=\"{name}\"></a>").into()));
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
        let mut html = String::new();
        html::push_html(&mut html, shown.into_iter());
        Page { title, html }
    }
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
fn anchor(text: &str) -> String {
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
fn target(page: &str, link: &str) -> Option<String> {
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
    if picture(&path).is_some() {
        return Some(format!("/docs/{path}"));
    }
    let folder = format!("{path}/README.md");
    let known = [path.as_str(), &folder].into_iter().find(|name| markdown(name).is_some())?;
    let known = known.trim_end_matches(".md").trim_end_matches("README");
    Some(format!("/docs/{known}{}", place.map(|place| format!("#{place}")).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, path::Path};

    use super::*;

    /// Lists all Markdown files below a folder, with paths relative to `docs/`.
    fn files(folder: &Path, below: &str) -> Vec<String> {
        let entries = std::fs::read_dir(folder).expect("the folder is there");
        let mut found = Vec::new();
        for entry in entries.map(|entry| entry.expect("the entry can be read")) {
            let name = format!("{below}{}", entry.file_name().to_string_lossy());
            if entry.path().is_dir() {
                found.extend(files(&entry.path(), &format!("{name}/")));
            } else if name.ends_with(".md") {
                found.push(name);
            }
        }
        found
    }

    /// Collects all values of an HTML attribute on a page.
    fn values<'p>(page: &'p Page, name: &str) -> BTreeSet<&'p str> {
        let before = format!(" {name}=\"");
        let after = page.html.split(before.as_str()).skip(1);
        after.filter_map(|rest| rest.split('"').next()).collect()
    }

    #[test]
    fn every_page_is_in_the_program() {
        let mut on_disk = files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs"), "");
        on_disk.sort();
        let served: Vec<&str> = PAGES.iter().map(|(name, _)| *name).collect();
        assert_eq!(served, on_disk, "list the pages of `docs/` in `pages.rs`");
    }

    #[test]
    fn links_between_pages_lead_somewhere() {
        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
        let mut broken = Vec::new();
        let pages: BTreeMap<_, _> =
            PAGES.iter().map(|(name, text)| (*name, Page::parse(name, text))).collect();
        let ids: BTreeMap<_, _> = pages.iter().map(|(name, page)| (*name, values(page, "id"))).collect();
        for (name, text) in PAGES {
            for link in values(&pages[name], "href").into_iter().filter(|link| link.starts_with("/docs/")) {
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
                if target(name, &dest_url).is_none()
                    && !docs.join(name).parent().expect("a folder").join(file).exists()
                {
                    broken.push(format!("{name}: {dest_url}"));
                }
            }
        }
        assert!(broken.is_empty(), "{}", broken.join("\n"));
    }

    #[test]
    fn pages_show_exactly_the_pictures_in_the_program() {
        let pages: Vec<Page> = PAGES.iter().map(|(name, text)| Page::parse(name, text)).collect();
        let shown: BTreeSet<&str> = pages.iter().flat_map(|page| values(page, "src")).collect();
        let served: Vec<String> = PICTURES.iter().map(|(name, _)| format!("/docs/{name}")).collect();
        assert_eq!(Vec::from_iter(shown), served, "list the pictures of `docs/` in `pages.rs`");
    }

    #[test]
    fn every_error_code_has_a_row_on_its_page() {
        let page =
            Page::parse("reference/errors.md", markdown("reference/errors.md").expect("the page exists"));
        for code in orc_api::codes::ALL {
            assert!(values(&page, "id").contains(&*anchor(code)), "{code} is missing");
        }
    }

    #[test]
    fn html_in_code_spans_is_escaped() {
        let page = Page::parse("x.md", "# A <b> & `c`\n\n| a |\n|---|\n| `X_Y` |\n\n`<script>`");
        assert!(
            page.html.contains("&lt;script&gt;") && page.html.contains("<a id=\"x-y\"></a>"),
            "{}",
            page.html
        );
    }
}
