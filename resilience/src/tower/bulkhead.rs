//! A limit of concurrent calls, as a layer.

use std::sync::Arc;

use tower_layer::Layer;

use super::guard::{Gate, GuardService, Judge};
use crate::bulkhead::OwnedSlot;
use crate::{Bulkhead, Rejected};

/// Rejects calls for which a [`Bulkhead`] has no free slot.
///
/// It never waits for a slot: a slot assigned to a service that is no longer polled would be lost.
/// To wait, call [`Bulkhead::enter`] before you call the service.
#[derive(Clone, Debug)]
pub struct BulkheadLayer {
    bulkhead: Arc<Bulkhead>,
}

impl BulkheadLayer {
    /// Makes a layer.
    #[must_use]
    pub const fn new(bulkhead: Arc<Bulkhead>) -> Self {
        Self { bulkhead }
    }
}

impl Gate for BulkheadLayer {
    type Leave = OwnedSlot;

    fn enter(&self, held: Option<OwnedSlot>) -> Result<OwnedSlot, Rejected> {
        held.map_or_else(|| Ok(self.bulkhead.acquire_owned()?), Ok)
    }
}

impl<V, E> Judge<V, E> for BulkheadLayer {}

impl<S> Layer<S> for BulkheadLayer {
    type Service = GuardService<S, Self>;

    fn layer(&self, inner: S) -> Self::Service {
        GuardService::new(inner, self.clone())
    }
}
