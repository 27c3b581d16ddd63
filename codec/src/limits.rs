//! The limits for the depth of values.

use crate::encoder::Limits;

/// The stack of the threads that call the module `node`, except for `encode_command`.
pub const STACK_BYTES: usize = 256 << 20;

/// For values that exist already, and only must not overflow the stack.
pub(crate) const UNLIMITED: Limits =
    Limits { max_levels: usize::MAX, max_stack_bytes: STACK_BYTES / 4 * 3 };

/// The first release cannot read so many nested collections.
pub(crate) const RELEASED_LEVELS: usize = 1024;
