//! Finds the sections of the manual that contain all words of a query, and shows them as a page.

use std::{cmp::Reverse, ops::Range, sync::Arc, time::Duration};

use pulldown_cmark::{Event, Tag, TagEnd};
use tokio::{sync::Mutex, time::timeout};

use super::{Manual, ROW_ANCHOR, address, document, escape, events, text_of};

/// The rest of a longer query is ignored.
const QUERY_BYTES_MAX: usize = 200;
const TERMS_MAX: usize = 8;
const RESULTS_MAX: usize = 30;
const EXCERPT_BYTES_MAX: usize = 240;
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// Holds the sections from the first search on. Callers need no credential, so only one search runs at a time.
#[derive(Default)]
pub struct Search(Arc<Mutex<Option<Vec<Section>>>>);

impl Search {
    /// The HTML of the results, or `None` if other searches keep the node busy.
    pub async fn page(&self, manual: Manual, query: String) -> Option<String> {
        let mut turn = timeout(TURN_TIMEOUT, self.0.clone().lock_owned()).await.ok()?;
        let search = move || results(turn.get_or_insert_with(|| sections(manual)).as_slice(), &query);
        orc_runtime::blocking(search).await.ok()
    }
}

/// A heading with the text up to the next heading.
struct Section {
    path: &'static str,
    title: String,
    heading: String,
    anchor: String,
    text: String,
    /// The result of [`fold`] for the text, followed by the heading and the title.
    folded: String,
    passages: Vec<Passage>,
}

/// A paragraph, list item, code block or table row.
#[derive(Default)]
struct Passage {
    /// The position in the section's text.
    range: Range<usize>,
    /// The end of a row's first cell, which names a flag, setting, field or error code.
    name_end: Option<usize>,
    anchor: Option<String>,
}

/// Earlier fields weigh more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    heading_has_all_terms: bool,
    names_a_row: bool,
    is_for_users: bool,
    is_whole_heading: bool,
    terms_in_passage: usize,
    terms_in_heading: usize,
    occurrences: usize,
}

struct Hit<'s> {
    rank: Rank,
    section: &'s Section,
    passage: Option<&'s Passage>,
}

fn sections(manual: Manual) -> Vec<Section> {
    let mut sections = Vec::new();
    for &(path, _) in manual.0 {
        let Some(text) = manual.markdown(path) else { continue };
        let (events, mut title) = (events(manual, path, text), None);
        for part in events.chunk_by(|_, next| !matches!(next, Event::Start(Tag::Heading { .. }))) {
            let Some(Event::Start(Tag::Heading { id: Some(id), .. })) = part.first() else { continue };
            let heading = text_of(part);
            let title = title.get_or_insert_with(|| heading.clone()).clone();
            let (text, passages) = passages(part);
            let folded = fold(&format!("{text} {heading} {title}"));
            sections.push(Section { path, title, heading, anchor: id.to_string(), text, folded, passages });
        }
    }
    sections
}

/// The plain text below a heading, and its parts.
fn passages(events: &[Event<'_>]) -> (String, Vec<Passage>) {
    let (mut text, mut passages, mut passage) = (String::new(), Vec::new(), Passage::default());
    for event in events {
        match event {
            Event::Text(words) | Event::Code(words) => text.push_str(words),
            Event::SoftBreak | Event::HardBreak | Event::Start(Tag::List(_)) => text.push(' '),
            Event::InlineHtml(html) => {
                if let Some(rest) = html.strip_prefix(ROW_ANCHOR) {
                    passage.anchor = rest.split('"').next().map(str::to_owned);
                }
            }
            Event::Start(Tag::TableCell) if passage.name_end.is_some() => text.push_str(" · "),
            Event::End(TagEnd::TableCell) => passage.name_end = passage.name_end.or(Some(text.len())),
            Event::End(TagEnd::Heading(_) | TagEnd::TableHead) => {
                text.truncate(passage.range.start);
                passage.name_end = None;
            }
            Event::End(TagEnd::Paragraph | TagEnd::Item | TagEnd::CodeBlock | TagEnd::TableRow) => {
                passage.range.end = text.len();
                passages.push(std::mem::take(&mut passage));
                text.push(' ');
                passage.range.start = text.len();
            }
            _ => {}
        }
    }
    (text, passages)
}

/// Makes `task-logs.age` and `TASK_LOGS_AGE` equal. Every character keeps its position.
fn fold(text: &str) -> String {
    text.to_ascii_lowercase().replace(['_', '.'], "-")
}

fn results(sections: &[Section], query: &str) -> String {
    let query = &query[..query.floor_char_boundary(QUERY_BYTES_MAX)];
    let terms = terms(sections, query);
    let mut hits: Vec<Hit<'_>> = sections.iter().filter_map(|section| section.hit(&terms)).collect();
    hits.sort_by_key(|hit| Reverse(hit.rank));
    let summary = match hits.len() {
        0 => "No section has all of these words. Try fewer or shorter words.".to_owned(),
        1 => "1 section matches.".to_owned(),
        count @ 2..=RESULTS_MAX => format!("{count} sections match."),
        count => format!("{count} sections match. These are the best {RESULTS_MAX}."),
    };
    let list: String = hits.iter().take(RESULTS_MAX).map(|hit| hit.html(&terms)).collect();
    document("Search", query, &format!("<h1>Search</h1><p>{summary}</p>{list}"))
}

/// The folded words of a query, without the punctuation around them and without the value in `name=value`.
fn terms(sections: &[Section], query: &str) -> Vec<String> {
    let is_known = |term: &str| sections.iter().any(|section| has(&section.folded, term));
    let mut terms = Vec::new();
    for word in query.split_whitespace().take(TERMS_MAX) {
        let name = word.split_once('=').map_or(word, |(name, _)| name);
        let name = name.trim_start_matches(|letter: char| !letter.is_alphanumeric() && letter != '-');
        let term = fold(name.trim_end_matches(|letter: char| !letter.is_alphanumeric()));
        // A flag or `ORC_INVITE` is more exact than the name of its setting.
        let is_exact = term.starts_with('-') || !term.trim_start_matches("orc-").contains('-');
        let (literal, row) = (is_known(&term).then_some(term.as_str()), setting(sections, &term));
        let spelling = if is_exact { literal.or(row) } else { row.or(literal) };
        if let Some(spelling) = spelling {
            terms.push(spelling.to_owned());
        } else {
            // The manual lists a nested field without its whole path.
            terms.extend(name.split('.').map(fold));
        }
    }
    terms.retain(|term| !term.is_empty());
    terms.truncate(TERMS_MAX);
    terms
}

/// The row for another spelling of a setting: `ORC_CLUSTER_STATE_MAX_VERSIONS` means `state.maxVersions`.
fn setting<'s>(sections: &'s [Section], term: &str) -> Option<&'s str> {
    let letters = term.trim_start_matches("orc-").replace('-', "");
    let forms = [letters.as_str(), letters.trim_start_matches("cluster")];
    let page = sections.iter().filter(|section| section.path == "reference/settings.md");
    let mut names = page.flat_map(|section| section.passages.iter().flat_map(move |row| section.names(row)));
    names.find(|name| !name.is_empty() && forms.contains(&name.replace('-', "").as_str()))
}

/// The places where a word begins with the term.
fn places(folded: &str, term: &str) -> impl Iterator<Item = Range<usize>> {
    let places = folded.match_indices(term).map(|(start, found)| start..start + found.len());
    places.filter(move |place| !folded[..place.start].ends_with(char::is_alphanumeric))
}

fn has(folded: &str, term: &str) -> bool {
    places(folded, term).next().is_some()
}

impl Section {
    fn hit(&self, terms: &[String]) -> Option<Hit<'_>> {
        // In `orc dev --nodes`, the last word is the subject.
        let subject = terms.last()?.trim_start_matches('-');
        if !terms.iter().all(|term| has(&self.folded, term)) {
            return None;
        }
        let count = |folded: &str| terms.iter().filter(|term| has(folded, term)).count();
        let heading = fold(&self.heading);
        let weigh = |passage: &Passage| {
            let text = &self.folded[passage.range.clone()];
            let is_named = self.names(passage).any(|name| name == subject);
            (is_named && terms.iter().all(|term| has(text, term) || has(&heading, term)), count(text))
        };
        let passage = self.passages.iter().min_by_key(|passage| Reverse(weigh(passage)));
        let (names_a_row, terms_in_passage) = passage.map(weigh).unwrap_or_default();
        let heading_has_all_terms = count(&heading) == terms.len();
        let rank = Rank {
            heading_has_all_terms,
            names_a_row: names_a_row && !heading_has_all_terms,
            is_for_users: !self.path.starts_with("internals/") && !self.path.starts_with("api/"),
            is_whole_heading: heading == terms.join(" "),
            terms_in_passage,
            terms_in_heading: count(&heading),
            occurrences: terms.iter().map(|term| places(&self.folded, term).count()).sum(),
        };
        Some(Hit { rank, section: self, passage })
    }

    /// The folded names in the first cell of a row: `f` and `file` for `-f, --file <FILE>`.
    fn names(&self, row: &Passage) -> impl Iterator<Item = &str> {
        let cell = row.name_end.map_or("", |end| &self.folded[row.range.start..end]);
        cell.split(", ").filter_map(|name| name.trim_start_matches('-').split(" <").next())
    }
}

impl Hit<'_> {
    fn html(&self, terms: &[String]) -> String {
        let Section { path, title, heading, anchor, text, .. } = self.section;
        let row = self.passage.filter(|_| !self.rank.heading_has_all_terms);
        let anchor = row.and_then(|row| row.anchor.as_ref()).unwrap_or(anchor);
        let name = if title == heading { title.clone() } else { format!("{title} › {heading}") };
        let text = self.passage.map_or("", |passage| &text[passage.range.clone()]);
        let (page, name, excerpt) = (address(path), escape(&name), marked(&excerpt(text, terms), terms));
        format!("<p><a href=\"{page}#{anchor}\">{name}</a><br>{excerpt}</p>")
    }
}

/// The part of a passage around its first match.
fn excerpt(text: &str, terms: &[String]) -> String {
    let folded = fold(text);
    let first = terms.iter().filter_map(|term| places(&folded, term).next()).map(|place| place.start).min();
    let first = first.unwrap_or(0);
    let mut start = text.floor_char_boundary(first.saturating_sub(EXCERPT_BYTES_MAX / 2));
    if start > 0 {
        start += text[start..first].find(' ').unwrap_or(0);
    }
    let end = text.floor_char_boundary(start + EXCERPT_BYTES_MAX);
    let dots = |is_cut: bool| if is_cut { "…" } else { "" };
    [dots(start > 0), &text[start..end], dots(end < text.len())].concat()
}

/// The HTML of a text with its matches highlighted.
fn marked(text: &str, terms: &[String]) -> String {
    let folded = fold(text);
    let mut found: Vec<Range<usize>> = terms.iter().flat_map(|term| places(&folded, term)).collect();
    found.sort_by_key(|place| (place.start, Reverse(place.end)));
    let (mut html, mut done) = (String::new(), 0);
    for Range { start, end } in found {
        if start >= done {
            html += &format!("{}<mark>{}</mark>", escape(&text[done..start]), escape(&text[start..end]));
            done = end;
        }
    }
    html + escape(&text[done..]).as_str()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manual::{anchor, tests::manual};

    const SMALL: Manual = Manual(&[
        ("a.md", b"# A\n\nCache, cache, `<b>cache</b>`.\n\n## Fields\n\n| x |\n|---|\n| `cache` |"),
        ("internals/b.md", b"# B\n\n## Cache"),
        ("c/README.md", b"# C\n\nMemcache.\n\n## Old caches\n\nThey expire."),
    ]);

    fn links(html: &str) -> Vec<&str> {
        html.split("<p><a href=\"/docs/").skip(1).filter_map(|rest| rest.split('"').next()).collect()
    }

    #[test]
    fn headings_rank_above_rows_and_rows_above_text() {
        let sections = sections(SMALL);
        let expected = ["c/#old-caches", "internals/b#cache", "a#cache", "a#a"];
        assert_eq!(links(&results(&sections, "CACHE")), expected);
        assert_eq!(links(&results(&sections, "expire cache")), ["c/#old-caches"]);
        for query in ["cache absent", "-- = ."] {
            assert!(results(&sections, query).contains("No section"), "{query}");
        }
    }

    #[test]
    fn flags_settings_and_error_codes_are_found_as_users_type_them() {
        let sections = sections(manual());
        let code = format!("reference/errors#{}", anchor(orc_api::codes::STALE_ATTEMPT));
        for (query, expected) in [
            ("--worker-slots=8", "reference/commands#--worker-slots-n"),
            ("orc dev --ephemeral", "reference/commands#--ephemeral"),
            ("orc runs list", "reference/commands#orc-runs-list"),
            ("`task-logs.age`", "reference/settings#task-logsage"),
            ("ORC_TASK_LOGS_AGE=3d", "reference/settings#task-logsage"),
            ("ORC_CLUSTER_STATE_MAX_VERSIONS", "reference/settings#statemaxversions"),
            ("max_concurrent_tasks", "reference/settings#maxconcurrenttasks"),
            ("\"STALE_ATTEMPT\",", code.as_str()),
            ("stale-attempt", code.as_str()),
        ] {
            let html = results(&sections, query);
            let links = links(&html);
            assert!(links.iter().take(3).any(|link| *link == expected), "{query}: {links:?}");
        }
    }

    #[test]
    fn queries_and_excerpts_stay_text() {
        let html = results(&sections(SMALL), "\"><b>cache</b>&");
        assert!(html.contains("value=\"&quot;&gt;&lt;b&gt;cache&lt;/b&gt;&amp;\""), "{html}");
        assert!(html.contains("&lt;<mark>b&gt;cache&lt;/b</mark>&gt;") && !html.contains("<b>"), "{html}");
    }

    #[test]
    fn a_long_query_with_many_matches_gets_a_short_page() {
        let page = format!("# A\n\n{0}  日本語 {0}\n\n", "€".repeat(500)).repeat(100);
        let manual = Manual(vec![("a.md", &*page.into_bytes().leak())].leak());
        let html = results(&sections(manual), &"日本 日 ".repeat(10_000));
        assert_eq!(html.matches("<mark>日本</mark>").count(), RESULTS_MAX);
        assert!(html.contains("100 sections match") && html.len() < 16_000, "{html}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_search_is_refused_if_its_turn_does_not_come() {
        let search = Search::default();
        let turn = search.0.lock().await;
        assert_eq!(search.page(SMALL, "cache".to_owned()).await, None);
        drop(turn);
        assert!(search.page(SMALL, "cache".to_owned()).await.is_some());
    }
}
