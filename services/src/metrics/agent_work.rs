//! The figures of agents over the last 30 days. They come from the state, so they survive restarts. Only the leader
//! has series, so a sum over the nodes counts each piece of work once.

use std::{collections::BTreeMap, sync::Arc};

use orc_api::AgentTotals;
use orc_domain::{Repository, State, Text, WorkItem};
use orc_raft::error::ReadError;
use prometheus::GaugeVec;

use crate::{
    metrics::{factory::MetricFactory, label_values::LabelValues},
    replica::Cluster,
    repositories::work::{self, WorkFilter},
};

/// The name and the help of a gauge, and its value for a group.
type Figure = (&'static str, &'static str, fn(&AgentTotals) -> f64);

const FIGURES: [Figure; 6] = [
    ("orc_agent_work_ended", "Work of 30 days whose landing has ended.", |of| of.ended.into()),
    ("orc_agent_work_landed", "Work of 30 days whose changes are all merged.", |of| of.landed.into()),
    ("orc_agent_work_merges", "Merged changes of the work of 30 days.", |of| of.merges.into()),
    ("orc_agent_work_first_review_merges", "Merges without a person's request or commit.", |of| {
        of.merges_at_first_review.into()
    }),
    ("orc_agent_work_cost_usd", "US dollars for the work of 30 days.", |of| of.cost_usd),
    ("orc_agent_work_waste_usd", "US dollars for unmerged work and rounds without a change.", |of| {
        of.waste_usd
    }),
];

pub(super) struct AgentWorkMetrics {
    figures: [GaugeVec; FIGURES.len()],
    rounds: GaugeVec,
    waiting: GaugeVec,
    /// The pairs of a repository and a file.
    files: LabelValues,
    models: LabelValues,
}

/// The figures of one repository.
pub(super) struct RepoReading {
    repo: Text,
    /// By file and model.
    totals: BTreeMap<(Text, String), AgentTotals>,
    /// By file and actor.
    waiting: BTreeMap<(Text, &'static str), u32>,
}

/// Reads one repository at a time and adds up its rows afterwards, because no log entry is applied during a read.
pub(super) async fn read(cluster: &Cluster) -> Result<Vec<RepoReading>, ReadError> {
    if !cluster.leadership().is_leader {
        return Ok(Vec::new());
    }
    let with_work = |state: &State| -> Vec<Text> {
        let names = state.repositories.iter().map(|(name, _)| name);
        names.filter(|name| state.work_items_of(name).next().is_some()).cloned().collect()
    };
    let mut readings = Vec::new();
    for repo in cluster.inspect(with_work).await? {
        let name = repo.clone();
        let allows = move |row: &Repository| row.name == name;
        let filter = WorkFilter { allows, now: cluster.now(), since: None, plan: None, needs_person: false };
        let select =
            move |state: &State| (work::counted(state, &filter), work::count_waiting(state, &filter));
        let (items, waiting) = cluster.inspect(select).await?;
        readings.push(RepoReading { repo, totals: by_file_and_model(&items), waiting });
    }
    Ok(readings)
}

fn by_file_and_model(items: &[Arc<WorkItem>]) -> BTreeMap<(Text, String), AgentTotals> {
    work::totals_by(items, |item| (item.key.file.clone(), work::main_model(item).to_owned()))
}

impl AgentWorkMetrics {
    pub(super) fn new(make: &MetricFactory) -> Self {
        AgentWorkMetrics {
            figures: FIGURES
                .map(|(name, help, _)| make.fractional_gauges(name, help, &["repo", "file", "model"])),
            rounds: make.fractional_gauges(
                "orc_agent_work_rounds",
                "Rounds of the work of 30 days.",
                &["repo", "file", "model", "cause"],
            ),
            waiting: make.fractional_gauges(
                "orc_agent_work_waiting",
                "Work that waits for a person.",
                &["repo", "file", "actor"],
            ),
            files: LabelValues::default(),
            models: LabelValues::default(),
        }
    }

    /// Replaces all series. Values are added, because the groups beyond a limit share their labels.
    pub(super) fn show(&self, readings: &[RepoReading]) {
        self.figures.iter().chain([&self.rounds, &self.waiting]).for_each(GaugeVec::reset);
        for reading in readings {
            for ((file, model), totals) in &reading.totals {
                let ([repo, file], model) = (self.place(&reading.repo, file), self.models.label(model));
                for (gauge, (.., value)) in self.figures.iter().zip(FIGURES) {
                    gauge.with_label_values(&[repo, file, model]).add(value(totals));
                }
                let causes = totals.rounds_by_cause.iter().map(|(cause, count)| (cause.as_str(), *count));
                let first_count = totals.rounds.saturating_sub(totals.rounds_by_cause.values().sum());
                for (cause, count) in causes.chain([("first", first_count)]) {
                    self.rounds.with_label_values(&[repo, file, model, cause]).add(count.into());
                }
            }
            for ((file, actor), count) in &reading.waiting {
                let [repo, file] = self.place(&reading.repo, file);
                self.waiting.with_label_values(&[repo, file, *actor]).add((*count).into());
            }
        }
    }

    fn place<'a>(&self, repo: &'a str, file: &'a str) -> [&'a str; 2] {
        let pair = format!("{repo} {file}");
        if self.files.label(&pair) == pair { [repo, file] } else { ["other"; 2] }
    }
}

#[cfg(test)]
mod tests {
    use prometheus::core::Collector;

    use super::*;

    #[test]
    fn files_beyond_the_limit_are_added_up_and_a_former_leader_has_no_series() {
        let metrics = AgentWorkMetrics::new(&MetricFactory::default());
        let mut totals = AgentTotals::default();
        (totals.rounds, totals.rounds_by_cause) = (3, [("redTest".to_owned(), 2)].into());
        let reading = |number| RepoReading {
            repo: format!("repo-{number}").into(),
            totals: [(("ci".into(), "large".to_owned()), totals.clone())].into(),
            waiting: BTreeMap::new(),
        };
        metrics.show(&(0..103).map(reading).collect::<Vec<_>>());
        let rounds = |labels: [&str; 4]| metrics.rounds.with_label_values(&labels).get();
        let counts =
            [rounds(["repo-0", "ci", "large", "first"]), rounds(["other", "other", "large", "redTest"])];
        assert_eq!(counts.map(|count| count.to_string()), ["1", "6"]);
        metrics.show(&[]);
        assert!(metrics.rounds.collect().iter().all(|family| family.get_metric().is_empty()));
    }
}
