-- Addition 4 to version 1 of the schema of quorate-postgres. Apply this file in one transaction.
-- No table is rewritten.

insert into "quorate".quorate_additions values (4) on conflict do nothing;

-- The debt of an empty bucket under the quota of the last request, or 0 if that is unknown.
alter table "quorate".limits add column if not exists tolerance bigint not null default 0;
