//! Finds the database of a transaction, and creates and drops databases.
//!
//! Release 0.1.1 ignored the name of the database, and its tables are in `postgres`. If that
//! release has created the first table of a cluster, each name that was never created stands for
//! `postgres`. In other clusters, such a name is a separate database, which its first table
//! creates.

use std::sync::Arc;

use quorate_shards::transactions::Isolation;

use super::{PAGE_KEYS_MAX, Transaction};
use crate::error::{Code, Error, Result};
use crate::node::Node;
use crate::table::key::{self, FIRST_DATABASE};

#[derive(Clone, Copy, Eq, PartialEq)]
enum State {
    NeverCreated,
    Created,
    Dropped,
}

impl Transaction {
    /// Chooses the database for the name that the client has connected with. Each transaction does
    /// this anew, because sessions outlive `CREATE DATABASE` and `DROP DATABASE`.
    pub(crate) async fn enter(&mut self, name: &Arc<str>) -> Result<()> {
        self.requested_database = Arc::clone(name);
        match self.state_of(name).await? {
            State::Dropped => return Err(undefined_database(name)),
            State::NeverCreated if is_upgraded(&self.node).await? => {}
            State::NeverCreated | State::Created => self.database = Arc::clone(name),
        }
        Ok(())
    }

    pub(crate) async fn create_database(&mut self, name: &str) -> Result<()> {
        if self.state_of(name).await? == State::Created {
            let message = format!("database \"{name}\" already exists");
            return Err(Code::DuplicateDatabase.error(message));
        }
        self.put(&key::database(name), CREATED)
    }

    pub(crate) async fn drop_database(&mut self, name: &str) -> Result<()> {
        if self.state_of(name).await? != State::Created {
            return Err(undefined_database(name));
        }
        if name == &*self.database {
            return Err(Code::ObjectInUse.error("cannot drop the currently open database"));
        }
        if name == FIRST_DATABASE {
            return Err(Error::unsupported("dropping the database postgres"));
        }

        // A table that is created meanwhile would return with the next database of this name.
        let definitions = key::definition(name, "");
        self.keys.validate_range(key::span(&definitions))?;
        for table in self.tables_below(&definitions).await? {
            self.remove_table(name, &table)?;
            self.drop_sequences(&table)?;
        }

        // Without this record, the name would count as never created, and could reach `postgres`.
        self.put(&key::database(name), DROPPED)
    }

    /// Prepares the database for a new table. The commit fails if it is dropped meanwhile.
    pub(crate) async fn pin_database(&mut self) -> Result<()> {
        let name = Arc::clone(&self.database);
        if self.state_of(&name).await? == State::NeverCreated {
            return self.put(&key::database(&name), CREATED);
        }
        Ok(self.keys.validate(key::database(&name))?)
    }

    /// Returns the names of all databases, in their order.
    pub(crate) async fn all_databases(&mut self) -> Result<Vec<String>> {
        let mut names = vec![FIRST_DATABASE.to_owned()];
        let mut memory = self.node.memory.empty_reservation();
        let mut keys = key::span(key::DATABASES);
        loop {
            let page = self.scan(keys.clone(), PAGE_KEYS_MAX).await?;
            for (key, _) in page.items.iter().filter(|(_, state)| state == CREATED) {
                names.push(String::from_utf8_lossy(&key[key::DATABASES.len()..]).into_owned());
            }
            memory.resize(names.len() * NAME_BYTES)?;
            let Some(next) = page.next else { break };
            keys.start = next;
        }
        names.sort();
        Ok(names)
    }

    async fn state_of(&mut self, name: &str) -> Result<State> {
        if name == FIRST_DATABASE {
            return Ok(State::Created);
        }
        let stored = self.keys.get(key::database(name)).await;
        match self.check_read(stored)?.as_deref() {
            None => Ok(State::NeverCreated),
            Some(CREATED) => Ok(State::Created),
            Some(DROPPED) => Ok(State::Dropped),
            Some(_) => Err(Error::corrupted("database")),
        }
    }
}

/// Reads in a transaction of its own, because each new table changes the last id.
async fn is_upgraded(node: &Node) -> Result<bool> {
    if let Some(known) = node.is_upgraded.get() {
        return Ok(*known);
    }
    let mut present = node.transactions.begin(Isolation::Snapshot).await?;
    if present.get(key::LAST_ID).await?.is_none() {
        return Ok(false);
    }
    let has_separate_names = present.get(key::SEPARATE_NAMES).await?.is_some();
    Ok(*node.is_upgraded.get_or_init(|| !has_separate_names))
}

fn undefined_database(name: &str) -> Error {
    Code::UndefinedDatabase.error(format!("database \"{name}\" does not exist"))
}

/// An estimate for the memory of one name.
const NAME_BYTES: usize = 96;

const CREATED: &[u8] = &[1];
const DROPPED: &[u8] = &[2];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_states_keep_their_bytes() {
        assert_eq!([CREATED, DROPPED], [[1], [2]]);
    }
}
