//! The names of the types of values. They are a part of the serde form, so they never change.

use crate::crdt::Value as _;
use crate::{
    BoundedCounter, CausalLog, GCounter, LwwMap, LwwRegister, MvRegister, OrMap, OrSet, PnCounter,
    RwSet,
};

/// Returns the name of the type with this kind.
pub(crate) const fn name_of_kind(kind: u8) -> &'static str {
    match kind {
        OrSet::<()>::KIND => "OrSet",
        RwSet::<()>::KIND => "RwSet",
        MvRegister::<()>::KIND => "MvRegister",
        GCounter::KIND => "GCounter",
        PnCounter::KIND => "PnCounter",
        BoundedCounter::KIND => "BoundedCounter",
        LwwRegister::<()>::KIND => "LwwRegister",
        LwwMap::<(), ()>::KIND => "LwwMap",
        OrMap::<(), ()>::KIND => "OrMap",
        CausalLog::<()>::KIND => "CausalLog",
        _ => "of a newer version",
    }
}
