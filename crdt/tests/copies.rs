//! Values that draw their own ids: no copy writes under a used dot, however it was made.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use quorate_crdt::quorate_core::system::run_replicated;
use quorate_crdt::{
    BoundedCounter, CausalLog, Crdt as _, GCounter, LwwMap, LwwRegister, Merge, Merged, OrSet,
    PnCounter, ReplicaId, Timestamp, merge_fields,
};
use serde::{Deserialize, Serialize};
use serde_json::{from_value, json};

#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
struct Post {
    likes: GCounter,
    tags: OrSet<u32>,
    comments: CausalLog<u32>,
}
merge_fields!(Post { likes, tags, comments });

impl Post {
    fn edit(&mut self, number: u32) {
        self.likes.add(1);
        self.tags.add(number);
        self.comments.append(number);
    }
}

#[test]
fn every_kind_of_copy_keeps_its_own_writes() {
    let mut original = Post::default();
    original.edit(0);
    let bytes = postcard::to_vec(&original).unwrap();

    // Each way is taken twice, as with a file that is restored twice.
    let mut copies: Vec<Post> = Vec::new();
    for merged in vec![Merged::from(&original); 2] {
        copies.push(Post::default());
        copies.push(original.fork());
        copies.push(merged.fork());
        copies.push(from_value(json!(merged)).unwrap());
        copies.push(postcard::from_bytes(&bytes).unwrap());
    }

    original.edit(1);
    for (number, mut copy) in (2..).zip(copies) {
        copy.edit(number);
        original.merge(&copy);
    }
    assert_eq!(original.likes.value(), 12);
    assert!(original.tags.iter().copied().eq(0..12));
    assert_eq!(original.comments.iter().count(), 12);
}

#[test]
fn any_change_can_be_the_first_write_of_a_copy() {
    // The id 0 is also the placeholder of a copy that has not written yet.
    let mut original = OrSet::new(ReplicaId(0));
    original.extend([1, 2, 3]);
    let mut removing = original.fork();
    removing.remove(&1);
    let (_, delta) = original.fork().mutate(|set| set.remove(&2));

    original.add(4);
    original.merge(&removing);
    assert!(original.apply(delta));
    assert!(original.iter().eq(&[3, 4]));

    let mut counter = PnCounter::new(ReplicaId(0));
    counter.add(5);
    counter.reset();
    let mut collecting = counter.fork();
    collecting.collect(&[counter.digest()]);
    counter.add(1);
    counter.merge(&collecting);
    assert_eq!(counter.value(), 1);
}

#[test]
fn a_copy_cannot_spend_the_rights_of_its_original() {
    let mut tickets = BoundedCounter::new(ReplicaId(0));
    tickets.add(10);
    let mut copy: BoundedCounter = from_value(json!(tickets)).unwrap();
    assert!(copy.subtract(1).is_err());

    let mut restarted = BoundedCounter::new(ReplicaId(0));
    restarted.merge(&copy);
    assert_eq!(restarted.rights(), 10);

    assert_eq!(copy.take_over(ReplicaId(0)), 10);
    assert_eq!(copy.rights(), 10);
}

#[test]
fn a_replicated_state_can_merge_and_copy_but_draws_no_id_and_reads_no_clock() {
    let mut post = Post::default();
    post.edit(1);
    let apply = || {
        let mut state = Merged::<Post>::default();
        state.merge(&from_value(json!(post)).unwrap());
        format!("{state:?} {}", json!(state.clone()))
    };
    assert_eq!(run_replicated(apply), run_replicated(apply));

    let writes: [&dyn Fn(); 2] =
        [&|| post.fork().edit(2), &|| LwwRegister::new(ReplicaId(1)).set_now(2)];
    for write in writes {
        let panic = catch_unwind(AssertUnwindSafe(|| run_replicated(write))).unwrap_err();
        assert!(panic.downcast_ref::<&str>().unwrap().contains("merge it in `apply`"));
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the wall clock must advance")]
fn with_the_wall_clock_the_later_write_wins() {
    // The earlier writer has more writes and the greater id, so only the clock can beat it.
    let mut earlier = LwwRegister::new(ReplicaId(2));
    let mut earlier_map = LwwMap::new(ReplicaId(2));
    for value in ["old", "older"] {
        earlier.set_now(value);
        earlier_map.set_now("changed", value);
        earlier_map.set_now("removed", value);
    }

    std::thread::sleep(Duration::from_millis(2));
    let mut later = LwwRegister::new(ReplicaId(1));
    let mut later_map = LwwMap::new(ReplicaId(1));
    later.set_now("new");
    later_map.set_now("changed", "new");
    later_map.remove_now(&"removed");

    earlier.merge(&later);
    earlier_map.merge(&later_map);
    assert_eq!(earlier.value(), Some(&"new"));
    assert!(earlier_map.iter().eq([(&"changed", &"new")]));
}

#[test]
fn a_slow_wall_clock_still_replaces_the_value_that_it_has_seen() {
    let mut fast = LwwRegister::default();
    fast.write("from the future", Timestamp::MAX).unwrap();
    let mut slow = fast.fork();
    slow.set_now("corrected");
    fast.merge(&slow);
    assert_eq!(fast.value(), Some(&"corrected"));
}
