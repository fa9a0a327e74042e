-- The reload has written every row that the cluster still has. So the cluster has deleted the rows that were last
-- written before the gap.
-- Each statement is repeated until it finds no row. Without `LIMIT`, it could time out at every attempt.

WITH deleted AS (
    UPDATE orc.runs
    SET deleted_at = now(), status = CASE WHEN ended_at IS NULL THEN 'unknown' ELSE status END
    WHERE id = ANY (ARRAY(
        SELECT id FROM orc.runs WHERE deleted_at IS NULL AND seq < (SELECT max(first_seq) FROM orc.gaps) LIMIT 10000
    ))
    RETURNING id, ended_at
), unfinished AS (
    UPDATE orc.steps SET status = 'unknown'
    WHERE run_id IN (SELECT id FROM deleted WHERE ended_at IS NULL) AND ended_at IS NULL
)
SELECT FROM deleted;

UPDATE orc.tasks
SET deleted_at = now(), status = CASE WHEN ended_at IS NULL THEN 'unknown' ELSE status END
WHERE id = ANY (ARRAY(
    SELECT id FROM orc.tasks WHERE deleted_at IS NULL AND seq < (SELECT max(first_seq) FROM orc.gaps) LIMIT 10000
));

DELETE FROM orc.state_keys
WHERE key = ANY (ARRAY(SELECT key FROM orc.state_keys WHERE seq < (SELECT max(first_seq) FROM orc.gaps) LIMIT 10000));
