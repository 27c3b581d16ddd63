-- The file runs as one transaction. The lock makes replicas that start together take turns.
select pg_advisory_xact_lock(1);
set local client_min_messages = warning;

create table if not exists stock (item text primary key, price bigint not null, count bigint not null);
create table if not exists accounts (customer text primary key, balance bigint not null);
create table if not exists orders (
    id bigserial primary key,
    customer text not null references accounts,
    item text not null references stock,
    count bigint not null,
    state text not null default 'placed'
);
create table if not exists invoices (
    id bigint primary key references orders,
    payment text,
    is_void boolean not null default false,
    refund text
);
create table if not exists parcels (id bigint primary key references orders);
create table if not exists shipments (id bigint not null references orders);

insert into stock values ('tea', 5, 100) on conflict do nothing;
insert into accounts values ('cafe', 100) on conflict do nothing;
