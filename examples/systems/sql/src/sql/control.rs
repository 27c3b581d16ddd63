//! Parses the statements about transactions, settings and the cluster.

use super::lexer::Token;
use super::parser::Parser;
use super::{Control, Level, Modes, Statement};
use crate::error::{Code, Result};

impl Parser<'_> {
    pub(super) fn control(&mut self) -> Result<Option<Control>> {
        Ok(Some(if self.eat_any(&["begin work", "begin transaction", "begin"]) {
            Control::Begin { modes: self.modes()?, tag: "BEGIN" }
        } else if self.eat("start transaction") {
            Control::Begin { modes: self.modes()?, tag: "START TRANSACTION" }
        } else if self.eat_any(&["commit", "end"]) {
            self.eat_any(&["work", "transaction"]);
            Control::Commit
        } else if self.eat_any(&["rollback", "abort"]) {
            self.eat_any(&["work", "transaction"]);
            Control::Rollback
        } else if self.eat("set") {
            self.set()?
        } else if self.eat("reset all") {
            Control::Reset(None)
        } else if self.eat("reset") {
            Control::Reset(Some(self.setting_name()?))
        } else if self.eat_any(&["deallocate prepare", "deallocate"]) {
            Control::Deallocate(if self.eat("all") { None } else { Some(self.name()?) })
        } else if self.eat("discard all") {
            Control::DiscardAll
        } else if self.eat("savepoint") {
            Control::Savepoint(self.name()?)
        } else if self.eat_any(&["release savepoint", "release"]) {
            Control::Release(self.name()?)
        } else if self.eat("close all") {
            Control::CloseAll
        } else if self.eat("unlisten *") {
            Control::UnlistenAll
        } else {
            return Ok(None);
        }))
    }

    fn modes(&mut self) -> Result<Modes> {
        let mut modes = Modes::default();
        while !self.is_at_end() {
            if self.eat("isolation level") {
                let level = Level::ALL.into_iter().find(|level| self.is(level.name()));
                let level = level.ok_or_else(|| self.unexpected())?;
                self.expect(level.name())?;
                modes.level = Some(level);
            } else if self.eat("read only") {
                modes.is_read_only = Some(true);
            } else if self.eat("read write") {
                modes.is_read_only = Some(false);
            } else if let Some(time) = self.as_of()? {
                modes.as_of = Some(time);
            } else if !self.eat_any(&["deferrable", "not deferrable"]) {
                // Readers are never refused, so DEFERRABLE has nothing to wait for.
                return Err(self.unexpected());
            }
            if self.eat(",") && self.is_at_end() {
                return Err(self.unexpected());
            }
        }
        Ok(modes)
    }

    fn some_modes(&mut self) -> Result<Modes> {
        if self.is_at_end() { Err(self.unexpected()) } else { self.modes() }
    }

    fn set(&mut self) -> Result<Control> {
        if self.eat("session characteristics as transaction") {
            return Ok(Control::SetSessionModes(self.some_modes()?));
        }
        self.refuse_keywords(&["session authorization", "constraints", "transaction snapshot"])?;
        let is_local = self.is("local");
        self.eat_any(&["local", "session"]);
        self.refuse_keywords(&["role", "schema", "names", "xml option", "catalog"])?;
        if self.eat("transaction") {
            return Ok(Control::SetTransaction(self.some_modes()?));
        }
        let is_time_zone = self.is("time zone");
        let name = self.setting_name()?;
        self.refuse_keywords(&["from current", "interval"])?;
        if !is_time_zone && !self.eat("to") {
            self.expect("=")?;
        }
        if self.eat("default") || (is_time_zone && self.eat("local")) {
            return Ok(Control::Set { name, value: None, is_local });
        }
        let value = Some(self.list(Self::setting_value)?.join(", "));
        Ok(Control::Set { name, value, is_local })
    }

    fn setting_name(&mut self) -> Result<String> {
        self.refuse_keywords(&["session authorization"])?;
        if self.eat("time zone") {
            return Ok("timezone".to_owned());
        }
        if self.eat("transaction isolation level") {
            return Ok("transaction_isolation".to_owned());
        }
        let name = self.name()?;
        self.refuse(&["."], "custom settings")?;
        Ok(name.to_ascii_lowercase())
    }

    pub(super) fn setting_value(&mut self) -> Result<String> {
        let sign = if self.eat("-") { "-" } else { "" };
        let value = match self.peek() {
            Token::Number(digits) => format!("{sign}{digits}"),
            Token::String(text) if sign.is_empty() => text.to_string(),
            Token::Word(word) | Token::QuotedName(word) if sign.is_empty() => word.clone(),
            _ => return Err(self.unexpected()),
        };
        self.next += 1;
        Ok(value)
    }

    pub(super) fn show(&mut self) -> Result<Statement> {
        if self.eat("tables") {
            return Ok(Statement::ShowTables);
        }
        if self.eat("ranges") {
            return Ok(Statement::ShowRanges);
        }
        self.refuse(&["all"], "SHOW ALL")?;
        Ok(Statement::Show(self.setting_name()?))
    }

    pub(super) fn alter_cluster(&mut self) -> Result<Statement> {
        if self.eat("remove node") {
            return Ok(Statement::AlterCluster { node: self.node_id()?, address: None });
        }
        self.expect("add node")?;
        let node = self.node_id()?;
        self.expect("at")?;
        Ok(Statement::AlterCluster { node, address: Some(self.string()?.to_string()) })
    }

    /// Ids are hexadecimal, as on the command line.
    fn node_id(&mut self) -> Result<u64> {
        let id = u64::from_str_radix(&self.setting_value()?, 16).unwrap_or(0);
        if id == 0 {
            let message = "an id is a hexadecimal number above 0, such as 4 or '1f'";
            self.defer(Code::InvalidParameterValue, message);
        }
        Ok(id)
    }
}
