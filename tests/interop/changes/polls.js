// Follows how often the landing in the loop `work` of a run has read its host.

/** The rounds that a call has seen, by their run. */
const rounds = new Map();

/** Returns the events with which the polls have ended, oldest first. Polls of a round that no call has seen are missing. */
export async function pollsOf(cluster, runId) {
  const { childRunId } = await cluster.call("GET", `/runs/${runId}/steps/work`);
  const known = rounds.getOrInsert(runId, new Set());
  if (childRunId) known.add(childRunId);
  const read = async (id) => (await cluster.call("GET", `/runs/${id}/events?types=task.attemptWithdrawn&limit=500`)).items;
  return (await Promise.all([...known].map(read))).flat();
}
