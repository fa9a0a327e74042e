//! Samples of the rows about deliveries, which need version 5 of the rules.

use orc_domain::{
    Checks, Delivery, DeliveryResult, DeliveryVia, FileSchedule, FileScheduleKey, Head, Occurrence, Overlap,
    PendingDelivery, RefChange,
};

use super::*;

pub(super) fn forms() -> Vec<(&'static str, String)> {
    vec![("deliveries", stored(&DeliveryLog(vec![delivery()]))), ("intake", stored(&intake()))]
}

fn delivery() -> Delivery {
    Delivery {
        id: "d".into(),
        received_at: Timestamp(5),
        via: DeliveryVia::Schedule,
        event: Some("push".into()),
        reference: Some("ref".into()),
        sha: Some("abc".into()),
        result: DeliveryResult::Debounced,
        reason: Some("why".into()),
        runs: vec![id(1)],
    }
}

fn intake() -> Intake {
    let key = FileScheduleKey { path: "a".into(), trigger: "t".into() };
    let [occurrence, next] =
        [6, 8].map(|at| Occurrence { instant: Timestamp(at), due_at: Timestamp(at + 1) });
    let pending = PendingDelivery {
        delivery: delivery(),
        change: RefChange::Due { schedule: key.clone(), occurrence, next },
        default_branch: Some("main".into()),
        user: Some("ann".into()),
        file: Some("b".into()),
        started: vec!["a".into()],
        inputs: None,
        is_pinned: false,
        checks: Checks::default(),
    };
    let schedule = FileSchedule {
        key,
        cron: "@daily".into(),
        timezone: "UTC".into(),
        overlap: Overlap::CancelRunning,
        catch_up: Duration::from_secs(60),
        jitter: Duration::from_secs(2),
        next,
        last_run: Some(id(1)),
    };
    Intake {
        pending: vec![pending],
        heads: BTreeMap::from([(
            "ref".into(),
            Head { sha: "abc".into(), is_handled: false, base: Some("m".into()), checks: Checks::default() },
        )]),
        has_baseline: true,
        schedules: vec![schedule],
        schedules_sha: Some("def".into()),
        head_count: 0,
        may_have_lost_runs: false,
        paused_schedules: std::collections::BTreeSet::new(),
        run_numbers: orc_domain::RunNumbers::default(),
    }
}
