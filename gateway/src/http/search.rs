//! Turns the query parameters of a request for runs or tasks into a search, and renders one page of results.
//! The cursor for the next page encodes the sort order, a hash of the filters, and the last row returned.

use std::{collections::BTreeSet, str::FromStr, sync::Arc};

use orc_api::{self, BatchFilter, ListedRun, Page, RunCauseQuery, RunsQuery, TaskComponentQuery, TasksQuery};
use orc_domain::{BadId, ComponentId, Facet, Run, RunId, Task, TaskId, Text, Timestamp};
use orc_raft::store::{Found, Group, Order, Place, Query};
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use warp::http::header;

use crate::http::{call::Call, paging, problem::Refusal, reply::Reply, searchable::Searched};
use orc_workflow::definition::{duration::parse_duration, suggest::did_you_mean};

/// The maximum number of values in one filter.
const WORDS_MAX: usize = 50;
/// The maximum number of groups in the label filter. A row must match every group.
const LABELS_MAX: usize = 5;
/// Each node makes ids from its own clock, so a later run can have a slightly lower id.
const CLOCK_SKEW_MS: u64 = 2_000;
/// The values of the filter `startedBy`.
const STARTERS: [&str; 7] = ["api", "cli", "cron", "webhook", "workflow", "event", "after"];
/// The further values of the filter `trigger`.
const GIT_TRIGGERS: [&str; 7] = ["push", "pull_request", "manual", "issue", "failure", "review", "comment"];
/// The sort orders, with the letter that represents each in a cursor.
const SORTS: [(&str, char, Order); 4] = [
    ("-createdAt", 'n', Order::Newest),
    ("createdAt", 'o', Order::Oldest),
    ("-endedAt", 'l', Order::EndedLast),
    ("endedAt", 'f', Order::EndedFirst),
];

/// The query parameters before they are parsed.
#[derive(Debug, Default, Clone)]
pub struct Parameters<'a> {
    status: Option<&'a str>,
    /// Filters runs by the name of their workflow, and tasks by the name of their action.
    counted: Option<&'a str>,
    label: Option<&'a str>,
    since: Option<&'a str>,
    until: Option<&'a str>,
    q: Option<&'a str>,
    run: Option<&'a str>,
    started_by: Option<&'a str>,
    trigger: Option<&'a str>,
    origin: Option<&'a str>,
    repo: Option<&'a str>,
    branch: Option<&'a str>,
    component: Option<&'a str>,
    sort: Option<&'a str>,
    cursor: Option<&'a str>,
    fields: Option<&'a str>,
    limit: Option<u32>,
}

impl<'a> From<&'a (RunsQuery, RunCauseQuery)> for Parameters<'a> {
    fn from((query, cause): &'a (RunsQuery, RunCauseQuery)) -> Self {
        Parameters {
            status: query.status.as_deref(),
            counted: query.workflow.as_deref(),
            label: query.label.as_deref(),
            since: query.since.as_deref(),
            until: query.until.as_deref(),
            q: query.q.as_deref(),
            started_by: cause.started_by.as_deref(),
            trigger: cause.trigger.as_deref(),
            origin: cause.origin.as_deref(),
            repo: cause.repo.as_deref(),
            branch: cause.branch.as_deref(),
            sort: query.sort.as_deref(),
            cursor: query.cursor.as_deref(),
            fields: query.fields.as_deref(),
            limit: query.limit,
            ..Parameters::default()
        }
    }
}

impl<'a> From<&'a (TasksQuery, TaskComponentQuery)> for Parameters<'a> {
    fn from((query, added): &'a (TasksQuery, TaskComponentQuery)) -> Self {
        Parameters {
            status: query.status.as_deref(),
            counted: query.action.as_deref(),
            label: query.label.as_deref(),
            since: query.since.as_deref(),
            until: query.until.as_deref(),
            q: query.q.as_deref(),
            run: query.run_id.as_deref(),
            component: added.component.as_deref(),
            sort: query.sort.as_deref(),
            cursor: query.cursor.as_deref(),
            fields: query.fields.as_deref(),
            limit: query.limit,
            ..Parameters::default()
        }
    }
}

impl<'a> From<&'a BatchFilter> for Parameters<'a> {
    fn from(filter: &'a BatchFilter) -> Self {
        Parameters {
            status: filter.status.as_deref(),
            counted: filter.workflow.as_deref(),
            label: filter.label.as_deref(),
            since: filter.since.as_deref(),
            until: filter.until.as_deref(),
            q: filter.q.as_deref(),
            started_by: filter.started_by.as_deref(),
            trigger: filter.trigger.as_deref(),
            ..Parameters::default()
        }
    }
}

impl Parameters<'_> {
    pub fn runs(&self, now: Timestamp) -> Result<Query<RunId, Run>, Refusal> {
        let mut query = self.query::<Run>(now)?;
        let starters = words("startedBy", self.started_by)?.into_iter();
        let starters =
            starters.map(|word| place_of(word, &STARTERS, "`startedBy` value").map(|place| STARTERS[place]));
        let starters = starters.collect::<Result<Vec<_>, _>>()?;
        if !starters.is_empty() {
            query = narrowed(query, move |run| starters.contains(&run.origin.by.name()));
        }
        let known = [&STARTERS[..], &GIT_TRIGGERS[..]].concat();
        let triggers = words("trigger", self.trigger)?.into_iter();
        let triggers = triggers.map(|word| place_of(word, &known, "trigger").map(|place| known[place]));
        let triggers = triggers.collect::<Result<Vec<_>, _>>()?;
        if !triggers.is_empty() {
            query = narrowed(query, move |run| {
                let event = run.origin.git.as_ref().map(|git| git.event.name());
                triggers.contains(&ListedRun::trigger_of(run.origin.by.name(), event))
            });
        }
        if let Some(origin) = id::<RunId>(self.origin)? {
            // Ids grow with time, so older runs need not be read.
            let created = u64::try_from(origin.0.as_u128() >> 80).expect("the time in an id has 48 bits");
            query.from = query.from.max(Some(Run::key_at(Timestamp(created.saturating_sub(CLOCK_SKEW_MS)))));
            query = narrowed(query, move |run| run.earlier.is_some_and(|earlier| earlier.run == origin));
        }
        if let Some(repo) = self.repo.map(Text::from) {
            // The label is indexed, but any caller can set it.
            query.labels.push(vec![Group::of(&Facet::Label("repo".into(), repo.clone()))]);
            query =
                narrowed(query, move |run| run.origin.repository_file().is_some_and(|git| git.repo == repo));
        }
        if self.branch.is_some() {
            let branch = self.branch.map(Text::from);
            query = narrowed(query, move |run| {
                run.origin.repository_file().is_some_and(|git| git.branch == branch)
            });
        }
        Ok(query)
    }

    pub fn tasks(&self, now: Timestamp) -> Result<Query<TaskId, Task>, Refusal> {
        let mut query = self.query::<Task>(now)?;
        if let Some(run) = id::<RunId>(self.run)? {
            let (first, last) = (TaskId::Step(run, 0), TaskId::Step(run, u16::MAX));
            query.from = query.from.max(Some(first));
            query.before = Some(query.before.map_or(last, |before| before.min(last)));
            query = narrowed(query, move |task| task.id.step().is_some_and(|(of, _)| of == run));
        }
        if let Some(component) = id::<ComponentId>(self.component)? {
            query = narrowed(query, move |task| {
                let current = task.assignment.as_ref().map(|assignment| &assignment.component);
                current.or(task.history.last().map(|attempt| &attempt.component)) == Some(&component)
            });
        }
        Ok(query)
    }

    fn query<V: Searched>(&self, now: Timestamp) -> Result<Query<V::Key, V>, Refusal> {
        let order = self.order()?.2;
        let statuses = statuses::<V>(self.status)?;
        let counted: Vec<Facet> = words("workflow", self.counted)?.into_iter().map(V::counted).collect();
        let labels = labels(self.label)?;
        let at = |name, text: Option<&str>| text.map(|text| moment(name, text, now)).transpose();
        let group = |facets: &[Facet]| facets.iter().map(Group::of).collect();
        let query = Query {
            order,
            statuses,
            counted: group(&counted),
            labels: labels.iter().map(|list| group(list)).collect(),
            from: at("since", self.since)?.map(V::key_at),
            before: at("until", self.until)?.map(V::key_at),
            after: self.place::<V>()?,
            limit: paging::limit(self.limit)?,
            is_plain: self.q.is_none(),
            filter: Arc::new(|_| true),
        };
        let text = self.q.map(str::to_ascii_lowercase);
        let filter = move |row: &V| {
            let has_label = |facet: &Facet| match facet {
                Facet::Label(name, value) => row.labels().get(name) == Some(value),
                Facet::Workflow(_) | Facet::Action(_) => false,
            };
            let mentions = |text: &String| {
                row.has_commit(text) || row.texts().iter().any(|of| of.to_ascii_lowercase().contains(text))
            };
            (counted.is_empty() || counted.contains(&row.counted_by()))
                && labels.iter().all(|list| list.iter().any(has_label))
                && text.as_ref().is_none_or(mentions)
        };
        Ok(Query { filter: Arc::new(filter), ..query })
    }

    /// Whether no filter is set.
    pub fn is_everything(&self) -> bool {
        let given = [self.status, self.counted, self.label, self.since, self.until, self.q, self.run];
        let is_blank = |list: &str| list.split([',', ';']).all(|word| word.trim().is_empty());
        given.into_iter().chain([self.started_by, self.trigger]).flatten().all(is_blank)
    }

    fn order(&self) -> Result<(&'static str, char, Order), Refusal> {
        let asked = self.sort.unwrap_or(SORTS[0].0);
        SORTS.into_iter().find(|(name, ..)| *name == asked).ok_or_else(|| {
            let names = SORTS.map(|(name, ..)| name);
            let meant = did_you_mean(asked, names);
            Refusal::bad_request(format!("in the query: `sort` cannot be `{asked}`{meant}"))
                .hint(format!("it is one of {}", names.join(", ")))
        })
    }

    /// The beginning of a cursor. It identifies the order and the filters of the list that the cursor belongs
    /// to.
    fn cursor_head(&self) -> Result<String, Refusal> {
        let mut hash = Sha256::new();
        for text in [self.status, self.counted, self.label, self.since, self.until, self.q, self.run] {
            hash.update(text.unwrap_or_default());
            hash.update([0]);
        }
        // These filters count only if they are set, so that cursors stay valid on nodes without them.
        let added = [self.started_by, self.origin, self.component, self.repo, self.branch, self.trigger];
        added.into_iter().flatten().for_each(|text| hash.update(text));
        let hash = hash.finalize();
        Ok(format!("{}{}", self.order()?.1, hex::encode(&hash[..4])))
    }

    fn place<V: Searched>(&self) -> Result<Option<Place<V::Key>>, Refusal> {
        let Some(cursor) = self.cursor else { return Ok(None) };
        let wrong = || Refusal::bad_request("in the query: `cursor` is not the `nextCursor` of a page");
        let (head, place) = cursor.split_once('.').ok_or_else(wrong)?;
        let (ended_at, key) = place.split_once('.').ok_or_else(wrong)?;
        if head.len() != 9 || !head.is_ascii() {
            return Err(wrong());
        }
        if head != self.cursor_head()? {
            let detail = "in the query: `cursor` belongs to a list with other filters or another order";
            return Err(Refusal::bad_request(detail)
                .hint("continue with the same parameters, or start again without a cursor"));
        }
        let ended_at = Timestamp(ended_at.parse().map_err(|_| wrong())?);
        Ok(Some(Place { ended_at, key: key.parse().map_err(|_| wrong())? }))
    }

    pub fn page<V: Searched, T: Serialize>(
        &self,
        call: &Call,
        found: Found<V::Key, V>,
        total: Option<u64>,
        show: impl Fn(&Arc<V>) -> T,
    ) -> Result<Reply, Refusal> {
        let items: Vec<T> = found.rows.iter().map(show).collect();
        let head = self.cursor_head()?;
        let next = found.next.map(|place| format!("{head}.{}.{}", place.ended_at.0, place.key));
        let all_of_it = self.cursor.is_none() && next.is_none();
        let total = total.or_else(|| all_of_it.then(|| u64::try_from(items.len()).unwrap_or(u64::MAX)));
        let link = next.as_ref().map(|next| link(call, next));
        let page = Page { items, next_cursor: next, total, total_is_exact: Some(total.is_some()) };
        let reply = match self.fields {
            None => Reply::json(&page),
            Some(fields) => Reply::json(&only_fields(page, &fields_of::<V>(fields)?)?),
        };
        Ok(match link {
            Some(link) => reply.header(header::LINK, &link),
            None => reply,
        })
    }

    /// Validates the parameter `fields`, so that errors are found before any data is read.
    pub fn check<V: Searched>(&self) -> Result<(), Refusal> {
        self.fields.map_or(Ok(()), |fields| fields_of::<V>(fields).map(|_| ()))
    }
}

/// Adds a condition that the index cannot check.
pub fn narrowed<K, V: 'static>(
    query: Query<K, V>,
    condition: impl Fn(&V) -> bool + Send + Sync + 'static,
) -> Query<K, V> {
    let filter = query.filter;
    Query { filter: Arc::new(move |row| condition(row) && filter(row)), is_plain: false, ..query }
}

fn id<I: FromStr<Err = BadId>>(text: Option<&str>) -> Result<Option<I>, Refusal> {
    text.map(str::parse).transpose().map_err(|error| Refusal::bad_request(format!("in the query: {error}")))
}

fn link(call: &Call, next: &str) -> String {
    let is_cursor = |pair: &&str| pair.is_empty() || *pair == "cursor" || pair.starts_with("cursor=");
    let rest: Vec<&str> = call.query.split('&').filter(|pair| !is_cursor(pair)).collect();
    let query = rest.iter().map(|pair| pair.replace(['<', '>'], "")).chain([format!("cursor={next}")]);
    format!("<{}?{}>; rel=\"next\"", call.path, query.collect::<Vec<_>>().join("&"))
}

fn only_fields<T: Serialize>(page: Page<T>, fields: &[&str]) -> Result<Page<Value>, Refusal> {
    let kept = |item: T| {
        let mut value = orc_internal::json_text::stored_to_value(&item).unwrap_or_default();
        if let Value::Object(map) = &mut value {
            map.retain(|name, _| fields.contains(&name.as_str()));
        }
        value
    };
    let Page { items, next_cursor, total, total_is_exact } = page;
    Ok(Page { items: items.into_iter().map(kept).collect(), next_cursor, total, total_is_exact })
}

fn fields_of<V: Searched>(text: &str) -> Result<Vec<&str>, Refusal> {
    let fields = words("fields", Some(text))?;
    match fields.iter().find(|field| !V::FIELDS.contains(field)) {
        None => Ok(fields),
        Some(unknown) => {
            let meant = did_you_mean(unknown, V::FIELDS.iter().copied());
            Err(Refusal::bad_request(format!("in the query: there is no field `{unknown}`{meant}"))
                .hint(format!("there are {}", V::FIELDS.join(", "))))
        }
    }
}

/// The values of a filter, separated by commas.
fn words<'a>(name: &str, text: Option<&'a str>) -> Result<Vec<&'a str>, Refusal> {
    let parts = text.unwrap_or_default().split(',').map(str::trim);
    let words: Vec<&str> = parts.filter(|word| !word.is_empty()).collect();
    if words.len() > WORDS_MAX {
        return Err(Refusal::bad_request(format!("`{name}` has more than {WORDS_MAX} values")));
    }
    Ok(words)
}

fn statuses<V: Searched>(text: Option<&str>) -> Result<BTreeSet<u8>, Refusal> {
    let number =
        |word| Ok(u8::try_from(place_of(word, V::STATUSES, "status")?).expect("there are few statuses"));
    words("status", text)?.into_iter().map(number).collect()
}

/// Finds a word among the values of a filter. `what` names such a value in the error message.
fn place_of(word: &str, known: &[&'static str], what: &str) -> Result<usize, Refusal> {
    known.iter().position(|known| *known == word).ok_or_else(|| {
        let meant = did_you_mean(word, known.iter().copied());
        Refusal::bad_request(format!("there is no {what} `{word}`{meant}"))
            .hint(format!("there are {}", known.join(", ")))
    })
}

fn labels(text: Option<&str>) -> Result<Vec<Vec<Facet>>, Refusal> {
    let label = |word: &str| match word.split_once(':') {
        Some((name, value)) if !name.is_empty() => Ok(Facet::Label(Text::from(name), Text::from(value))),
        Some(_) | None => Err(Refusal::bad_request(format!("`label` is `{word}`, not `name:value`"))),
    };
    let list = |list: &str| words("label", Some(list))?.into_iter().map(label).collect();
    let lists: Vec<Vec<Facet>> =
        text.unwrap_or_default().split(';').map(list).collect::<Result<_, Refusal>>()?;
    let lists: Vec<Vec<Facet>> = lists.into_iter().filter(|list| !list.is_empty()).collect();
    if lists.len() > LABELS_MAX {
        return Err(Refusal::bad_request(format!("`label` is given more than {LABELS_MAX} times")));
    }
    Ok(lists)
}

/// Parses an absolute time, or a duration that is subtracted from `now`.
fn moment(name: &str, text: &str, now: Timestamp) -> Result<Timestamp, Refusal> {
    if let Ok(at) = text.parse::<orc_api::Timestamp>() {
        return Ok(Timestamp(at.0));
    }
    let ago = parse_duration(text).map_err(|_| {
        Refusal::bad_request(format!("`{name}` is `{text}`, neither a time nor a duration"))
            .hint("write a time such as 2026-11-22T04:11:08Z, or a duration before now such as 24h")
    })?;
    Ok(Timestamp(now.0.saturating_sub(u64::try_from(ago.as_millis()).unwrap_or(u64::MAX))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    const NOW: Timestamp = Timestamp(1_000_000_000_000);

    fn query(text: &str) -> Result<Query<RunId, Run>, String> {
        let parsed: (RunsQuery, _) = (orc_api::parse_query(text)?, RunCauseQuery::default());
        let query = Parameters::from(&parsed).runs(NOW);
        query.map_err(|refusal| refusal.detail().to_owned())
    }

    fn refused(text: &str, words: &str) {
        let error = query(text).err().unwrap_or_else(|| panic!("{text} should be refused"));
        assert!(error.contains(words), "{text}: {error}");
    }

    #[test]
    fn parameters_become_a_search() {
        let found =
            query("status=failed,timed_out&status=waiting&workflow=a,b&label=x:1,x:2&label=y:3:4&limit=7");
        let found = found.expect("the query is valid");
        assert_eq!(found.statuses, [3, 6, 8].into());
        assert_eq!((found.counted.len(), found.limit, found.order), (2, 7, Order::Newest));
        assert_eq!(found.labels.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1]);
        let group = Group::of(&Facet::Label("y".into(), "3:4".into()));
        assert_eq!(found.labels[1], [group]);
        let times = query("since=24h&until=2001-09-09T01:46:39Z&sort=endedAt").expect("the query is valid");
        assert_eq!(times.from, Some(Run::key_at(Timestamp(NOW.0 - 86_400_000))));
        assert_eq!(times.before, Some(Run::key_at(Timestamp(NOW.0 - 1_000))));
        assert_eq!(times.order, Order::EndedFirst);
    }

    #[test]
    fn invalid_filters_are_refused_with_a_suggestion() {
        refused("status=faild", "did you mean `failed`?");
        refused("sort=-createAt", "did you mean `-createdAt`?");
        refused("label=team", "not `name:value`");
        refused("since=yesterday", "neither a time nor a duration");
        refused("limit=501", "1 to 500");
        refused("stat=failed", "stat");
        let names = ["startedAt", "nothing"].map(|field| fields_of::<Run>(field).is_ok());
        assert_eq!(names, [true, false]);
    }

    #[test]
    fn a_cursor_belongs_to_its_list() {
        let parsed = |text: &str| orc_api::parse_query::<RunsQuery>(text).expect("it reads");
        let first = (parsed("status=failed&sort=-endedAt"), RunCauseQuery::default());
        let head = Parameters::from(&first).cursor_head().expect("the page has a cursor");
        let id = RunId(Uuid::from_u128(5));
        let with = |filters: &str| query(&format!("{filters}&cursor={head}.77.{id}"));
        let place = with("status=failed&sort=-endedAt").expect("the cursor fits the same list").after;
        assert_eq!(place, Some(Place { ended_at: Timestamp(77), key: id }));
        for other in ["status=failed", "status=completed&sort=-endedAt", "status=failed&sort=-endedAt&q=x"] {
            assert!(with(other).is_err_and(|error| error.contains("other filters")), "{other}");
        }
        for broken in ["x", "x.y", "n00000000.5", "n00000000.x.run_1"] {
            refused(&format!("cursor={broken}"), "cursor");
        }
    }

    #[test]
    fn every_field_of_a_list_has_a_name() {
        let summary = orc_api::RunSummary {
            id: String::new(),
            workflow: String::new(),
            title: Some(String::new()),
            status: orc_api::RunStatus::Queued,
            conclusion: None,
            priority: orc_api::Priority::default(),
            labels: Default::default(),
            steps_total: 0,
            steps_done: 0,
            created_at: orc_api::Timestamp(0),
            started_at: None,
            ended_at: None,
            duration_ms: None,
            rev: 0,
            workflow_version: Some(String::new()),
            started_by: String::new(),
            awaits_worker: true,
        };
        let mut listed = orc_api::ListedRun::new(summary, Some(orc_api::GitView::default()));
        (listed.cost_usd, listed.is_cost_guessed) = (Some(1.0), true);
        let Ok(Value::Object(map)) = serde_json::to_value(listed) else { panic!("the summary is an object") };
        let shown: BTreeSet<&str> = map.keys().map(String::as_str).collect();
        assert_eq!(shown, Run::FIELDS.iter().copied().collect());
    }
}
