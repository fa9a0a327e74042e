-- $1 are the ids of runs that the cluster has deleted, and $2 the times of the deletions.
-- A run can be deleted before its row is written or completed. Its events then supply what they can.

INSERT INTO orc.runs (id, workflow, status, priority, labels, started_by, inputs,
                      parent_run_id, parent_index, handler, created_at, seq)
SELECT run_id,
       coalesce(data ->> 'workflow', (
           SELECT defined.data ->> 'workflow' FROM orc.events defined
           WHERE defined.run_id IS NULL AND defined.subject = created.data ->> 'definition'
             AND defined.type = 'workflow.defined'
           LIMIT 1
       )),
       'unknown', (data -> 'priority')::smallint, data -> 'labels', data ->> 'startedBy', data -> 'inputs',
       data ->> 'parentRunId', (data -> 'index')::integer, data ->> 'handler', at, seq
FROM orc.events created
WHERE run_id = ANY (ARRAY(SELECT unnest($1) EXCEPT SELECT id FROM orc.runs WHERE id = ANY ($1)))
  AND type IN ('workflow.created', 'workflow.childCreated');

WITH unfinished AS (
    UPDATE orc.runs run
    SET (status, conclusion, outputs, error_code, error_message, ended_at) = (
            SELECT coalesce(data ->> 'status', 'unknown'), data ->> 'conclusion', data -> 'outputs',
                   data #>> '{error,code}', data #>> '{error,message}', at
            FROM (SELECT) always
            LEFT JOIN orc.events
                ON run_id = run.id AND type LIKE 'workflow.%' AND data ?& '{status,conclusion}'
            LIMIT 1
        ),
        started_at = coalesce(
            started_at, (SELECT min(at) FROM orc.events WHERE run_id = run.id AND type = 'workflow.started')
        )
    WHERE id = ANY ($1) AND ended_at IS NULL
    RETURNING id
)
UPDATE orc.steps SET status = 'unknown' WHERE run_id IN (SELECT id FROM unfinished) AND ended_at IS NULL;

UPDATE orc.runs SET deleted_at = deleted.at FROM unnest($1, $2) deleted (id, at) WHERE runs.id = deleted.id;
