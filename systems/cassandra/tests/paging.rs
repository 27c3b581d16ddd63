//! Pages and scans.

use mini_cassandra::client::Query;

use crate::kit::{ALL, COUNT, Cassandra, ONE, assert_like};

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
