//! Repositories take turns, and each has its limits.

use super::*;

#[test]
fn ten_files_of_a_fork_leave_run_slots_to_others() {
    for (rules, expected) in [(Rules::V5, 10), (Rules::LATEST, 6)] {
        let mut teams = Teams::under(rules);
        teams.hire("ci", 20, None);
        for _ in 0..10 {
            teams.push(SHOP, Trust::Fork, job(&[]));
        }
        let main = teams.push(PAY, Trust::Trusted, job(&[]));
        assert_eq!(teams.attempts().len(), expected);
        assert_eq!(teams.attempts().contains(&(main, "ci")), rules == Rules::LATEST);
    }
}

#[test]
fn branches_and_forks_leave_the_last_run_slot_to_other_work() {
    for fork_count in [0, 5] {
        let mut teams = Teams::new();
        teams.hire("ci", 20, None);
        for number in 0..10 {
            teams.push(SHOP, if number < fork_count { Trust::Fork } else { Trust::Branch }, job(&[]));
        }
        let share = Share { repo: SHOP.into(), is_of_forks: false };
        assert_eq!(teams.cluster.state.obstacles().reached_by(&share, Resource::ActiveRuns), Some(9));
        for (repo, trust) in [(PAY, Trust::Branch), (SHOP, Trust::Trusted)] {
            let run = teams.push(repo, trust, job(&[]));
            assert!(teams.attempts().contains(&(run, "ci")), "{repo}");
            teams.send(teams.completion(step_task(run, 0)));
            assert_eq!(teams.attempts().len(), 9);
        }
        teams.send(limit(SHOP, RepositoryLimits { active_runs: Some(10), ..RepositoryLimits::default() }));
        assert_eq!(teams.attempts().len(), 10);
    }
}

#[test]
fn branches_without_a_worker_do_not_keep_a_tenth_one_waiting() {
    let mut teams = Teams::new();
    teams.hire("ci", 1, None);
    for _ in 0..9 {
        teams.push(SHOP, Trust::Branch, job(&[("pool", "none")]));
    }
    let last = teams.push(SHOP, Trust::Branch, job(&[]));
    assert_eq!(teams.attempts(), [(last, "ci")]);
}

#[test]
fn another_repository_gets_the_next_slot_before_urgent_items() {
    for (trust, files, slots) in [(Trust::Fork, 1, 1), (Trust::Fork, 1, 3), (Trust::Branch, 12, 2)] {
        let mut teams = Teams::new();
        teams.hire("ci", slots, None);
        for _ in 0..files {
            teams.push(
                SHOP,
                trust,
                Definition { priority: Priority::Urgent, ..items(40 / files, script(&[])) },
            );
        }
        let main = teams.push(PAY, Trust::Trusted, job(&[]));
        teams.free_slot();
        assert!(teams.attempts().contains(&(main, "ci")), "{trust:?} with {slots} slots");
    }
}

#[test]
fn repositories_take_turns_for_a_single_run_slot() {
    let mut teams = Teams::new();
    teams.cluster.configure(|config| config.runs_active_max = 1);
    teams.hire("ci", 9, None);
    for repo in [SHOP, SHOP, SHOP, PAY, PAY] {
        teams.push(repo, Trust::Branch, job(&[]));
    }
    for run in [1, 4, 2, 5, 3] {
        assert_eq!(teams.attempts(), [(run, "ci")]);
        teams.free_slot();
    }
}

#[test]
fn priority_counts_within_a_repository() {
    let mut teams = Teams::new();
    teams.push(SHOP, Trust::Branch, job(&[]));
    let urgent = teams.push(SHOP, Trust::Branch, Definition { priority: Priority::Urgent, ..job(&[]) });
    teams.hire("ci", 1, None);
    assert_eq!(teams.attempts(), [(urgent, "ci")]);
}

#[test]
fn only_the_priority_and_times_of_a_fork_are_capped() {
    let year = HOUR * 24 * 365;
    for (trust, priority, time) in
        [(Trust::Fork, Priority::Normal, HOUR * 6), (Trust::Branch, Priority::Urgent, year)]
    {
        let mut teams = Teams::new();
        let long = StepDef { timeout: year, priority: Some(Priority::Urgent), ..script(&[]) };
        teams.push(
            SHOP,
            trust,
            Definition { priority: Priority::Urgent, timeout: year, ..file(vec![long], None) },
        );
        let (run, task) = (teams.cluster.run(1), teams.cluster.state.tasks.get(&step_task(1, 0)).unwrap());
        assert_eq!((run.priority, run.deadline), (priority, Some(teams.cluster.clock + time)));
        assert_eq!((task.priority, task.timeout), (priority, time));
    }
}

#[test]
fn the_items_of_a_branch_leave_live_runs_to_others_and_all_complete() {
    let mut teams = Teams::new();
    teams.cluster.configure(|config| config.runs_live_max = 100);
    teams.hire("ci", 2, None);
    teams.push(SHOP, Trust::Branch, items(150, pause()));
    assert_eq!(teams.cluster.state.runs.len(), 25);
    let later = teams.commit(SHOP, Trust::Branch, job(&[]));
    assert!(teams.cluster.refused(Command::CreateRun(later)).to_string().contains("--max-live-runs"));
    let mains = [PAY, SHOP].map(|repo| (teams.push(repo, Trust::Trusted, job(&[])), "ci"));
    assert_eq!(teams.attempts(), mains);
    for _ in 0..8 {
        teams.cluster.pass(Duration::from_secs(60));
    }
    assert_eq!(teams.cluster.run(1).status, RunStatus::Completed);
}

#[test]
fn a_new_commit_replaces_the_run_that_fills_its_repository() {
    let mut teams = Teams::new();
    teams.send(limit(SHOP, RepositoryLimits { live_runs: Some(4), ..RepositoryLimits::default() }));
    teams.push(SHOP, Trust::Branch, items(9, pause()));
    let mut next = teams.commit(SHOP, Trust::Branch, job(&[]));
    next.origin = teams.cluster.run(1).origin.clone();
    teams.send(Command::CreateRun(next));
    assert_eq!(teams.cluster.run(1).status, RunStatus::Cancelled);
}

#[test]
fn large_definitions_hold_up_only_their_own_repository() {
    let mut teams = Teams::new();
    teams.send(limit(SHOP, RepositoryLimits { definition_mib: Some(1), ..RepositoryLimits::default() }));
    teams.hire("ci", 2, None);
    teams.push(SHOP, Trust::Fork, file(vec![pause(); 800], None));
    let later = Command::CreateRun(teams.commit(SHOP, Trust::Fork, job(&[])));
    assert!(teams.cluster.refused(later.clone()).to_string().contains("--max-definition-mib"));
    teams.push(PAY, Trust::Fork, job(&[]));
    teams.send(Command::CancelRun { run: run_id(1), reason: "no".into() });
    teams.send(later);
    assert_eq!(teams.attempts().len(), 2);
}

#[test]
fn a_lower_limit_cancels_nothing_and_a_higher_one_applies_at_once() {
    let mut teams = Teams::new();
    let tasks =
        |count| limit(SHOP, RepositoryLimits { running_tasks: Some(count), ..RepositoryLimits::default() });
    teams.hire("ci", 3, None);
    teams.push(SHOP, Trust::Trusted, items(9, script(&[])));
    teams.send(tasks(1));
    for expected in [3, 2, 1, 1] {
        assert_eq!(teams.attempts().len(), expected);
        teams.free_slot();
    }
    let share = Share { repo: SHOP.into(), is_of_forks: false };
    assert_eq!(teams.cluster.state.obstacles().reached_by(&share, Resource::RunningTasks), Some(1));
    teams.send(tasks(2));
    assert_eq!(teams.attempts().len(), 2);
}

#[test]
fn forks_without_a_worker_do_not_keep_the_run_slots_of_other_forks() {
    let mut teams = Teams::new();
    teams.hire("ci", 1, None);
    for _ in 0..5 {
        teams.push(SHOP, Trust::Fork, job(&[("pool", "none")]));
    }
    let last = teams.push(SHOP, Trust::Fork, job(&[]));
    assert_eq!(teams.attempts(), [(last, "ci")]);
}

#[test]
fn a_job_stays_green_if_a_fork_exhausts_the_disk_or_the_processes_of_its_worker() {
    for code in ["DISK_FULL", "WORKER_UNFIT"] {
        let mut teams = Teams::new();
        teams.hire("ci", 2, None);
        teams.push(SHOP, Trust::Fork, job(&[]));
        let main = teams.push(PAY, Trust::Trusted, job(&[]));
        teams.cluster.fail(step_task(main, 0), code);
        teams.cluster.pass(Duration::from_secs(30));
        teams.send(teams.completion(step_task(main, 0)));
        assert_eq!(teams.cluster.run(main).status, RunStatus::Completed, "{code}");
    }
}

#[test]
fn limits_and_workers_of_environments_need_version_6_of_the_rules() {
    let limits = RepositoryLimits { live_runs: Some(1), ..RepositoryLimits::default() };
    for command in [limit(SHOP, limits), reserve("prod")] {
        assert_eq!(command.describe().feature.rules_min, Rules::V6);
    }
}

#[test]
fn a_waiting_fork_times_out() {
    let mut teams = Teams::new();
    let mut waiting = items(2, step("pause", &[], StepKind::Delay { duration: HOUR * 24 }));
    waiting.options.has_default_timeout = Some(true);
    teams.push(SHOP, Trust::Fork, waiting);
    for expected in [RunStatus::Waiting, RunStatus::TimedOut] {
        teams.cluster.pass(HOUR * 3);
        assert_eq!(teams.cluster.run(1).status, expected);
    }
}

#[test]
fn a_turn_does_not_put_a_newer_task_before_one_without_a_repository() {
    let mut teams = Teams::new();
    teams.hire("ci", 1, None);
    teams.push(SHOP, Trust::Branch, job(&[]));
    teams.push(SHOP, Trust::Branch, job(&[]));
    teams.cluster.pass(Duration::from_secs(1));
    teams.send(Command::CreateTasks { tasks: vec![new_task(1, "run", &[])] });
    teams.push(PAY, Trust::Branch, job(&[]));
    teams.free_slot();
    assert_eq!(teams.cluster.task(1).status, TaskStatus::Running);
}
