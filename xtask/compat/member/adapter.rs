//! The interface that every entry point gets, so that one scenario serves all of them.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::arguments::Arguments;

/// Presents an entry point as a table of keys and values.
pub(crate) trait Adapter: Sized + 'static {
    async fn start(arguments: &Arguments) -> Result<Self>;

    /// Sets a key, or deletes it for `None`. Returns once the loss of one node cannot undo it.
    async fn write(&self, key: &str, value: Option<&str>) -> Result;

    /// Returns everything that this node has.
    async fn contents(&self) -> Result<Contents>;

    /// Lengthens the log and leaves the contents as they are, so that a snapshot becomes due.
    async fn fill(&self) -> Result {
        write_filler(self, FILLER_BYTES).await
    }

    /// Answers a request that only some entry points have.
    async fn answer(&self, words: &[&str]) -> Result<String> {
        Err(format!("unknown request {words:?}").into())
    }
}

/// For each key, its value and then further words, such as a revision, that an upgrade must keep.
pub(crate) type Contents = BTreeMap<String, String>;

pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Awaits `on` with the host and the name of the part if this process has a host, and else `alone`.
/// The releases never compile `on`.
macro_rules! start_handle {
    ($alone:expr, |$host:ident, $name:ident| $on:expr) => {{
        #[cfg(feature = "unreleased")]
        let started = match ($crate::host::running(), $crate::host::PART) {
            (Some($host), $name) => $on.await,
            (None, _) => $alone.await,
        };
        #[cfg(not(feature = "unreleased"))]
        let started = $alone.await;
        started
    }};
}
pub(crate) use start_handle;

/// Answers `report` with what an operator sees: why the node has stopped, or else its status.
pub(crate) async fn report<S: Display, E: Display>(
    words: &[&str],
    stopped: impl Future<Output = std::result::Result<(), E>>,
    status: impl Future<Output = Result<S>>,
) -> Result<String> {
    if words != ["report"] {
        return Err(format!("unknown request {words:?}").into());
    }
    tokio::select! {
        biased;
        Err(error) = stopped => Ok(format!("stopped: {error}")),
        status = status => Ok(status?.to_string()),
    }
}

/// Writes a value that compresses well, and deletes it.
pub(crate) async fn write_filler(adapter: &impl Adapter, bytes: usize) -> Result {
    adapter.write(FILLER_KEY, Some(&"x".repeat(bytes))).await?;
    adapter.write(FILLER_KEY, None).await
}

pub(crate) const FILLER_KEY: &str = "filler";

/// Half of the usual limit for a command.
pub(crate) const FILLER_BYTES: usize = 512 << 10;
