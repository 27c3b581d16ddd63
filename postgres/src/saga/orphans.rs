//! Finds the sagas that wait because no replica has their definition.
//!
//! Replicas do not register their definitions. So a definition counts as missing if this replica
//! lacks it, one of its sagas is overdue, and none of them has a lease.

use sqlx::Row as _;

use super::Context;
use super::submission::stored_hashes;
use crate::config::seconds;
use crate::link::Link;

/// Writes the reason into `last_error` of such sagas, and returns it. The next claim clears it.
pub(super) async fn mark(link: &mut Link, context: &Context) -> sqlx::Result<Option<String>> {
    let lease = seconds(context.database.config().lease);
    let mut tx = link.begin().await?;
    let find = tx.query(FIND).bind(stored_hashes(&context.rules)).bind(lease);

    let mut reasons = Vec::new();
    for row in find.fetch_all(tx.connection()).await? {
        let name: &str = row.try_get("name")?;
        // With another version of the definition in this replica, the cause is almost certain.
        let patience = if context.rules.newest(name).is_some() { 1.0 } else { lease };
        if row.try_get::<f64, _>("delay")? < patience {
            continue;
        }

        let hash: &str = row.try_get("hash")?;
        let reason = format!(
            "no replica runs the definition `{name}` with the hash {hash}: deploy it again, or \
             abandon its sagas"
        );
        tx.query(MARK).bind(hash).bind(&reason).execute(tx.connection()).await?;
        reasons.push(reason);
    }
    tx.commit().await?;
    Ok((!reasons.is_empty()).then(|| reasons.join("; ")))
}

/// The recursion jumps from hash to hash in the index, so sleeping sagas cost nothing.
const FIND: &str = "
    with recursive hashes as (
        (select definition from {schema}.saga_queue order by definition limit 1)
        union all
        select (select definition from {schema}.saga_queue
            where definition > h.definition order by definition limit 1)
        from hashes h where h.definition is not null
    )
    select encode(h.definition, 'hex') as hash,
        coalesce((select name from {schema}.sagas where id = oldest.id), '') as name,
        date_part('epoch', statement_timestamp() - oldest.run_at) as delay
    from hashes h, lateral (
        select id, run_at from {schema}.saga_queue
        where definition = h.definition and not is_suspect and run_at < statement_timestamp()
        order by run_at limit 1
    ) oldest
    where h.definition <> all($1) and (
        select true from {schema}.saga_queue
        where definition = h.definition and not is_suspect and owner is not null and run_at
            between statement_timestamp() and statement_timestamp() + make_interval(secs => $2)
        limit 1
    ) is null";

const MARK: &str = "
    update {schema}.saga_queue set last_error = $2 where id = any(array(
        select id from {schema}.saga_queue
        where last_error is distinct from $2 and id = any(array(
            select id from {schema}.saga_queue
            where definition = decode($1, 'hex') and not is_suspect
                and run_at < statement_timestamp()
            order by run_at limit 1000))
        for no key update skip locked))";
