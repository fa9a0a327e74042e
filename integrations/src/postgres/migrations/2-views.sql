CREATE VIEW orc.freshness AS
SELECT complete_until, now() - complete_until AS age, seq, reloading, (SELECT count(*) FROM orc.gaps) AS gaps
FROM orc.checkpoint;

-- Leaves out the child runs that execute an item, a block or a handler, because they have their parent's workflow.
CREATE VIEW orc.workflow_runs AS
SELECT * FROM orc.runs WHERE parent_index IS NULL AND handler IS NULL;

CREATE VIEW orc.workflow_stats AS
SELECT workflow,
       count(*) AS runs,
       count(*) FILTER (WHERE status IN ('failed', 'timed_out')) AS failed,
       round(avg((status IN ('failed', 'timed_out'))::integer), 4) AS failure_rate,
       percentile_disc(0.5) WITHIN GROUP (ORDER BY duration) AS duration_p50,
       percentile_disc(0.95) WITHIN GROUP (ORDER BY duration) AS duration_p95,
       max(ended_at) AS last_ended_at
FROM orc.workflow_runs
WHERE ended_at > now() - interval '7 days'
GROUP BY workflow
ORDER BY workflow;

CREATE VIEW orc.recent_failures AS
SELECT run.id, run.workflow, run.status, run.ended_at, step.id AS step_id, run.error_code, run.error_message
FROM orc.workflow_runs run
LEFT JOIN LATERAL (
    SELECT id FROM orc.steps
    WHERE run_id = run.id AND status IN ('failed', 'timed_out')
    ORDER BY error_code = run.error_code DESC, ended_at, position
    LIMIT 1
) step ON true
WHERE run.status IN ('failed', 'timed_out') AND run.ended_at > now() - interval '7 days'
ORDER BY run.ended_at DESC;

-- The steps that a worker executed. A retry of a run copies steps from the earlier run, and the copies are left out.
CREATE VIEW orc.executed_steps AS
SELECT step.*
FROM orc.steps step
JOIN orc.runs run ON run.id = step.run_id
WHERE step.action IS NOT NULL AND step.attempts > 0 AND step.ended_at >= run.created_at;

CREATE VIEW orc.slowest_steps AS
SELECT workflow,
       id AS step_id,
       count(*) AS executions,
       percentile_disc(0.5) WITHIN GROUP (ORDER BY duration) AS duration_p50,
       percentile_disc(0.95) WITHIN GROUP (ORDER BY duration) AS duration_p95,
       max(duration) AS duration_max
FROM orc.executed_steps
WHERE ended_at > now() - interval '7 days'
GROUP BY workflow, id
ORDER BY duration_p95 DESC;

CREATE VIEW orc.flaky_steps AS
SELECT workflow,
       id AS step_id,
       count(*) AS executions,
       count(*) FILTER (WHERE status = 'completed' AND attempts > 1) AS completed_after_retry,
       count(*) FILTER (WHERE status IN ('failed', 'timed_out')) AS failed
FROM orc.executed_steps
WHERE ended_at > now() - interval '7 days'
GROUP BY workflow, id
HAVING bool_or(status = 'completed' AND attempts > 1)
ORDER BY completed_after_retry DESC;

-- The wait of a task with dependencies is unknown, because the row does not say when they completed.
CREATE VIEW orc.queue_waits AS
SELECT action,
       count(*) AS tasks,
       percentile_disc(0.5) WITHIN GROUP (ORDER BY wait) AS wait_p50,
       percentile_disc(0.95) WITHIN GROUP (ORDER BY wait) AS wait_p95,
       max(wait) AS wait_max
FROM (
    SELECT action, ended_at, assigned_at - started_at AS wait FROM orc.executed_steps
    UNION ALL
    SELECT action, ended_at, started_at - greatest(created_at, run_at) FROM orc.tasks WHERE dependencies = '[]'
) waits
WHERE ended_at > now() - interval '7 days' AND wait >= interval '0'
GROUP BY action
ORDER BY wait_p95 DESC;
