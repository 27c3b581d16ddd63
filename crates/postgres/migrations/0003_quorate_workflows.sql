-- Addition 2 to version 1 of the schema of quorate-postgres. Apply this file in one transaction.
-- Replicas of 0.1.1 keep working, and claim no saga that is a function. No table is rewritten.

insert into "quorate".quorate_additions values (2) on conflict do nothing;

alter table "quorate".sagas
    -- The id of a saga that is a function. The column `id` is a hash of it and of the name.
    add column key text,
    -- The rows of `saga_changes` of a finished function, one after the other.
    add column history bytea;

-- A signal raises this count under the lock of the row, so no replica can miss it.
alter table "quorate".saga_queue add column signal_count bigint not null default 0;

-- The signals of the open sagas. A replica copies them into the history, by their numbers.
create table if not exists "quorate".saga_signals (
    saga numeric(39) not null,
    number bigint not null,
    name bytea not null,
    key bytea not null,
    value bytea not null,
    sent_at timestamptz not null default statement_timestamp(),
    primary key (saga, number),
    unique (saga, name, key)
) with (vacuum_truncate = false, autovacuum_vacuum_scale_factor = 0.02);

create or replace view "quorate".open_sagas as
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
    coalesce(command_error) as command_error,
    (select key from "quorate".sagas s where s.id = q.id) as key
from "quorate".saga_queue q;
