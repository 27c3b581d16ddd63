//! The handle of one named value.

use std::fmt;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use quorate_core::RequestError;
use quorate_crdt::named::{Changes, Storable, Subscriber, Token};

use super::service::{self, Node};
use super::waiters::{Copied, write_and_copy};

/// One named value of the type `T`, from [`Replicated::value`](super::Replicated::value). Cheap to
/// make and to clone. It keeps the node running.
///
/// Closures run on the thread of the node, so they must own their data, and must not block. If one
/// panics, the value is as before, and the panic reaches the caller.
pub struct Value<T> {
    node: Node,
    name: Result<Arc<str>, RequestError>,
    kind: PhantomData<fn() -> T>,
}

/// The outcome of [`Value::write_with_receipt`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Receipt<R> {
    /// The result of the closure.
    pub result: R,
    /// Whether a second member has stored the write. If not, the write is still replicated later,
    /// but is lost if this disk is lost first. [`flush`](super::Replicated::flush) waits longer.
    pub is_copied: bool,
    /// Lets any member [wait](super::Replicated::wait_for) until it has the write.
    pub token: Token,
}

impl<T: Storable> Value<T> {
    pub(super) fn new(node: Node, name: &str) -> Self {
        Self { node, name: checked(name), kind: PhantomData }
    }

    /// Changes the value as a whole or not at all. Returns once the change is durable at this node
    /// and at a second one. Concurrent writes share their syncs and messages.
    ///
    /// The write succeeds without a peer too. It waits at most
    /// [`copy_timeout`](quorate_crdt::Config::copy_timeout) for one, by default 250 ms, and not at
    /// all while none is connected. [`write_with_receipt`](Self::write_with_receipt) tells these
    /// cases apart.
    ///
    /// # Errors
    ///
    /// [`RequestError`]: `Refused` for an element that is too large or does not round-trip, and
    /// `Unreadable` if the name has a value of another type. After `Unknown`, repeating an addition
    /// to a counter or a log may count it twice.
    ///
    /// `NotReady` if this node seems to be a clone of another process, or if the write spends
    /// rights of a [`BoundedCounter`](quorate_crdt::BoundedCounter) after a start, before a peer
    /// has confirmed the directory: see [`ready`](super::Replicated::ready).
    ///
    /// While a peer runs [another version](quorate_crdt::named::Element), a write is also `Refused`
    /// if that peer cannot read it, and `Full` if a concurrent reset or a new id has overtaken its
    /// check.
    pub async fn write<R: Send + 'static>(
        &self,
        change: impl FnOnce(&mut T) -> R + Send + 'static,
    ) -> Result<R, RequestError> {
        let name = self.name.clone()?;
        let written = write_and_copy(&self.node, move |core, now, time| {
            core.write_named(now, time, &name, change)
        });
        Ok(written.await?.result)
    }

    /// Like [`write`](Self::write), and also returns whether a second member has the write, and a
    /// token with which a client can read its own write at any member.
    ///
    /// # Errors
    ///
    /// As for [`write`](Self::write).
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::crdt::{OrSet, Replicated};
    ///
    /// type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
    ///
    /// /// Returns the token, for a header of the response.
    /// async fn add(carts: &Replicated, item: String) -> Result<String> {
    ///     let cart = carts.value::<OrSet<String>>("ann");
    ///     Ok(cart.write_with_receipt(|cart| cart.add(item)).await?.token.to_string())
    /// }
    ///
    /// /// Runs at any host, with the token from the client's last response.
    /// async fn count(carts: &Replicated, token: &str) -> Result<usize> {
    ///     carts.wait_for(token.parse()?).await?;
    ///     Ok(carts.value::<OrSet<String>>("ann").read(OrSet::len).await?)
    /// }
    /// ```
    pub async fn write_with_receipt<R: Send + 'static>(
        &self,
        change: impl FnOnce(&mut T) -> R + Send + 'static,
    ) -> Result<Receipt<R>, RequestError> {
        let name = self.name.clone()?;
        let written = write_and_copy(&self.node, move |core, now, time| {
            let result = core.write_named(now, time, &name, change)?;
            Ok((result, core.token(now)?))
        });
        let Copied { result: (result, token), is_copied } = written.await?;
        Ok(Receipt { result, is_copied, token })
    }

    /// Like [`write`](Self::write), but waits for no peer. The change is sent with the next batch,
    /// and is lost if this disk is lost first. Use it for frequent writes of little value, or
    /// before a [`flush`](super::Replicated::flush).
    ///
    /// # Errors
    ///
    /// As for [`write`](Self::write).
    pub async fn write_local<R: Send + 'static>(
        &self,
        change: impl FnOnce(&mut T) -> R + Send + 'static,
    ) -> Result<R, RequestError> {
        let name = self.name.clone()?;
        service::write(&self.node, move |core, now, time| {
            core.write_named(now, time, &name, change)
        })
        .await
    }

    /// Reads the copy of this node. It has all writes that have returned here, and may have others
    /// that are not durable yet. It may lack those of peers, and all of them on a new directory.
    /// To see a write that was made at another node, first
    /// [`wait_for`](super::Replicated::wait_for) its token.
    ///
    /// The first use of a value decodes all its entries. Do not `merge` two named values into one
    /// copy: they share the names of their changes, so each would remove the entries of the other.
    ///
    /// # Errors
    ///
    /// [`RequestError`]: `Unreadable` if the name has a value of another type.
    pub async fn read<R: Send + 'static>(
        &self,
        read: impl FnOnce(&T) -> R + Send + 'static,
    ) -> Result<R, RequestError> {
        let name = self.name.clone()?;
        let result = service::read(&self.node, move |core, _| {
            catch_unwind(AssertUnwindSafe(|| core.read_named(&name, read)))
        });
        result.await?.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Returns the current content as changes, and then each change of any node once it is durable
    /// here. Several changes of a peer may arrive as one, and a change may name an unchanged state.
    /// A reader that falls behind gets [`Lagged`](super::ChangesError::Lagged).
    ///
    /// | value | change |
    /// |---|---|
    /// | sets | the element, and whether the set has it |
    /// | `LwwMap` | the key, and its value or `None` |
    /// | `OrMap` | the path |
    /// | `CausalLog` | the operation |
    /// | counters and registers | the new value |
    pub fn changes(&self) -> Changes<T::Change> {
        let (subscriber, changes) = Changes::channel();
        if !self.node.is_held() {
            Self::subscribe(&self.node, self.name.clone(), &subscriber);
            return changes;
        }

        // The empty value of a held part must not pass for its content.
        let name = self.name.clone();
        self.node.spawn(|node| async move {
            let name = node.released().await.and(name);
            Self::subscribe(&node, name, &subscriber);
        });
        changes
    }

    fn subscribe(
        node: &Node,
        name: Result<Arc<str>, RequestError>,
        subscriber: &Subscriber<T::Change>,
    ) {
        let for_node = subscriber.clone();
        let posted =
            name.and_then(|name| node.post(move |core, _, _| core.subscribe::<T>(&name, for_node)));
        if let Err(error) = posted {
            subscriber.fail(error);
        }
    }
}

impl<T> Clone for Value<T> {
    fn clone(&self) -> Self {
        Self { node: self.node.clone(), name: self.name.clone(), kind: PhantomData }
    }
}

impl<T> fmt::Debug for Value<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Value").field("name", &self.name).finish_non_exhaustive()
    }
}

pub(super) fn checked(name: &str) -> Result<Arc<str>, RequestError> {
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        let reason = format!("a name needs 1 to {NAME_BYTES_MAX} bytes, not {}", name.len());
        return Err(RequestError::refused(reason));
    }
    Ok(name.into())
}

/// Each entry is stored and sent with its name.
const NAME_BYTES_MAX: usize = 1024;
