//! Tokens that are limited to repositories, and the setting for public runs.

use crate::{
    AccessRole::{Admin, Approver, Developer, Metrics, Operator, Starter, Viewer, Worker},
    tests::{
        histories::{SeedReporter, seeds},
        random::Rng,
        *,
    },
};

const HASH: TokenHash = TokenHash([7; 32]);
const NAMES: [&str; 4] = ["web/shop", "web/eu/blog", "web", "webs/shop"];
/// Each pattern with the names that it matches.
const PATTERNS: [(&str, &[&str]); 5] = [
    ("web/*", &["web/shop", "web/eu/blog"]),
    ("*/shop", &["web/shop", "webs/shop"]),
    ("web", &["web"]),
    ("Web/*", &[]),
    ("*", &NAMES),
];

fn id(number: usize) -> TokenId {
    format!("{number:0>10}").parse().expect("an id")
}

fn entry(pattern: &str, role: AccessRole) -> RepositoryRoles {
    RepositoryRoles { selector: RepositorySelector::Pattern(pattern.into()), roles: vec![role] }
}

fn token(number: usize, repositories: Vec<RepositoryRoles>) -> NewToken {
    let (roles, limits) = (Vec::new(), TokenLimits::default());
    NewToken { id: id(number), name: "web".into(), hash: HASH, roles, limits, ttl: None, repositories }
}

fn put(name: &str, has_public_runs: bool) -> Command {
    let settings = Box::new(RepositorySettings { has_public_runs, ..RepositorySettings::default() });
    let credentials = Some(Sealed { key_id: "k".into(), bytes: vec![1] });
    RepositoryCommand::Put { name: name.into(), settings, credentials, expect: Expect::Absent }.into()
}

#[test]
fn tokens_of_repositories_and_public_runs_need_new_rules() {
    for command in [AccessCommand::AddToken(token(1, vec![entry("*", Viewer)])).into(), put("web", true)] {
        assert_eq!(command.describe().feature.rules_min, Rules::V6);
    }
}

#[test]
fn a_token_of_repositories_has_no_other_rights() {
    let (mut cluster, valid) = (Cluster::new(), token(1, vec![entry("web/*", Developer)]));
    let limits = TokenLimits { keys: vec!["**".into()], ..TokenLimits::default() };
    let mut cases = vec![
        (NewToken { roles: vec![Viewer], ..valid.clone() }, "no other roles"),
        (NewToken { limits, ..valid.clone() }, "two tokens"),
        (token(1, vec![entry("web", Worker), entry("web", Viewer)]), "with other roles"),
        (token(1, vec![entry("web", Viewer); 33]), "32 patterns"),
    ];
    cases.extend([Admin, Metrics, Starter].map(|role| (token(1, vec![entry("web", role)]), "use viewer")));
    cases.extend(
        ["", "web/", "!web", "a,b"].map(|text| (token(1, vec![entry(text, Viewer)]), "not a pattern")),
    );
    for (new, expected) in cases {
        let message = cluster.refused(AccessCommand::AddToken(new).into()).to_string();
        assert!(message.contains(expected), "{message}");
    }
    cluster.ok(AccessCommand::AddToken(valid).into());
}

#[test]
fn random_sessions_have_roles_only_in_their_repositories() {
    for seed in seeds(64) {
        let _reporter = SeedReporter(seed);
        let (mut cluster, mut rng) = (Cluster::new(), Rng(seed));
        // For each session: the names in which it is a developer, and one in which it has a further role.
        let mut expected: Vec<(TokenId, &[&str], Option<&str>, AccessRole)> = Vec::new();
        for number in 0..12 {
            let name = rng.pick(&NAMES).expect("there are names");
            if cluster.state.repositories.contains(&Text::from(name)) {
                cluster.ok(RepositoryCommand::Remove { name: name.into() }.into());
                for (_, _, own, _) in &mut expected {
                    own.take_if(|own| *own == name);
                }
            }
            cluster.ok(put(name, rng.chance(50)));
            let row = cluster.state.repositories.get(&Text::from(name)).expect("it is connected");
            let (pattern, names) = rng.pick(&PATTERNS).expect("there are patterns");
            let role = if rng.chance(50) { Approver } else { Operator };
            let by_id = RepositoryRoles { selector: RepositorySelector::Id(row.id), roles: vec![role] };
            cluster.ok(AccessCommand::AddToken(token(number, vec![entry(pattern, Developer), by_id])).into());
            let session = id(100 + number);
            let open = AccessCommand::AddSession { id: session, hash: HASH, ttl: Duration::from_secs(3_600) };
            cluster.ok(Command::from(open).by(Caller::Token(id(number)), None));
            expected.push((session, names, Some(name), role));
        }
        for (session, names, own, role) in expected {
            let session = cluster.state.tokens.get(&session).expect("the session is stored");
            assert!(session.roles.is_empty());
            for (_, row) in cluster.state.repositories.iter() {
                let name = &*row.name;
                let roles = [names.contains(&name).then_some(Developer), (own == Some(name)).then_some(role)];
                assert!(session.roles_in(row).eq(roles.into_iter().flatten()), "{name}: {session:?}");
            }
        }
    }
}

#[test]
fn the_operator_of_a_repository_cannot_use_up_the_room_for_secrets() {
    let set = |repo: &str, number: usize, bytes: usize| {
        let scope = SecretScope { repo: repo.into(), environment: None, for_branches: false };
        let sealed = Sealed { key_id: "k".into(), bytes: vec![1; bytes] };
        Command::from(AccessCommand::SetScopedSecret {
            name: format!("{repo}:K{number}").into(),
            sealed,
            scope,
        })
    };
    let limited = |command: Command| command.by(Caller::Token(id(1)), None);
    let mut cluster = Cluster::new();
    cluster.ok(AccessCommand::AddToken(token(1, vec![entry("*", Operator)])).into());
    for (repo, count, bytes) in [("many", 100, 1), ("large", 3, 64 << 10)] {
        cluster.ok(put(repo, false));
        for number in (0..count).chain([0]) {
            cluster.ok(limited(set(repo, number, bytes)));
        }
        assert!(cluster.refused(limited(set(repo, count, 1))).to_string().contains("has room for"));
        cluster.ok(set(repo, count, 1));
    }
}
