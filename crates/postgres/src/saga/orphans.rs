//! Finds orphaned sagas, which cannot run because no replica has their definition.
//!
//! Replicas do not register their definitions, so this is a heuristic. A definition is considered
//! missing if this replica lacks it, one of its sagas is overdue, and none of them is leased.

use sqlx::Row as _;

use super::Context;
use super::submission::stored_hashes;
use crate::config::seconds;
use crate::link::Link;

/// Explains the problem in `last_error` of orphaned sagas, and returns the same text. The error is
/// cleared once a replica runs the saga.
pub(super) async fn mark(link: &mut Link, context: &Context) -> sqlx::Result<Option<String>> {
    let lease = seconds(context.database.config().lease);
    let mut tx = link.begin().await?;
    let find = tx.query(FIND).bind(stored_hashes(&context.rules)).bind(lease);

    let mut reasons = Vec::new();
    for row in find.fetch_all(tx.connection()).await? {
        let name: &str = row.try_get("name")?;
        // If this replica has another version of the definition, a deployment has almost certainly
        // removed the old one. Otherwise, give other replicas a whole lease to claim the saga.
        let grace_seconds = if context.rules.newest(name).is_some() { 1.0 } else { lease };
        if row.try_get::<f64, _>("delay")? < grace_seconds {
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

/// Returns each unknown definition without a leased saga, and the delay of its most overdue saga.
/// The recursion skips from one hash to the next in the index, so it does not scan all sagas.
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

/// Marks the 1,000 most overdue sagas of a definition.
const MARK: &str = "
    update {schema}.saga_queue set last_error = $2 where id = any(array(
        select id from {schema}.saga_queue
        where last_error is distinct from $2 and id = any(array(
            select id from {schema}.saga_queue
            where definition = decode($1, 'hex') and not is_suspect
                and run_at < statement_timestamp()
            order by run_at limit 1000))
        for no key update skip locked))";
