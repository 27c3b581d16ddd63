//! The futures of a node that servers need to be `Sync`.

use std::time::Duration;

use quorate::{NodeId, RequestKey};

use crate::site::{Site, Words, start};

/// Some servers accept only bodies and streams that are `Sync`.
#[tokio::test]
async fn the_futures_of_requests_are_sync() {
    fn shared<T: Send + Sync>(future: T) -> T {
        future
    }

    let site = Site::new();
    let node = start::<Words>(site.config_among(1, &[1])).await;
    let key = RequestKey { client: 1, number: 1 };
    assert_eq!(shared(node.write("tea".to_owned())).await, Ok(1));
    assert_eq!(shared(node.write_once(key, "tea".to_owned())).await, Ok(2));
    assert_eq!(shared(node.read(|_| 3)).await, Ok(3));
    assert_eq!(shared(node.read_stale(Duration::MAX, |_| 4)).await, Ok(4));
    assert_eq!(shared(node.wait_for(|_| Some(5))).await, Ok(5));
    assert_eq!(shared(node.follow(|_| 6)).await.map(|(seen, _)| seen), Ok(6));

    drop(shared((node.status(), node.health(), node.transfer(None))));
    drop(shared((node.add(NodeId(2), ""), node.add_reader(NodeId(2), ""), node.remove(NodeId(2)))));
    shared(node.stop()).await;
}
