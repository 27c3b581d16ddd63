-- Version 2 of the schema of quorate-postgres. Apply this file in one transaction.
-- Replicas of 0.1 no longer start, because they would not find hashed idempotency keys.
-- No table is rewritten. The file runs again after an older dump is restored, or after a rename.

insert into "quorate".quorate_version values (2) on conflict do nothing;

-- The services that use this schema. There are several only if they have adopted it.
create table if not exists "quorate".services (
    name text primary key,
    -- Set by an adoption. Unhashed idempotency keys of 0.1 may exist until this time.
    former_keys_until timestamptz
);

-- The debt of an empty bucket under the quota of the last request, or 0 if that is unknown.
alter table "quorate".limits add column if not exists tolerance bigint not null default 0;

alter table "quorate".lineage
    drop column if exists server,
    -- The identity of this table in the catalog, when a replica last wrote the row.
    add column if not exists table_identity text,
    -- The start and the WAL timeline of the server at that time.
    add column if not exists server_started_at timestamptz,
    add column if not exists timeline bigint,
    -- An operator sets this before the replicas start on a copy of the database.
    add column if not exists announced text check (announced in ('move', 'restore'));

-- A restore of only the data keeps the table. Unlike pg_repack, it fires this trigger.
create or replace function "quorate".clear_table_identity() returns trigger language plpgsql as $$
begin
    new.table_identity := null;
    return new;
end
$$;
drop trigger if exists clear_table_identity on "quorate".lineage;
create trigger clear_table_identity before insert on "quorate".lineage
    for each row execute function "quorate".clear_table_identity();
alter table "quorate".lineage enable always trigger clear_table_identity;

-- Gives an event its final id during the commit, while its transaction still holds its row locks.
-- Events therefore have the order of the changes, whether they were published before or after them.
-- The function has the rights of its owner, because the transaction may have switched its role.
create or replace function "quorate".order_by_commit() returns trigger language plpgsql
security definer set search_path = "quorate", pg_temp set enable_seqscan = off as $$
begin
    if tg_relid <> 'outbox'::regclass then
        raise 'this function belongs to another outbox: restart the replica';
    end if;
    update outbox set id = default where ctid = new.ctid;
    return null;
end
$$;
drop trigger if exists order_by_commit on "quorate".outbox;
-- The condition skips restored events, whose `published_at` is in the past.
create constraint trigger order_by_commit after insert on "quorate".outbox initially deferred
    for each row when (new.published_at = statement_timestamp())
    execute function "quorate".order_by_commit();
