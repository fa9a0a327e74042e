-- $1 are the ids of tasks that the cluster has deleted, and $2 the times of the deletions.
-- A task can be deleted before its row is written or completed. Its events then supply what they can.

INSERT INTO orc.tasks (id, name, action, status, priority, dependencies, created_at, seq)
SELECT subject, data ->> 'name', data ->> 'action', 'unknown', (data -> 'priority')::smallint,
       data -> 'dependencies', at, seq
FROM orc.events
WHERE subject = ANY (ARRAY(SELECT unnest($1) EXCEPT SELECT id FROM orc.tasks WHERE id = ANY ($1)))
  AND run_id IS NULL AND type = 'task.created';

UPDATE orc.tasks task
SET (status, output, error_code, error_message, ended_at) = (
    SELECT coalesce(replace(split_part(type, '.', 2), 'timedOut', 'timed_out'), 'unknown'), data -> 'output',
           data #>> '{error,code}', data #>> '{error,message}', at
    FROM (SELECT) always
    LEFT JOIN orc.events
        ON run_id IS NULL AND subject = task.id
        AND type IN ('task.completed', 'task.failed', 'task.cancelled', 'task.timedOut')
    LIMIT 1
)
WHERE id = ANY ($1) AND ended_at IS NULL;

UPDATE orc.tasks SET deleted_at = deleted.at FROM unnest($1, $2) deleted (id, at) WHERE tasks.id = deleted.id;
