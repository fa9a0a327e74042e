//! Workers that are reserved for repositories or for an environment.

use super::*;

fn with_reserved_worker() -> Teams {
    let mut teams = Teams::new();
    teams.hire("prod", 9, None);
    teams.send(reserve("prod"));
    teams
}

fn removal() -> Command {
    RepositoryCommand::RemoveEnvironment { name: PAY.into(), environment: "prod".into() }.into()
}

#[test]
fn a_limited_worker_takes_only_the_files_of_its_repositories() {
    let mut teams = Teams::new();
    teams.send(Command::CreateTasks { tasks: vec![new_task(1, "run", &[])] });
    teams.push(PAY, Trust::Trusted, job(&[("orc.repos", "web/*")]));
    let own = [Trust::Branch, Trust::Fork].map(|trust| (teams.push(SHOP, trust, job(&[])), "web"));
    teams.hire("web", 9, Some("web/*"));
    assert_eq!(teams.attempts(), own);
    assert!(teams.cluster.refused(reserve("web")).to_string().contains("orc token create"));
}

#[test]
fn a_branch_cannot_reach_the_worker_of_an_environment_by_any_label() {
    let mut teams = with_reserved_worker();
    teams.send(Command::CreateTasks { tasks: vec![new_task(1, "run", &[])] });
    for label in LABELS_OF_PROD {
        for (repo, trust) in
            [(PAY, Trust::Trusted), (PAY, Trust::Branch), (PAY, Trust::Fork), (SHOP, Trust::Branch)]
        {
            teams.push(repo, trust, job(&[label]));
            teams.push(
                repo,
                trust,
                file(vec![StepDef { only_if: Some("true".into()), ..script(&[label]) }], None),
            );
        }
    }
    teams.hire("prod", 8, None);
    assert!(teams.attempts().is_empty());
}

#[test]
fn a_deployment_has_its_own_worker_and_workspace() {
    let mut teams = with_reserved_worker();
    teams.hire("ci", 1, None);
    teams.push(PAY, Trust::Trusted, release());
    for worker in ["ci", "prod", "ci"] {
        assert_eq!(teams.attempts(), [(1, worker)]);
        teams.free_slot();
    }
    let rows = teams.cluster.state.workspaces_of(run_id(1));
    assert_eq!(Vec::from_iter(rows.iter().map(|(row, _)| &*row.key.name)), ["default", "default@prod"]);
    assert_eq!(teams.cluster.run(1).status, RunStatus::Completed);
}

#[test]
fn a_started_deployment_keeps_its_workers() {
    let mut teams = with_reserved_worker();
    teams.hire("ci", 1, None);
    teams.push(PAY, Trust::Trusted, release());
    teams.free_slot();
    for command in [reserve(""), reserve("ci"), removal()] {
        assert!(teams.cluster.refused(command).to_string().contains("wait for that run"));
    }
}

#[test]
fn only_clearing_the_setting_frees_the_workers() {
    let mut teams = with_reserved_worker();
    teams.hire("next", 0, None);
    teams.push(SHOP, Trust::Branch, job(&[]));
    for command in [removal(), reserve("prod"), reserve("next"), reserve(""), reserve("prod")] {
        teams.send(command);
        assert!(teams.attempts().is_empty());
    }
    teams.send(reserve(""));
    assert_eq!(teams.attempts(), [(1, "prod")]);
}

#[test]
fn a_started_job_leaves_a_worker_that_becomes_reserved() {
    let mut teams = Teams::new();
    teams.hire("prod", 1, None);
    teams.push(SHOP, Trust::Branch, file(vec![script(&[]), pause(), script(&[])], None));
    teams.hire("ci", 1, None);
    assert!(teams.cluster.refused(reserve("prod")).to_string().contains("stop these workers first"));
    teams.free_slot();
    teams.send(reserve("prod"));
    teams.cluster.pass(Duration::from_secs(60));
    for _ in 0..2 {
        assert_eq!(teams.attempts(), [(1, "ci")]);
        teams.free_slot();
    }
    assert_eq!(teams.cluster.run(1).status, RunStatus::Completed);
}
