//! Writes a partition of release 0.1.1, which was one value, as rows.

use bytes::Bytes;
use quorate_core::Wire as _;

use super::Node;
use crate::error::{Error, Result};
use crate::level::Level;
use crate::mutation::Update;
use crate::operation::Task;
use crate::partition::Partition;
use crate::schema::Table;

impl Node {
    /// Writes all cells and tombstones to all replicas. It may be repeated.
    pub(crate) async fn import(
        &self,
        table: &Table,
        routing_key: &Bytes,
        siblings: &[Bytes],
    ) -> Result<()> {
        let mut cells = Partition::default();
        for sibling in siblings {
            let unreadable = |error| Error::Server(format!("a partition cannot be read: {error}"));
            cells.merge(Partition::decode(&mut sibling.clone()).map_err(unreadable)?);
        }

        let Update { key, cells } = Update::new(table, routing_key.clone(), cells);
        for parts in cells.into_parts().chunks(PARTS_MAX) {
            let mut cells = Partition::default();
            for part in parts {
                cells.merge(part.cells.clone());
            }
            let route = self.route(key.prefix.clone(), None, Level::ALL)?;
            self.send(&route, Task::Import(Update { key: key.clone(), cells })).await?;
        }
        Ok(())
    }
}

/// Each call must end within the request timeout.
const PARTS_MAX: usize = 128;
