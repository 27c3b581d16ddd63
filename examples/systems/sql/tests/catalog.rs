//! The known queries of `pg_catalog` follow the stored definitions.
//!
//! These queries have only the outlines of the real ones. `cargo xtask clients sql` sends those.

use crate::kit::{TEXT, connect, start};

#[tokio::test]
async fn the_catalog_shows_the_definitions_of_its_snapshot() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    first
        .run("CREATE TABLE ta (id serial PRIMARY KEY, n numeric(4, 1) UNIQUE, s text DEFAULT 'x')")
        .await;
    first.run("BEGIN; CREATE TABLE tb (a int REFERENCES ta)").await;
    assert_eq!(second.rows(&list("'r'", "t.*")).await, "public|ta|table|postgres");
    first.run("COMMIT").await;
    assert_eq!(second.rows(&list("'r'", ".b")).await, "public|tb|table|postgres");
    let others = ["ta_id_seq|sequence", "ta_n_key|index", "ta_pkey|index"];
    let others = others.map(|relation| format!("public|{relation}|postgres"));
    assert_eq!(second.rows(&list("'S', 'i'", ".*e.")).await, others.join(" "));

    let id = second.0.query(&lookup("ta")).await.unwrap().value().unwrap().to_owned();
    let columns = format!(
        "SELECT a.attname, format_type(a.atttypid, a.atttypmod), 3, 4, 5, 6, a.attgenerated
        FROM pg_attribute a WHERE a.attrelid = '{id}' AND a.attnum > 0 AND NOT a.attisdropped
        ORDER BY a.attnum"
    );
    let expected = [
        "id|integer|nextval('ta_id_seq'::regclass)|t|null||",
        "n|numeric(4,1)|null|f|null||",
        "s|text|'x'::text|f|null||",
    ];
    assert_eq!(second.rows(&columns).await, expected.join(" "));

    // Another column, another condition, a regular expression, and an index.
    let others = [
        columns.replace("3,", "3, 3,"),
        columns.replace("> 0", "> 1"),
        lookup("ta|tb"),
        lookup("ta_pkey"),
    ];
    for query in others {
        assert_eq!(second.error(&query).await, "0A000", "{query}");
    }
}

#[tokio::test]
async fn a_query_of_the_catalog_takes_parameters() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    session.run("CREATE TABLE a (); CREATE TABLE b ()").await;
    let query = "SELECT pg_class.relname FROM pg_catalog.pg_class
        JOIN pg_namespace ON pg_namespace.oid = pg_class.relnamespace
        WHERE pg_class.relname IN ($1::varchar, $2) AND pg_class.relkind = ANY (ARRAY['r'])
        AND pg_table_is_visible(pg_class.oid) AND pg_namespace.nspname != 'other'";
    session.parse("", query, &[]).await;
    session.bind("", "", TEXT, &[b"b", b"c"]).await;
    session.execute("", 0).await;
    assert_eq!(session.sync().await, "1 2 D(b) C(SELECT 1) Z(I)");
    assert_eq!(session.error(query).await, "42P02");
}

#[tokio::test]
async fn a_block_that_returns_to_a_savepoint_commits_nothing() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    session.run("CREATE TABLE t (a int)").await;
    session.run("BEGIN; SAVEPOINT s; INSERT INTO t VALUES (1)").await;
    assert_eq!(session.error("ROLLBACK TO s").await, "0A000");
    assert_eq!(session.run("COMMIT").await, "ROLLBACK");
    assert_eq!(session.rows("SELECT * FROM t").await, "");
    assert_eq!(session.error(&format!("BEGIN; {}", "SAVEPOINT s;".repeat(101))).await, "54000");
}

fn list(kinds: &str, pattern: &str) -> String {
    format!(
        r#"SELECT n.nspname AS "Schema", c.relname AS "Name", CASE c.relkind END, 4 FROM pg_class c
        WHERE c.relkind IN ({kinds}) AND c.relname OPERATOR(~) '^({pattern})$' COLLATE default
        ORDER BY 1, 2"#
    )
}

fn lookup(pattern: &str) -> String {
    format!(
        "SELECT c.oid, n.nspname, c.relname FROM pg_catalog.pg_class c
        WHERE c.relname OPERATOR(~) '^({pattern})$' COLLATE default ORDER BY 2, 3"
    )
}
