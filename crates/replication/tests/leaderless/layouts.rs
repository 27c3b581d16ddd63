//! The changes that a layout allows.

use quorate_core::{Bytes, NodeId};
use quorate_replication::leaderless::{Layout, LayoutError, Placement};

use super::cluster::{bytes, encode, ids, placement, ranges, through_wire};

#[test]
fn an_invalid_space_changes_nothing() {
    let mut layout = Layout::new(ids("123"));
    layout.drop_space(b"");
    layout.create_space(bytes("ab"), ranges(":12")).unwrap();
    let before = layout.clone();

    for (prefix, text, error) in [
        ("a", ":1", LayoutError::Overlap),
        ("ab", ":1", LayoutError::Overlap),
        ("abc", ":1", LayoutError::Overlap),
        ("b", "k:1", LayoutError::NoReplicas),
        ("b", ":1 k:", LayoutError::NoReplicas),
        ("b", ":14", LayoutError::UnknownNode { node: NodeId(4) }),
    ] {
        assert_eq!(layout.create_space(bytes(prefix), ranges(text)), Err(error));
    }
    let huge = layout.create_space(vec![b'z'; 1 << 20].into(), ranges(":1"));
    assert!(matches!(huge, Err(LayoutError::TooLarge { .. })));
    assert_eq!(layout, before);
}

#[test]
fn a_move_that_would_lose_keys_is_refused() {
    let mut layout = Layout::new(ids("123"));
    layout.expel(NodeId(3));
    let before = layout.clone();

    let crowd = Placement::replicated((4..67).map(NodeId));
    for (target, error) in [
        (Placement::new(ids("12")), LayoutError::OtherSpaces),
        (Placement::replicated([]), LayoutError::NoReplicas),
        (placement(":12 k:13"), LayoutError::Expelled { node: NodeId(3) }),
        (crowd, LayoutError::TooManyMembers { members: 65, max: 64 }),
    ] {
        assert_eq!(layout.move_to(target), Err(error));
    }
    assert_eq!(layout, before);
}

#[test]
fn a_report_finishes_only_the_move_that_it_was_made_for() {
    let mut layout = Layout::new(ids("123"));
    layout.move_to(placement(":124")).unwrap();
    layout.move_to(placement(":125")).unwrap();
    assert!(layout.members().eq(ids("1235")));

    assert!(!layout.finish_move(1));
    assert!(layout.finish_move(2));
    assert!(!layout.finish_move(3));
    assert_eq!(layout.current(), &placement(":125"));
}

#[test]
fn an_expulsion_drops_no_live_copy() {
    let mut layout = Layout::new(ids("123"));
    layout.move_to(placement(":124")).unwrap();
    layout.expel(NodeId(3));
    assert!(layout.target().is_some() && !layout.may_lose_writes());

    layout.expel(NodeId(2));
    assert!(layout.may_lose_writes());
    assert_eq!(layout.target(), Some(&placement(":14")));
    assert_eq!(layout.move_to(placement(":123")), Err(LayoutError::Expelled { node: NodeId(2) }));

    // The death of a joining node leaves the keys where they are.
    let mut layout = Layout::new(ids("123"));
    layout.move_to(placement(":124")).unwrap();
    layout.expel(NodeId(4));
    assert_eq!(layout.target(), None);
}

#[test]
fn spaces_with_equal_ranges_store_them_once() {
    let mut layout = Layout::new(ids("123"));
    layout.drop_space(b"");
    for prefix in 0..100 {
        layout = through_wire(&layout);
        layout.create_space(Bytes::from(vec![prefix]), ranges(":12 h:23 q:13")).unwrap();
    }
    assert!(encode(&layout).len() < 500);
    assert_eq!(through_wire(&layout), layout);
}
