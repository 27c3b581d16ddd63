//! No row loses its parent.

use crate::copy::copy;
use crate::kit::{Server, connect, start};

#[tokio::test]
async fn a_child_and_the_removal_of_its_parent_never_both_commit() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    let insert = "INSERT INTO child (scanned) VALUES (1)";
    let delete = "DELETE FROM parent WHERE id = 1";
    let pairs = [
        (insert, delete),
        (insert, "UPDATE parent SET id = 2"),
        ("INSERT INTO child (id) VALUES (1)", delete),
        ("INSERT INTO child (indexed) VALUES (1)", delete),
        ("DROP INDEX i; INSERT INTO child (indexed) VALUES (1)", delete),
        ("CREATE TABLE other (a int REFERENCES parent); INSERT INTO other VALUES (1)", delete),
    ];
    for (adding, removing) in pairs {
        // Only the column under test refers to the parent, or a scan for another would hide a gap.
        let column = ["id", "indexed"].into_iter().find(|it| adding.contains(&format!("({it})")));
        let column = column.unwrap_or("scanned");
        for (loser, winner) in [(adding, removing), (removing, adding)] {
            first.run("DROP TABLE IF EXISTS other, child, parent").await;
            first
                .run("CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1)")
                .await;
            let columns = "id int DEFAULT 0 PRIMARY KEY, scanned int, indexed int";
            let child =
                format!("CREATE TABLE child ({columns}, FOREIGN KEY ({column}) REFERENCES parent)");
            first.run(&format!("{child}; CREATE INDEX i ON child (indexed)")).await;

            second.run(&format!("BEGIN ISOLATION LEVEL READ COMMITTED; {loser}")).await;
            first.run(winner).await;
            assert_eq!(second.error("COMMIT").await, "40001", "{loser} against {winner}");
        }
    }
}

#[tokio::test]
async fn copy_checks_all_references_at_its_end() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    session.run("CREATE TABLE chain (id int PRIMARY KEY, next int REFERENCES chain)").await;
    for (first, outcome) in [(300, "E(23503) Z(I)"), (299, "C(COPY 300) Z(I)")] {
        let lines = (0..300).map(|id| format!("{id}\t{}\n", if id == 0 { first } else { 0 }));
        assert_eq!(copy(&mut session, "chain FROM STDIN", lines).await, outcome);
    }
}
