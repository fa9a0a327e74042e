//! The operations on events.

use super::Area;
use crate::{openapi::operation::*, paths::*, *};

pub fn events() -> Area {
    let operations = vec![
        get(EVENTS, "listEvents", "List events")
            .query::<EventsQuery>()
            .reads()
            .example_query("types=workflow.*&sort=-seq&limit=10")
            .ok::<EventPage>("One page of events.")
            .fails(&[410]),
        get(RUN_EVENTS, "listRunEvents", "List the events of a run")
            .about("An unknown run has no events.")
            .query::<EventsQuery>()
            .without(&["run"])
            .reads()
            .ok::<EventPage>("One page of events.")
            .fails(&[410]),
        get(EVENT, "getEvent", "Get an event").reads().ok::<Event>("The event.").fails(&[410]),
        get(EVENTS_STREAM, "streamEvents", "Follow events")
            .query::<EventsQuery>()
            .without(&["limit", "sort"])
            .reads()
            .example_query("types=workflow.*")
            .stream(
                "Each message is an `Event` with its `seq` as the id, or a `reset` with a `StreamReset`.",
            ),
        post(EVENTS, "postEvent", "Record an event")
            .about("The event can [start runs and end waits](/docs/guides/events).")
            .writes()
            .body::<PostEvent>(r#"{"type": "dataset.updated", "data": {"rows": 1200}}"#)
            .answers::<EventPosted>(202, "The event is recorded."),
    ];
    Area {
        name: "events",
        title: "Events",
        description: "The cluster records every change as an event. [Events](/docs/reference/events) lists their \
                      types and says how to resume a stream. In the examples, `$RUN` is the id of a run.",
        operations,
    }
}
