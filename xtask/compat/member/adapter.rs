//! The interface that every entry point gets, so that one scenario serves all of them.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::arguments::Arguments;

/// Presents an entry point as a table of keys and values.
pub(crate) trait Adapter: Sized + 'static {
    async fn start(arguments: &Arguments) -> Result<Self>;

    /// Sets a key, or deletes it for `None`. Returns once the loss of one node cannot undo it.
    async fn write(&self, _key: &str, _value: Option<&str>) -> Result {
        Err("this entry point has no keys".into())
    }

    /// Takes the place of `write` in an entry point without keys: finishes the work that the
    /// release has left open, and checks its results.
    async fn resume(&self) -> Result {
        Err("this entry point has keys".into())
    }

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

/// The result of a step names its program, which shows a finished step that runs again.
pub(crate) const WRITER: &str = "today";
pub(crate) const RELEASE: &str = "the release";
