//! Clocks in the formats of users, through serde.

use std::fmt::Debug;

use quorate_clocks::lamport::LamportTime;
use quorate_clocks::{
    CausalContext, Dot, DottedVersion, DvvSet, Generation, IntervalTreeClock, NodeId, Revision,
    RevisionStore, Stamp, Timestamp, VectorClock, VersionVector, VersionedStore, Wall,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, text: &str) {
    assert_eq!(serde_json::to_string(value).expect("it can be serialized"), text);
    assert_eq!(serde_json::from_str::<T>(text).expect("it was just serialized"), *value);
}

#[test]
fn values_are_read_back_from_json() {
    check(&Timestamp::from_u64(7), "7");
    check(&Stamp { time: Timestamp::from_u64(7), by: NodeId(1) }, r#"{"time":7,"by":1}"#);
    check(&(LamportTime(3), Generation(4), Revision(5), Wall(6)), "[3,4,5,6]");
    let dot = |id, counter| Dot { by: NodeId(id), counter };
    let vector: VersionVector = [(NodeId(1), 2), (NodeId(3), 1)].into_iter().collect();
    check(&vector, "[[1,2],[3,1]]");
    check(&VectorClock::from(vector.clone()), "[[1,2],[3,1]]");
    check(
        &DottedVersion::new(dot(1, 3), vector.clone()),
        r#"[{"by":1,"counter":3},[[1,2],[3,1]]]"#,
    );
    let context: CausalContext = [dot(1, 1), dot(1, 2), dot(1, 4)].into_iter().collect();
    check(&context, "[[1,1,2],[1,4,4]]");
    let mut siblings = DvvSet::default();
    siblings.update(&vector, "v".to_owned(), NodeId(1)).expect("it is the third");
    check(&siblings, r#"[[1,3,["v"]],[3,1,[]]]"#);
    check(&IntervalTreeClock::seed(), "[1,0,0]");
}

#[test]
fn a_versioned_store_keeps_its_json_and_its_bytes() {
    let at = Timestamp::from_u64;
    let mut store = VersionedStore::default();
    store.put_at('k', at(2), 7_u8).expect("the store is empty");
    store.delete_at('k', at(0x1_0003)).expect("the time is later");
    store.raise_mark(at(1));
    check(&store, r#"{"mark":"0.1","keys":[["k",[{"put":["0.2",7]},{"delete":"1.3"}]]]}"#);

    let stored = [1, 1, 1, b'k', 2, 0, 2, 7, 1, 0x83, 0x80, 4];
    assert_eq!(postcard::to_vec(&store).expect("it can be serialized"), stored);
    assert_eq!(postcard::from_bytes::<VersionedStore<char, u8>>(&stored), Ok(store));
}

#[test]
fn invalid_json_is_an_error() {
    for text in ["[[1,2,1]]", "[[1,0,1]]", "[[1,1,2],[1,3,3]]", "[[2,1,1],[1,1,1]]"] {
        assert!(serde_json::from_str::<CausalContext>(text).is_err(), "{text}");
    }
    for text in [r#"[[1,1,["a","b"]]]"#, r#"[[2,1,[]],[1,1,[]]]"#, "[[1,0,[]]]"] {
        assert!(serde_json::from_str::<DvvSet<String>>(text).is_err(), "{text}");
    }
    assert!(serde_json::from_str::<IntervalTreeClock>("[1,0,0,0]").is_err());
}

#[test]
fn a_store_of_revisions_keeps_its_history_and_refuses_keys_without_versions() {
    let mut store = RevisionStore::default();
    for value in [Some(7_u8), Some(8), None] {
        let mut batch = store.begin();
        match value {
            Some(value) => batch.put('k', value),
            None => batch.delete('k'),
        }
        batch.commit().expect("there are few revisions");
    }
    store.compact(Revision(3)).expect("the revision exists");
    let versions = r#"[[3,[8,2,2]],[4,null]]"#;
    let rest = r#""changes":[[3,0,"k"],[4,0,"k"]],"current":4,"compacted":3"#;
    let text = |versions: &str| format!(r#"{{"chains":{{"k":{versions}}},{rest}}}"#);
    check(&store, &text(versions));
    for invalid in ["[]", "[[4,null],[3,null]]"] {
        assert!(serde_json::from_str::<RevisionStore<char, u8>>(&text(invalid)).is_err());
    }
}
