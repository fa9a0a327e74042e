-- Ids have the collation "C", which makes their indexes cheaper to write.
-- `seq` in a table of current rows is the checkpoint at which the row was last written.

CREATE TABLE orc.checkpoint (
    cluster_id text NOT NULL,
    term bigint NOT NULL DEFAULT 0,
    seq bigint NOT NULL DEFAULT 0,
    complete_until timestamptz,
    reloading text,
    reload_cursor text,
    is_only_row boolean PRIMARY KEY DEFAULT true CHECK (is_only_row)
);

CREATE TABLE orc.gaps (
    first_seq bigint PRIMARY KEY,
    last_seq bigint NOT NULL,
    found_at timestamptz NOT NULL DEFAULT now()
);

CREATE TABLE orc.events (
    seq bigint PRIMARY KEY,
    rev bigint NOT NULL,
    at timestamptz NOT NULL,
    type text NOT NULL,
    subject text COLLATE "C" NOT NULL,
    run_id text COLLATE "C",
    data jsonb NOT NULL
);
-- Each event is in only one of these two indexes.
CREATE INDEX ON orc.events (run_id) WHERE run_id IS NOT NULL;
CREATE INDEX ON orc.events (subject) WHERE run_id IS NULL;
CREATE INDEX ON orc.events USING brin (at) WITH (autosummarize = on);

CREATE TABLE orc.runs (
    id text COLLATE "C" PRIMARY KEY,
    workflow text,
    workflow_version bigint,
    title text,
    status text NOT NULL,
    conclusion text,
    priority smallint,
    labels jsonb,
    started_by text,
    trigger jsonb,
    inputs jsonb,
    outputs jsonb,
    error_code text,
    error_message text,
    concurrency_group text,
    parent_run_id text COLLATE "C",
    parent_step_id text,
    parent_index integer,
    handler text,
    origin_run_id text COLLATE "C",
    origin text,
    created_at timestamptz NOT NULL,
    started_at timestamptz,
    ended_at timestamptz,
    duration interval GENERATED ALWAYS AS (ended_at - started_at) STORED,
    deleted_at timestamptz,
    seq bigint NOT NULL
);
CREATE INDEX ON orc.runs (workflow, created_at);
CREATE INDEX ON orc.runs (ended_at);
CREATE INDEX ON orc.runs (parent_run_id) WHERE parent_run_id IS NOT NULL;
CREATE INDEX ON orc.runs (seq) WHERE deleted_at IS NULL;

CREATE TABLE orc.steps (
    run_id text COLLATE "C",
    position integer,
    workflow text NOT NULL,
    id text NOT NULL,
    name text NOT NULL,
    type text NOT NULL,
    action text,
    status text NOT NULL,
    output jsonb,
    error_code text,
    error_message text,
    attempts integer NOT NULL,
    history jsonb NOT NULL,
    component text,
    items jsonb,
    child_run_id text COLLATE "C",
    cached_from text COLLATE "C",
    started_at timestamptz,
    assigned_at timestamptz,
    ended_at timestamptz,
    duration interval GENERATED ALWAYS AS (ended_at - started_at) STORED,
    PRIMARY KEY (run_id, position)
);
CREATE INDEX ON orc.steps (ended_at);

CREATE TABLE orc.tasks (
    id text COLLATE "C" PRIMARY KEY,
    name text NOT NULL,
    action text NOT NULL,
    status text NOT NULL,
    priority smallint,
    labels jsonb,
    dependencies jsonb,
    payload jsonb,
    output jsonb,
    error_code text,
    error_message text,
    attempts integer,
    history jsonb,
    component text,
    requeued_from text COLLATE "C",
    created_at timestamptz NOT NULL,
    run_at timestamptz,
    started_at timestamptz,
    ended_at timestamptz,
    duration interval GENERATED ALWAYS AS (ended_at - started_at) STORED,
    dead_at timestamptz,
    deleted_at timestamptz,
    seq bigint NOT NULL
);
CREATE INDEX ON orc.tasks (action, created_at);
CREATE INDEX ON orc.tasks (ended_at);
CREATE INDEX ON orc.tasks (seq) WHERE deleted_at IS NULL;

CREATE TABLE orc.state_keys (
    key text COLLATE "C" PRIMARY KEY,
    value jsonb,
    version bigint NOT NULL,
    expires_at timestamptz,
    seq bigint NOT NULL
);
