//! The statuses that the leader has to send.

use crate::tests::*;

const REPO: &str = "acme/shop";

fn connected(host: HostKind) -> Cluster {
    let mut cluster = Cluster::new();
    let credentials = Some(Sealed { key_id: "key".into(), bytes: vec![1] });
    let settings = Box::new(RepositorySettings { host, ..RepositorySettings::default() });
    cluster
        .ok(RepositoryCommand::Put { name: REPO.into(), settings, credentials, expect: Expect::Absent }
            .into());
    cluster
}

fn repo_id(cluster: &Cluster) -> u64 {
    cluster.state.repositories.get(&REPO.into()).expect("it is connected").id
}

fn on(branch: &str) -> GitOrigin {
    GitOrigin { sha: "abc".into(), branch: Some(branch.into()), ..GitOrigin::default() }
}

fn start(cluster: &mut Cluster, run: u128, git: GitOrigin) {
    let git = GitOrigin {
        repo: REPO.into(),
        repo_id: repo_id(cluster),
        path: "ci".into(),
        trust: Trust::Branch,
        ..git
    };
    let body = definition(1, vec![step("test", &[], does("run"))]);
    let mut create = Box::new(CreateRun::new(run_id(run), body.id));
    (create.body, create.origin.git) = (Some(body), Some(Arc::new(git)));
    cluster.ok(Command::CreateRun(create));
}

fn closing(cluster: &Cluster) -> Command {
    let (key, status) = cluster.state.open_statuses().remove(0);
    DeliveryCommand::CloseStatus { key, seq: status.seq }.into()
}

fn open(cluster: &Cluster) -> Vec<Vec<RunId>> {
    cluster
        .state
        .open_statuses()
        .iter()
        .map(|(_, status)| status.runs.iter().map(|one| one.run).collect())
        .collect()
}

#[test]
fn the_report_of_an_older_run_leaves_the_status_open() {
    let mut cluster = connected(HostKind::Gitea);
    start(&mut cluster, 1, on("a"));
    let late = closing(&cluster);
    start(&mut cluster, 2, on("a"));
    cluster.ok(late);
    assert_eq!(open(&cluster), [[run_id(2)]]);
    cluster.ok(closing(&cluster));
    assert!(open(&cluster).is_empty());
}

#[test]
fn the_branches_of_a_commit_share_a_status_and_a_pull_request_has_its_own() {
    let mut cluster = connected(HostKind::Gitea);
    start(&mut cluster, 1, on("a"));
    cluster.ok(closing(&cluster));
    start(&mut cluster, 2, on("b"));
    start(&mut cluster, 3, GitOrigin { pr: Some(7), branch: None, ..on("b") });
    assert_eq!(open(&cluster), [vec![run_id(1), run_id(2)], vec![run_id(3)]]);
}

#[test]
fn schedules_and_repositories_without_a_host_have_no_status() {
    for (host, event) in [
        (HostKind::Git, GitEvent::Push),
        (HostKind::Gitea, GitEvent::Schedule),
        (HostKind::Gitea, GitEvent::Issue(1)),
    ] {
        let mut cluster = connected(host);
        start(&mut cluster, 1, GitOrigin { event, ..on("a") });
        assert!(cluster.state.statuses.is_empty());
    }
}

#[test]
fn reported_statuses_are_limited_and_go_with_their_repository() {
    let mut cluster = connected(HostKind::Gitea);
    for run in 1..=22 {
        start(&mut cluster, run, GitOrigin { sha: alloc::format!("{run}").into(), ..on("a") });
        cluster.ok(closing(&cluster));
    }
    assert_eq!(cluster.state.statuses.len(), 20);
    start(&mut cluster, 23, on("a"));
    cluster.ok(RepositoryCommand::Remove { name: REPO.into() }.into());
    assert!(cluster.state.statuses.is_empty());
}

#[test]
fn closing_one_of_two_pull_requests_opens_their_status_again() {
    use deliveries::{finish, receive, send};
    let mut cluster = connected(HostKind::Gitea);
    send(&mut cluster, receive("opened", RefChange::Proposed { sender: None }));
    send(&mut cluster, finish("opened", HeadChange::Set { sha: "abc".into(), base: None }));
    for pr in [7, 8] {
        start(&mut cluster, pr.into(), GitOrigin { branch: None, pr: Some(pr), ..on("") });
    }
    cluster.ok(closing(&cluster));
    send(&mut cluster, receive("closed", RefChange::Removed));
    send(&mut cluster, finish("closed", HeadChange::Remove));
    assert_eq!(open(&cluster), [[run_id(7), run_id(8)]]);
}

#[test]
fn a_red_head_keeps_its_status_however_many_others_follow() {
    use deliveries::{finish, receive, send};
    let mut cluster = connected(HostKind::Gitea);
    send(&mut cluster, receive("opened", RefChange::Proposed { sender: None }));
    send(&mut cluster, finish("opened", HeadChange::Set { sha: "abc".into(), base: None }));
    for pr in [7, 8] {
        start(&mut cluster, pr.into(), GitOrigin { branch: None, pr: Some(pr), ..on("") });
    }
    cluster.ok(closing(&cluster));
    for run in 10..40 {
        start(&mut cluster, run, GitOrigin { sha: alloc::format!("{run}").into(), ..on("a") });
        cluster.ok(closing(&cluster));
    }
    assert_eq!(cluster.state.statuses.len(), 21);
    send(&mut cluster, receive("closed", RefChange::Removed));
    send(&mut cluster, finish("closed", HeadChange::Remove));
    assert_eq!(open(&cluster), [[run_id(7), run_id(8)]]);
}
