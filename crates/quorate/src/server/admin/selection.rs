//! Selects the parts to which an operator's request applies.

use std::collections::BTreeSet;

/// A set of part names. The default selects all parts.
#[doc(hidden)]
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "made by the tool")]
pub struct Selection {
    /// Empty for all parts.
    pub parts: BTreeSet<String>,
    /// Whether a backup skips all members and parts that fail.
    pub is_forced: bool,
    /// Whether a backup skips the hosts that do not answer.
    pub skips_silent_hosts: bool,
}

#[doc(hidden)]
impl Selection {
    pub fn of(parts: &[impl ToString]) -> Self {
        Self { parts: parts.iter().map(ToString::to_string).collect(), ..Self::default() }
    }

    #[must_use]
    pub fn includes(&self, name: &str) -> bool {
        self.parts.is_empty() || self.parts.contains(name)
    }

    /// Fails for a selected name that is not `known`.
    pub fn check(&self, known: impl IntoIterator<Item: ToString>) -> Result<(), String> {
        let known: BTreeSet<String> = known.into_iter().map(|name| name.to_string()).collect();
        match self.parts.iter().find(|name| !known.contains(name.as_str())) {
            Some(name) => {
                let known = Vec::from_iter(known).join(", ");
                Err(format!("the part `{}` is not among [{known}]", name.escape_debug()))
            }
            None => Ok(()),
        }
    }
}
