-- The reload has written every row that the cluster still has. So the cluster has deleted the rows that were last
-- written before the gap.

WITH deleted AS (
    UPDATE orc.runs
    SET deleted_at = now(), status = CASE WHEN ended_at IS NULL THEN 'unknown' ELSE status END
    WHERE deleted_at IS NULL AND seq < (SELECT max(first_seq) FROM orc.gaps)
    RETURNING id, ended_at
)
UPDATE orc.steps SET status = 'unknown'
WHERE run_id IN (SELECT id FROM deleted WHERE ended_at IS NULL) AND ended_at IS NULL;

UPDATE orc.tasks
SET deleted_at = now(), status = CASE WHEN ended_at IS NULL THEN 'unknown' ELSE status END
WHERE deleted_at IS NULL AND seq < (SELECT max(first_seq) FROM orc.gaps);

DELETE FROM orc.state_keys WHERE seq < (SELECT max(first_seq) FROM orc.gaps);
