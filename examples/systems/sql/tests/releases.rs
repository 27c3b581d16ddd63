//! The directories of the releases.

use mini_sql::client::{Answer, Connection};
use quorate_systems::Failure;
use quorate_systems::releases::{self, Release, Subject, Target};

use crate::kit::lines;

#[test]
fn sql_opens_stored_directories() {
    releases::open_stored::<Sql>().unwrap();
}

#[test]
#[ignore = "`cargo xtask compat record` builds the release"]
fn sql_records_missing_directories() {
    releases::record::<Sql>(&Release::from_environment().unwrap()).unwrap();
}

struct Sql;

impl Subject for Sql {
    const PROGRAM: &str = crate::kit::PROGRAM;
    const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");
    const FIRST_PORT: u16 = 32_030;
    /// Ranges are so small that the items split them.
    const ARGUMENTS: &[&str] = &["--max-range-bytes", "4000"];

    async fn create(target: Target<'_>) -> Result<(), Failure> {
        query(target, "CREATE TABLE IF NOT EXISTS items (id int PRIMARY KEY, v text)").await?;
        query(target, &format!("CREATE TABLE IF NOT EXISTS others {OTHERS}")).await?;
        Ok(())
    }

    async fn write(target: Target<'_>, item: u32) -> Result<(), Failure> {
        let value = Self::value(item);
        query(
            target,
            &format!("INSERT INTO items VALUES ({item}, '{value}') ON CONFLICT DO NOTHING"),
        )
        .await?;
        Ok(())
    }

    async fn vary(target: Target<'_>) -> Result<(), Failure> {
        for statement in [
            "INSERT INTO others (a, b) VALUES ('x', -1), ('x', 2), ('y', 3) ON CONFLICT DO NOTHING",
            "UPDATE others SET c = true, d = 0 WHERE b = 2",
            "DELETE FROM others WHERE b = 3",
            "BEGIN; INSERT INTO others (a, b) VALUES ('rolled back', 4); ROLLBACK",
            "CREATE TABLE IF NOT EXISTS dropped (id int PRIMARY KEY)",
            "DROP TABLE dropped",
            &format!("CREATE TABLE newer {NEWER}"),
            "CREATE UNIQUE INDEX ON newer (name)",
            "INSERT INTO newer (item, name, price, ratio, at) VALUES \
             (1, 'tea', 2.50, 0.25, '2020-01-02 03:04:05'), (2, 'rice', -10.01, null, null)",
            "CREATE DATABASE created",
        ] {
            query(target, statement).await?;
        }
        let mut created = Connection::open_database(target.address, "created").await?;
        created.query("CREATE TABLE elsewhere (id int PRIMARY KEY)").await?;
        Ok(())
    }

    async fn contents(target: Target<'_>) -> Result<Vec<String>, Failure> {
        let mut contents = Vec::new();
        for statement in ["SHOW TABLES", "SELECT * FROM items ORDER BY id"] {
            contents.extend(lines(&query(target, statement).await?));
        }

        let others = "SELECT * FROM others ORDER BY a, b";
        if contents.iter().any(|line| line.starts_with("newer|")) {
            for statement in [
                others,
                "SELECT * FROM newer ORDER BY id",
                "SELECT id, price FROM newer WHERE name = 'rice'",
            ] {
                contents.extend(lines(&query(target, statement).await?));
            }
            let mut created = Connection::open_database(target.address, "created").await?;
            contents.extend(lines(&created.query("SHOW TABLES").await?));
        } else {
            // Release 0.1.1 ignored the name of the database. Only `postgres` has its tables.
            contents.extend(lines(&query(target, others).await?));
            let unknown = async {
                Connection::open_database(target.address, "unknown").await?.query(others).await
            };
            if !unknown.await.is_err_and(|error| error.code() == "3D000") {
                return Err("an unknown database is not refused".into());
            }
        }
        Ok(contents)
    }
}

pub(crate) async fn query(target: Target<'_>, text: &str) -> Result<Answer, Failure> {
    Ok(Connection::open(target.address).await?.query(text).await?)
}

const OTHERS: &str = "(a text, b bigint, c boolean, d int NOT NULL DEFAULT 7, PRIMARY KEY (a, b))";

/// A table with the kinds of columns that 0.1.1 lacks.
const NEWER: &str = "(id serial PRIMARY KEY, item int REFERENCES items, name text, \
                     price numeric(6, 2), ratio real, at timestamp)";
