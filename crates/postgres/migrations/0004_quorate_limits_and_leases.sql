-- Addition 3 to version 1 of the schema of quorate-postgres. Apply this file in one transaction.
-- Replicas of 0.1.1 keep working. No older table is changed.

insert into "quorate".quorate_additions values (3) on conflict do nothing;

-- The token buckets of shared rate limits. A missing row is a full bucket.
create table if not exists "quorate".limits (
    -- The SHA-256 of the quota, the name of the limit, and the key.
    key bytea primary key,
    -- The time of the last request, since 1970.
    updated_at_micros bigint not null,
    -- The time from then until the bucket is full, in ticks of 5 ns.
    debt bigint not null,
    -- The cells of the last request. `returning` cannot compute them: it lacks the old row.
    granted bigint not null,
    -- A whole minute, so that most updates leave the indexes alone.
    expires_at timestamptz not null
) with (fillfactor = 70, vacuum_truncate = false);
create index if not exists limits_expiry on "quorate".limits (expires_at);

-- A row is never deleted: it has the last fencing token.
create table if not exists "quorate".leases (name bytea primary key, record bytea not null);
