//! Ties a schema to its service, so that services in one database do not share their rows.
//!
//! The table `services` lists the owners. A schema of release 0.1 has none, and only its user knows
//! whose rows it has. The start therefore fails until the service adopts that schema, or states
//! that it starts empty.

use sqlx::{AssertSqlSafe, PgConnection};

use super::{Catalog, quote};
use crate::{Config, Error};

/// A schema of this crate.
struct Schema {
    name: String,
    /// The tables that the role may read.
    tables: Vec<String>,
    /// Whether the schema has its second version, which lists the owners.
    lists_owners: bool,
}

impl Catalog {
    /// Registers the service as an owner of the schema, or fails if it is unclear whose rows exist.
    pub(super) async fn claim(
        &self,
        tx: &mut PgConnection,
        config: &Config,
        is_read_only: bool,
    ) -> Result<(), Error> {
        let owners: Vec<String> = sqlx::query_scalar(self.sql(OWNERS)).fetch_all(&mut *tx).await?;
        if owners.contains(&config.service) {
            return Ok(());
        }

        let mut needs_adoption = !owners.is_empty();
        let mut others = Schema::list(tx).await?;
        if let Some(own) = others.extract_if(.., |schema| schema.name == config.schema).next() {
            needs_adoption = needs_adoption || own.has_data(tx).await?;
        }

        if needs_adoption && !config.adopts {
            return Err(Error::NotAdopted { schema: config.schema.clone() });
        }
        if !needs_adoption && !config.starts_empty {
            for other in others {
                if other.may_hold_our_rows(tx, config).await? {
                    return Err(Error::OtherSchema { schema: other.name });
                }
            }
        }

        if !is_read_only {
            let insert =
                sqlx::query(self.sql(ADD_OWNER)).bind(&config.service).bind(needs_adoption);
            insert.execute(tx).await?;
        }
        Ok(())
    }
}

impl Schema {
    async fn list(tx: &mut PgConnection) -> sqlx::Result<Vec<Self>> {
        let rows = sqlx::query_as(SCHEMAS).fetch_all(tx).await?;
        let schema_of = |(name, tables, lists_owners)| Self { name, tables, lists_owners };
        Ok(rows.into_iter().map(schema_of).collect())
    }

    /// Returns whether a service that has no rows in its own schema should have used this one.
    async fn may_hold_our_rows(
        &self,
        tx: &mut PgConnection,
        config: &Config,
    ) -> Result<bool, Error> {
        if self.tables.is_empty() {
            // The role may be new, so only the catalog can show a schema of release 0.1.
            return Ok(!self.lists_owners || self.name == FORMER_DEFAULT_SCHEMA);
        }

        let owners = self.owners(tx).await?;
        // In release 0.1, further services may have shared an adopted schema.
        let is_shared = self.has_row(tx, "services", "former_keys_until is not null").await?;
        if is_shared || owners.contains(&config.service) {
            return Ok(true);
        }
        // An adoption that finds no rows may have a mistyped name.
        Ok((owners.is_empty() || config.adopts) && self.has_data(tx).await?)
    }

    async fn owners(&self, tx: &mut PgConnection) -> Result<Vec<String>, Error> {
        if !self.may_read("services") {
            return Ok(Vec::new());
        }
        let query = OWNERS.replace("{schema}", &quote(&self.name)?);
        Ok(sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(tx).await?)
    }

    fn may_read(&self, table: &str) -> bool {
        self.tables.iter().any(|readable| readable == table)
    }

    async fn has_data(&self, tx: &mut PgConnection) -> Result<bool, Error> {
        for table in DATA_TABLES {
            if self.has_row(tx, table, "true").await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn has_row(
        &self,
        tx: &mut PgConnection,
        table: &'static str,
        condition: &'static str,
    ) -> Result<bool, Error> {
        if !self.may_read(table) {
            return Ok(false);
        }
        let schema = quote(&self.name)?;
        let query = format!("select exists (select from {schema}.{table} where {condition})");
        Ok(sqlx::query_scalar(AssertSqlSafe(query)).fetch_one(tx).await?)
    }
}

/// The tables whose rows a service would miss in a new schema.
const DATA_TABLES: [&str; 9] = [
    "sagas",
    "outbox",
    "keys",
    "responses",
    "events",
    "set_aside_events",
    "relays",
    "leases",
    "limits",
];

const OWNERS: &str = "select name from {schema}.services";

const FORMER_DEFAULT_SCHEMA: &str = "quorate";

const SCHEMAS: &str = "
    select nspname::text,
        coalesce(array_agg(relname::text) filter (
            where has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select')
        ), '{}'),
        bool_or(relname = 'services')
    from pg_class c join pg_namespace n on n.oid = relnamespace
    where n.oid in (select relnamespace from pg_class where relname = 'quorate_version')
        and relkind = 'r'
    group by nspname order by nspname";

/// `$2` says whether this is an adoption. If the first owner has created the schema, it has no keys
/// of release 0.1.
const ADD_OWNER: &str = "
    with owners as (
        select coalesce(bool_or(former_keys_until is not null), true) as is_from_0_1
        from {schema}.services
    )
    insert into {schema}.services (name, former_keys_until)
    values ($1, case when $2 and (select is_from_0_1 from owners) then greatest(
        (select max(expires_at) from {schema}.keys),
        (select max(expires_at) from {schema}.responses),
        statement_timestamp()
    ) end)
    on conflict (name) do nothing";

pub(super) const HAS_FORMER_KEYS: &str = "
    select exists (select from {schema}.services where former_keys_until > statement_timestamp())";
