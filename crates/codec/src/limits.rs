//! Limits on nesting depth, which keep recursive values from overflowing the stack.

use crate::encoder::Limits;

/// The stack size that callers of the module `node` need.
pub const STACK_BYTES: usize = 256 << 20;

/// Guards only against stack overflow. Used for values that have already been accepted.
pub(crate) const UNLIMITED: Limits =
    Limits { max_levels: usize::MAX, max_stack_bytes: STACK_BYTES / 4 * 3 };
