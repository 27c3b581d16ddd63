-- Version 1 of the schema of quorate-postgres. Apply this file in one transaction.
-- The two views at the end are the interface for operators.

create schema if not exists "quorate";

create table "quorate".quorate_version (version integer primary key);
insert into "quorate".quorate_version values (1);

-- Idempotency keys and barriers.
create table "quorate".keys (
    key bytea not null,
    is_barrier boolean not null,
    -- The byte of a `Barrier`.
    state smallint not null default 0,
    -- The SHA-256 of the request or the try, and its answer.
    fingerprint bytea,
    answer bytea,
    -- The same for the confirm or the cancel.
    end_fingerprint bytea,
    end_answer bytea,
    -- The row does not expire while this saga is open.
    saga numeric(39),
    expires_at timestamptz not null,
    primary key (key, is_barrier)
) with (fillfactor = 90);
create index keys_expiry on "quorate".keys (expires_at);

-- Responses to requests with the header Idempotency-Key.
create table "quorate".responses (
    key bytea not null,
    -- A SHA-256, because a program may identify its callers by a secret.
    caller bytea not null,
    fingerprint bytea not null,
    -- The defaults are replaced before the commit.
    status integer not null default 500,
    header_names text[] not null default '{}',
    header_values bytea[] not null default '{}',
    body bytea not null default '',
    expires_at timestamptz not null,
    primary key (key, caller)
) with (fillfactor = 90);
create index responses_expiry on "quorate".responses (expires_at);

-- Events without a position. The ids must rise across sessions, so their cache must stay at 1.
-- The busy tables are never truncated by a vacuum, which would lock them.
create table "quorate".outbox (
    id bigint generated always as identity (cache 1) primary key,
    published_at timestamptz not null default statement_timestamp(),
    topic text not null,
    key bytea not null,
    payload bytea not null
) with (vacuum_truncate = false, autovacuum_vacuum_scale_factor = 0.02);

-- Events with a position. A relay moves them here, and they never change.
create table "quorate".events (
    position bigint primary key,
    published_at timestamptz not null,
    expires_at timestamptz not null,
    topic text not null,
    key bytea not null,
    payload bytea not null
);

-- One row, whose lock is the right to number events.
create table "quorate".numbering (
    is_only boolean primary key default true check (is_only),
    last_position bigint not null
);
insert into "quorate".numbering values (true, 0);

create table "quorate".relays (
    name text primary key,
    -- The position of the last event whose delivery is confirmed.
    sent bigint not null,
    -- The random number of the process that has the lease.
    owner bigint,
    lease_until timestamptz not null default statement_timestamp(),
    last_error text
);

-- All sagas within their retention.
create table "quorate".sagas (
    id numeric(39) primary key,
    name text not null,
    input bytea not null,
    submitted_at timestamptz not null default statement_timestamp(),
    -- done, undone or abandoned. This column and the next two are null while the saga is open.
    outcome text,
    output bytea,
    expires_at timestamptz
);
create index sagas_expiry on "quorate".sagas (expires_at) where expires_at is not null;

-- The open sagas. The table has no payloads, because each step rewrites its row.
create table "quorate".saga_queue (
    id numeric(39) primary key,
    -- The hash of the definition.
    definition bytea not null,
    -- The next attempt, or the end of the lease. Null if only an operator can continue the saga.
    run_at timestamptz default statement_timestamp(),
    -- The random number of the process that has the lease.
    owner bigint,
    -- The fencing token. Each claim and each command raises it.
    token bigint not null default 0,
    change_count bigint not null default 0,
    -- The length of the input and the changes.
    bytes bigint not null,
    encoded_attempts bytea not null default '',
    is_suspect boolean not null default false,
    is_parked boolean not null default false,
    is_undoing boolean not null default false,
    step text,
    attempts bigint not null default 0,
    last_error text,
    command text constraint one_of_cancel_park_retry_skip_forward_undo_abandon
        check (command in ('cancel', 'park', 'retry', 'skip', 'forward', 'undo', 'abandon')),
    command_error text
) with (fillfactor = 50, vacuum_truncate = false, autovacuum_vacuum_scale_factor = 0.02);
create index saga_queue_due on "quorate".saga_queue (definition, is_suspect, run_at);
create index saga_queue_commands on "quorate".saga_queue (command) where command is not null;

-- The history of the open sagas.
create table "quorate".saga_changes (
    saga numeric(39) not null,
    position bigint not null,
    change bytea not null,
    primary key (saga, position)
) with (vacuum_truncate = false, autovacuum_vacuum_scale_factor = 0.02);

-- Only `command` can be updated, because the other columns are expressions or have a trigger.
create view "quorate".open_sagas as
select
    id,
    (
        select string_agg(
            lpad(to_hex(mod(div(id, 4294967296::numeric ^ word), 4294967296)::bigint), 8, '0'),
            '' order by word desc
        )
        from generate_series(0, 3) word
    )::uuid as uuid,
    (select name from "quorate".sagas s where s.id = q.id) as name,
    encode(definition, 'hex') as definition,
    case
        when is_parked then 'parked'
        when last_error is not null then 'retrying'
        when owner is not null and run_at > statement_timestamp() then 'running'
        else 'waiting'
    end as state,
    coalesce(step) as step,
    coalesce(is_undoing) as is_undoing,
    coalesce(attempts) as attempts,
    coalesce(last_error) as last_error,
    (select submitted_at from "quorate".sagas s where s.id = q.id) as submitted_at,
    coalesce(run_at) as run_at,
    command,
    coalesce(command_error) as command_error
from "quorate".saga_queue q;

create function "quorate".refuse_change() returns trigger language plpgsql as $$
begin
    raise 'only the column command of open_sagas can be changed'
        using hint = 'To end a saga as it is, set its command to ''abandon''.';
end
$$;
create trigger keep_rows instead of insert or delete on "quorate".open_sagas
    for each row execute function "quorate".refuse_change();
create trigger keep_ids before update of id on "quorate".saga_queue
    for each statement execute function "quorate".refuse_change();

create view "quorate".relay_status as
select
    name,
    sent,
    (select last_position from "quorate".numbering) - sent
        + (select count(*) from "quorate".outbox) as unsent,
    owner is not null and lease_until > statement_timestamp() as is_running,
    last_error
from "quorate".relays;
