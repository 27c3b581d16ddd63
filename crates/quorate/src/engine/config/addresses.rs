//! Explains a connection to the wrong kind of part.

use crate::engine::node::start::{PROTOCOL, SHARDED_PROTOCOL};

/// Explains the `cause` of a failed dial that has reached another kind of port: that for HTTP, or
/// that for `others`. The transport only knows that the first bytes are wrong.
pub(crate) fn explain_other_port(cause: String, others: &str) -> String {
    let names = |protocol: u64| cause.contains(&format!("{protocol:#x}"));
    if names(PROTOCOL) && names(SHARDED_PROTOCOL) {
        "one of the two nodes is sharded, and the other is not".to_owned()
    } else if names(PROTOCOL) || names(SHARDED_PROTOCOL) {
        format!("this port is for {others}, or belongs to another program")
    } else {
        cause
    }
}
