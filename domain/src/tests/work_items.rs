//! The rows that keep the work on issues.

use crate::tests::{
    deliveries::{REPO, connect, receive, repo_id, send},
    *,
};

const FILE: &str = ".orc/issue.yaml";

fn key() -> WorkKey {
    let subject = WorkSubject::Issue(IssueId { team: None, number: 3 });
    WorkKey { repo: REPO.into(), subject, file: FILE.into() }
}

fn item(cluster: &Cluster) -> WorkItem {
    cluster.state.work_item(&key()).expect("the issue has a row").clone()
}

fn set_ticket(cluster: &mut Cluster, version: u64, title: &str, hold: Option<WorkHold>) {
    let request = Some(WorkRequest { sender: "ann".into(), at: Timestamp(1), resumes: false });
    let ticket = Box::new(Ticket { title: title.into(), request, hold, ..Ticket::default() });
    send(cluster, IntakeCommand::Work(Box::new(WorkCommand::SetTicket { key: key(), version, ticket })));
}

fn start(cluster: &mut Cluster, run: u128) {
    let delivery = format!("delivery-{run}");
    send(cluster, receive(&delivery, RefChange::Issue(3)));
    let git = GitOrigin {
        repo: REPO.into(),
        repo_id: repo_id(cluster),
        path: FILE.into(),
        sha: "abc".into(),
        event: GitEvent::Issue(3),
        trust: Trust::Branch,
        ..GitOrigin::default()
    };
    let body = definition(1, vec![step("land", &[], does("repo.land"))]);
    let mut create = Box::new(CreateRun::new(run_id(run), body.id));
    (create.body, create.origin.git) = (Some(body), Some(Arc::new(git)));
    send(cluster, IntakeCommand::Start { delivery: delivery.into(), create, failure: None });
}

#[test]
fn a_late_ticket_of_an_earlier_leader_changes_nothing() {
    let mut cluster = Cluster::new();
    connect(&mut cluster);
    set_ticket(&mut cluster, 0, "first", Some(WorkHold::Blocked));
    set_ticket(&mut cluster, 0, "late", None);
    assert_eq!(
        (&*item(&cluster).ticket.title, item(&cluster).ticket.hold),
        ("first", Some(WorkHold::Blocked))
    );
    set_ticket(&mut cluster, 1, "second", None);
    assert_eq!((&*item(&cluster).ticket.title, item(&cluster).version), ("second", 2));
}

#[test]
fn a_run_takes_the_request_and_its_end_wakes_the_leader() {
    let mut cluster = Cluster::new();
    connect(&mut cluster);
    set_ticket(&mut cluster, 0, "first", None);
    start(&mut cluster, 1);
    assert_eq!((item(&cluster).live_run(), item(&cluster).ticket.request), (Some(run_id(1)), None));

    set_ticket(&mut cluster, 1, "from before the run", None);
    assert_eq!(item(&cluster).ticket.request, None);

    cluster.ok(Command::CancelRun { run: run_id(1), reason: "stopped".into() });
    assert_eq!(item(&cluster).outcome(), Some(WorkOutcome::Stopped));
    let intake = cluster.state.intakes.get(&REPO.into()).expect("it has deliveries");
    assert!(intake.pending.iter().any(|pending| pending.delivery.id.starts_with("work-")));
}
