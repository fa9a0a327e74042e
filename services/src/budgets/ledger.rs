//! Records spending in state keys, as a cluster must before version 5 of the rules. Afterwards, these keys
//! give new accounts their first balance.

use std::time::Duration;

use orc_api::{Timestamp, to_micro_usd};
use orc_domain::{
    Account, BudgetTerms, CarriedBalance, Expect, KeyWrite, MicroUsd, StateKey, TaskId, Token, Transaction,
};
use serde::{Deserialize, Serialize};

use super::BudgetError;
use crate::replica::Cluster;

/// Returns the transaction that adds a report to all accounts, or `None` if they already include it.
pub(super) fn record(
    cluster: &Cluster,
    accounts: &[BudgetTerms],
    report: &Report,
) -> Result<Option<Transaction>, BudgetError> {
    let is_running = |other: &Report| {
        let task = other.task.parse::<TaskId>().ok().and_then(|id| cluster.task(&id));
        task.is_some_and(|task| task.is_current(Token(other.token)))
    };
    let now = Timestamp(cluster.now().0);
    let stored = accounts.iter().map(|account| read(cluster, &account.key, now));
    let (mut balances, versions): (Vec<_>, Vec<_>) = stored.collect::<Result<_, _>>()?;
    let added = balances[0].note(report, is_running);
    if added <= 0.0 {
        return Ok(None);
    }
    let mut transaction = Transaction::default();
    for ((account, balance), expect) in accounts.iter().zip(&mut balances).zip(versions) {
        let ttl = Some(balance.add(added, account.period, now));
        let value = serde_json::to_string(balance).expect("a balance is JSON");
        let write = KeyWrite::new(account.key.clone(), Some(value.into()), expect);
        transaction.writes.push(KeyWrite { ttl, ..write });
    }
    Ok(Some(transaction))
}

/// Returns the balance of a state key. The key no longer counts once its account exists.
pub(super) fn carried(cluster: &Cluster, key: &StateKey) -> Result<CarriedBalance, BudgetError> {
    let (stored, expect) = match cluster.account(key) {
        Some(_) => (Balance::default(), Expect::Any),
        None => read(cluster, key, Timestamp(cluster.now().0))?,
    };
    let until = stored.until.map(|until| orc_domain::Timestamp(until.0));
    let balance =
        orc_domain::Balance { spent: to_micro_usd(stored.spent_usd), raised: 0, until, has_guess: false };
    Ok(CarriedBalance { balance, expect })
}

/// What the state key of a step includes of a running attempt.
pub(super) fn reported(cluster: &Cluster, key: &StateKey, token: Token) -> MicroUsd {
    let Ok((balance, _)) = read(cluster, key, Timestamp(cluster.now().0)) else { return 0 };
    balance.reports.iter().find(|report| report.token == token.0).map_or(0, |own| to_micro_usd(own.usd))
}

/// Returns the balance of a key, and the condition under which it may be replaced.
fn read(cluster: &Cluster, key: &StateKey, now: Timestamp) -> Result<(Balance, Expect), BudgetError> {
    let Some((value, version)) =
        cluster.key(key).and_then(|record| Some((record.value.clone()?, record.version)))
    else {
        return Ok((Balance::default(), Expect::Absent));
    };
    let balance: Balance =
        serde_json::from_str(value.as_str()).map_err(|_| BudgetError::NoBalance(key.clone()))?;
    Ok((balance.at(now), Expect::Version(version)))
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Balance {
    spent_usd: f64,
    /// The end of the period, if the account has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    until: Option<Timestamp>,
    /// The last reports of a step's running attempts. Two retries of one run can have an attempt each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    reports: Vec<Report>,
}

/// What an attempt has spent since it began.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) task: String,
    pub(super) token: u64,
    pub(super) usd: f64,
}

impl Balance {
    /// Returns an empty balance if the period has ended. The key itself expires a moment later.
    fn at(self, now: Timestamp) -> Balance {
        if self.until.is_some_and(|until| until <= now) { Balance::default() } else { self }
    }

    /// Remembers a report, and returns by how much it exceeds the attempt's earlier reports.
    fn note(&mut self, report: &Report, is_running: impl Fn(&Report) -> bool) -> f64 {
        let is_own = |other: &Report| other.task == report.task && other.token == report.token;
        let known = self.reports.iter().find(|other| is_own(other)).map_or(0.0, |own| own.usd);
        let added = rounded(report.usd - known);
        if added > 0.0 {
            self.reports.retain(|other| !is_own(other) && is_running(other));
            self.reports.push(report.clone());
        }
        added.max(0.0)
    }

    /// Adds an amount, and returns how long the balance must be kept. The first amount begins the period.
    fn add(&mut self, usd: f64, period: Option<Duration>, now: Timestamp) -> Duration {
        self.spent_usd = rounded(self.spent_usd + usd);
        let Some(period) = period else { return Account::RETENTION };
        let until = self.until.get_or_insert(Timestamp(now.0 + period.as_millis() as u64));
        Duration::from_millis(until.0 - now.0)
    }
}

/// Rounds to millionths of a dollar, so that sums reach a limit exactly.
fn rounded(usd: f64) -> f64 {
    (usd * 1e6).round() / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_dollar_of_an_attempt_counts_once() {
        let mut balance = Balance::default();
        for (task, token, usd, added) in [
            ("a", 1, 0.0, 0.0),
            ("a", 1, 0.1, 0.1),
            ("a", 1, 0.1, 0.0),
            ("b", 2, 0.5, 0.5),
            ("a", 1, 0.3, 0.2),
            ("a", 1, 0.2, 0.0),
            ("a", 1, 0.3, 0.0),
            ("b", 2, 0.6, 0.1),
            ("a", 3, 0.1, 0.1),
        ] {
            let report = Report { task: task.to_owned(), token, usd };
            assert_eq!(balance.note(&report, |other| other.task != task), added, "{report:?}");
        }
        assert_eq!(balance.reports.len(), 2, "the report of an ended attempt is dropped");
    }

    #[test]
    fn a_period_begins_with_its_first_spending() {
        let (mut balance, period) = (Balance::default(), Some(Duration::from_millis(100)));
        for (now, spent, kept_ms) in [(1_000, 0.1, 100), (1_060, 0.2, 40), (1_099, 0.3, 1), (1_100, 0.1, 100)]
        {
            balance = balance.at(Timestamp(now));
            let kept = balance.add(0.1, period, Timestamp(now));
            assert_eq!((balance.spent_usd, kept.as_millis()), (spent, kept_ms), "{now}");
        }
    }
}
