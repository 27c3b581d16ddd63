//! Finds the database of a transaction, and creates and drops databases.

use std::sync::Arc;

use super::{PAGE_KEYS_MAX, Transaction};
use crate::error::{Code, Error, Result};
use crate::table::key::{self, FIRST_DATABASE};

impl Transaction {
    /// Chooses the database that the client has connected to. Each transaction checks it anew,
    /// because sessions outlive `DROP DATABASE`.
    pub(crate) async fn enter(&mut self, name: &Arc<str>) -> Result<()> {
        self.require_database(name).await?;
        self.database = Arc::clone(name);
        Ok(())
    }

    pub(crate) async fn create_database(&mut self, name: &str) -> Result<()> {
        if self.has_database(name).await? {
            let message = format!("database \"{name}\" already exists");
            return Err(Code::DuplicateDatabase.error(message));
        }
        self.put(&key::database(name), CREATED)
    }

    pub(crate) async fn drop_database(&mut self, name: &str) -> Result<()> {
        self.require_database(name).await?;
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
        self.delete(&key::database(name))
    }

    /// Makes the commit fail, at every level, if the database is dropped meanwhile.
    pub(crate) fn pin_database(&mut self) -> Result<()> {
        self.pin(&key::database(&self.database))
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

    async fn require_database(&mut self, name: &str) -> Result<()> {
        if self.has_database(name).await? {
            return Ok(());
        }
        Err(Code::UndefinedDatabase.error(format!("database \"{name}\" does not exist")))
    }

    async fn has_database(&mut self, name: &str) -> Result<bool> {
        if name == FIRST_DATABASE {
            return Ok(true);
        }
        let stored = self.keys.get(key::database(name)).await;
        match self.check_read(stored)?.as_deref() {
            Some(CREATED) => Ok(true),
            None | Some(DROPPED) => Ok(false),
            Some(_) => Err(Error::corrupted("database")),
        }
    }
}

/// An estimate for the memory of one name.
const NAME_BYTES: usize = 96;

const CREATED: &[u8] = &[1];

/// Only release 0.1.2 wrote this state.
const DROPPED: &[u8] = &[2];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_states_keep_their_bytes() {
        assert_eq!([CREATED, DROPPED], [[1], [2]]);
    }
}
