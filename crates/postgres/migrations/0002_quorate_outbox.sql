-- Addition 1 to version 1 of the schema of quorate-postgres. Apply this file in one transaction.
-- Replicas of 0.1.1 keep working. They refuse a higher version, so additions are counted apart.
-- The new tables exist already if an older dump was restored with `--clean`.

create table if not exists "quorate".quorate_additions (number integer primary key);
insert into "quorate".quorate_additions values (1) on conflict do nothing;

alter table "quorate".relays
    -- The event that has last failed in a batch of its own, and how often it has done so.
    add column failed_position bigint,
    add column failures bigint not null default 0,
    -- The position of an event that an operator wants set aside.
    add column set_aside bigint;

alter table "quorate".events
    -- The id that the event had in the outbox. If that is unknown: minus its first position.
    add column origin bigint,
    -- The only relay that sends the event, because the others have done so before.
    add column relay text;

-- One row, by which a relay notices a failover or a restore.
create table if not exists "quorate".lineage (
    is_only boolean primary key default true check (is_only),
    -- The transaction that has written this row. A restore from a dump writes it in another one.
    written_by bigint not null default txid_current(),
    -- The system identifier, the timeline and the database.
    server text,
    -- When a restore was noticed, or the schema was created. Older open sagas get parked.
    began_at timestamptz
);
-- A row from before this migration shows such a restore.
update "quorate".lineage set written_by = 0;

-- Events that a relay has passed over. They never expire. Operators set `command`, or delete rows.
create table if not exists "quorate".set_aside_events (
    relay text not null,
    position bigint not null,
    reason text not null,
    set_aside_at timestamptz not null default statement_timestamp(),
    command text constraint only_send check (command = 'send'),
    published_at timestamptz not null,
    origin bigint not null,
    topic text not null,
    key bytea not null,
    payload bytea not null,
    primary key (relay, position)
);
create index if not exists set_aside_commands
    on "quorate".set_aside_events (position) where command is not null;

create or replace view "quorate".relay_status as
select
    name,
    sent,
    (select count(*) from "quorate".events where position > sent and coalesce(relay = name, true))
        + (select count(*) from "quorate".outbox) as unsent,
    owner is not null and lease_until > statement_timestamp() as is_running,
    last_error,
    case when failed_position > sent then failed_position end as failed_position,
    case when failed_position > sent then failures else 0 end as failures,
    set_aside
from "quorate".relays;
