//! Pages and scans.

use mini_cassandra::client::Query;

use crate::kit::{ALL, COUNT, Cassandra, ONE, assert_like, insert};

#[tokio::test]
async fn each_page_may_come_from_another_node() {
    let cassandra = Cassandra::start(3, &[]).await;
    cassandra.create("two", 2).await;
    let keys = "k IN (1, 2, 3, 4, 5, 6, 7, 8, 9, 10)";
    cassandra.rows(1, ALL, &format!("UPDATE two.t SET v = '' WHERE {keys} AND c IN (1,2,3)")).await;
    for (clause, count) in [("", 30), ("LIMIT 13", 13), (&format!("WHERE {keys} AND c > 1"), 20)] {
        let text = format!("SELECT k, c FROM two.t {clause}");
        let whole = cassandra.rows(1, ONE, &text).await;
        assert_eq!(whole.len(), count);
        let mut query = Query { page_size: 4, ..Query::new(ONE, text) };
        for (expected, id) in whole.chunks(4).zip([1, 2, 3].into_iter().cycle()) {
            let page = cassandra.run(id, &query).await.unwrap();
            assert_eq!(page.rows, expected);
            query.paging_state = page.paging_state;
        }
        assert_eq!(query.paging_state, None);
    }
}

#[tokio::test]
async fn the_paging_state_of_another_query_is_refused() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.fill(1, ONE, "ks.t", vec![1, 2]).await;
    let first = Query { page_size: 1, ..Query::new(ONE, "SELECT * FROM ks.t") };
    let state = cassandra.run(1, &first).await.unwrap().paging_state.unwrap();
    for (text, state) in [
        ("SELECT * FROM ks.t", state.slice(..10)),
        ("SELECT * FROM ks.t WHERE k = 3", state.clone()),
        ("SELECT * FROM system.local", state),
    ] {
        let query = Query { paging_state: Some(state), ..Query::new(ONE, text) };
        assert_like(cassandra.run(1, &query).await.unwrap_err(), "0x2200 the paging state");
    }
}

#[tokio::test]
async fn a_scan_finds_the_partitions_that_its_own_replica_lacks() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    cassandra.run_only(&[1]).await;
    cassandra.fill(1, ONE, "ks.t", (0..150).collect()).await;
    cassandra.run_only(&[2]).await;
    cassandra.fill(2, ONE, "ks.t", (150..500).collect()).await;
    // The slow link keeps hints and anti-entropy from finishing before the scan.
    std::fs::write(cassandra.cluster.directory(1).join("SLOW"), "20000").unwrap();
    cassandra.run_only(&[1, 2]).await;
    assert_eq!(cassandra.rows(1, ALL, COUNT).await, ["500"]);
}

#[tokio::test]
async fn a_page_has_its_rows_up_to_the_limit_of_a_result() {
    let cassandra = Cassandra::start(1, &[]).await;
    for row in 0..30 {
        cassandra.rows(1, ONE, &insert(1, row, &"x".repeat(200_000))).await;
    }
    for (columns, pages) in [("v", &[30][..]), ("v, v, v", &[27, 3])] {
        let text = format!("SELECT {columns} FROM ks.t WHERE k = 1 ORDER BY c DESC");
        let mut query = Query { page_size: 5000, ..Query::new(ONE, text) };
        for count in pages {
            let page = cassandra.run(1, &query).await.unwrap();
            assert_eq!(page.rows.len(), *count);
            query.paging_state = page.paging_state;
        }
        assert_eq!(query.paging_state, None);
    }
}

#[tokio::test]
async fn a_scan_is_in_token_order_and_continues_after_a_token() {
    let cassandra = Cassandra::start(3, &[]).await;
    cassandra.create("two", 2).await;
    cassandra.fill(1, ALL, "two.t", (0..100).collect()).await;
    let tokens = cassandra.rows(1, ALL, "SELECT token(k) FROM two.t").await;
    assert_eq!(tokens.len(), 100);
    assert!(tokens.is_sorted_by_key(|token| token.parse::<i64>().unwrap()));

    for (clause, expected) in [
        (format!("> {} LIMIT 30", tokens[9]), 10..40),
        (format!(">= {} AND token(k) <= {}", tokens[50], tokens[60]), 50..61),
        (format!("> {} AND token(k) < {}", tokens[60], tokens[50]), 0..0),
        (format!("<= {}", i64::MAX), 0..100),
        (format!("> {}", i64::MAX), 0..0),
    ] {
        let text = format!("SELECT token(k) FROM two.t WHERE token(k) {clause}");
        assert_eq!(cassandra.rows(2, ONE, &text).await, tokens[expected]);
    }
}

#[tokio::test]
async fn a_slice_passes_over_more_deleted_rows_than_one_read_takes() {
    let cassandra = Cassandra::start(1, &[]).await;
    let rows = (0..9000).map(|row| row.to_string()).collect::<Vec<_>>().join(",");
    cassandra.rows(1, ONE, &format!("UPDATE ks.t SET v = '' WHERE k = 1 AND c IN ({rows})")).await;
    cassandra.wait_for_metric(1, "deleted_partitions", 1).await;
    assert_eq!(cassandra.rows(1, ONE, COUNT).await, ["9000"]);

    cassandra.rows(1, ONE, "DELETE FROM ks.t WHERE k = 1 AND c > 0 AND c < 8999").await;
    for (clause, rows) in [("", ["0", "8999"]), ("WHERE k = 1 ORDER BY c DESC", ["8999", "0"])] {
        let text = format!("SELECT c FROM ks.t {clause} LIMIT 2");
        assert_eq!(cassandra.rows(1, ONE, &text).await, rows);
    }
}
