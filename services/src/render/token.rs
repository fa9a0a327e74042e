//! The public form of a token or session.

use std::collections::BTreeMap;

use orc_api::{Permission, TokenInfo, routes::Need};
use orc_domain::{AccessToken, RepositorySelector};

use super::{texts, time};
use crate::{access::covers, replica::Cluster};

pub const PERMISSIONS: [(Need, Permission); 7] = [
    (Need::Read, Permission::Read),
    (Need::Write, Permission::Write),
    (Need::Approve, Permission::Approve),
    (Need::Work, Permission::Work),
    (Need::Operate, Permission::Operate),
    (Need::Metrics, Permission::Metrics),
    (Need::Admin, Permission::Admin),
];

pub fn view(cluster: &Cluster, row: &AccessToken) -> TokenInfo {
    let mut info = TokenInfo::default();
    info.id = row.id.to_string();
    info.name = row.name.to_string();
    let roles = row.roles_anywhere().filter(|role| row.roles.is_empty() || row.roles.contains(role));
    info.roles = roles.map(|role| role.name().into()).collect();
    info.workflows = texts(&row.limits.workflows);
    info.keys = texts(&row.limits.keys);
    info.actions = texts(&row.limits.actions);
    if row.roles.is_empty() {
        info.repos = repository_names(cluster, row);
    }
    info.created_at = Some(time(row.created_at));
    info.created_by = row.created_by.as_ref().map(ToString::to_string);
    info.expires_at = row.expires_at.map(time);
    info.signed_in_at = row.sign_in.as_ref().map(|sign_in| time(sign_in.at));
    info
}

/// What the token may do in each repository or pattern.
pub fn repository_permissions(cluster: &Cluster, row: &AccessToken) -> BTreeMap<String, Vec<Permission>> {
    let mut all = BTreeMap::<String, Vec<Permission>>::new();
    for (name, entry) in repository_names(cluster, row).into_iter().zip(&row.repositories) {
        let is_covered = |need| need != Need::Metrics && entry.roles.iter().any(|role| covers(*role, need));
        let list = all.entry(name).or_default();
        list.extend(
            PERMISSIONS.into_iter().filter(|(need, _)| is_covered(*need)).map(|(_, permission)| permission),
        );
        list.sort();
        list.dedup();
    }
    all
}

/// One name or pattern for each entry. A removed repository shows its id.
fn repository_names(cluster: &Cluster, row: &AccessToken) -> Vec<String> {
    if row.sign_in.is_none() {
        return texts(&row.repository_patterns());
    }
    let rows = cluster.access();
    let names: BTreeMap<u64, &str> =
        rows.repositories.values().map(|known| (known.id, &*known.name)).collect();
    let name = |selector: &RepositorySelector| match selector {
        RepositorySelector::Id(id) if names.contains_key(id) => names[id].to_owned(),
        other => other.to_string(),
    };
    row.repositories.iter().map(|entry| name(&entry.selector)).collect()
}
