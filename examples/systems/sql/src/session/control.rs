//! Runs the statements that change only the session.

use std::sync::Arc;

use super::Session;
use super::block::Phase;
use super::settings::{self, Setting, on_or_off};
use crate::error::{Code, Error, Result};
use crate::execute::{Outcome, ResultSet};
use crate::plan::Field;
use crate::protocol::{Formats, Severity};
use crate::sql::{Control, Level, Modes};
use crate::value::{DataType, Value};

impl Session {
    pub(super) async fn control(&mut self, control: &Control, is_last: bool) -> Result<Outcome> {
        let warning = self.warning(control, is_last);
        let verb = match control {
            Control::Begin { modes, tag } => {
                self.block().apply(modes)?;
                self.block().phase = Phase::Explicit;
                tag
            }
            Control::Commit if self.phase() != Phase::Failed => {
                self.commit().await?;
                "COMMIT"
            }
            Control::Commit | Control::Rollback => {
                self.roll_back();
                "ROLLBACK"
            }
            Control::SetTransaction(modes) => self.block().apply(modes).map(|()| "SET")?,
            Control::SetSessionModes(modes) => self.set_session_modes(modes).map(|()| "SET")?,
            Control::Set { name, value, is_local } => {
                self.set(settings::find(name)?, value.as_deref(), *is_local)?;
                "SET"
            }
            Control::Reset(Some(name)) => {
                self.set(settings::find(name)?, None, false)?;
                "RESET"
            }
            Control::Reset(None) => {
                self.settings.reset_all();
                "RESET"
            }
            Control::Deallocate(Some(name)) => {
                self.statements.get(name)?;
                self.statements.remove(name);
                "DEALLOCATE"
            }
            Control::Deallocate(None) => {
                self.statements.clear();
                "DEALLOCATE ALL"
            }
            Control::DiscardAll => {
                self.check_alone("DISCARD ALL", is_last)?;
                self.statements.clear();
                self.settings.reset_all();
                "DISCARD ALL"
            }
            Control::Savepoint(name) => self.block().set_savepoint(name).map(|()| "SAVEPOINT")?,
            Control::Release(name) => self.block().release_savepoint(name).map(|()| "RELEASE")?,
            Control::CloseAll => {
                self.portals.clear();
                "CLOSE CURSOR ALL"
            }
            // Pools send this to clean a session, which cannot have run LISTEN.
            Control::UnlistenAll => "UNLISTEN",
        };
        let notices = warning.into_iter().map(|it| (Severity::Warning, it)).collect();
        Ok(Outcome { notices, ..Outcome::new(verb) })
    }

    pub(super) fn show(&mut self, name: &str, formats: &Formats) -> Result<Outcome> {
        let value = Value::text(match settings::find(name)?.name {
            settings::LEVEL => self.block().level.name(),
            settings::READ_ONLY => on_or_off(self.block().is_read_only),
            name => self.settings.get(name),
        });
        let mut rows = ResultSet::new(setting_fields(name)?, formats, &self.node.memory);
        rows.push(&[value])?;
        Ok(Outcome::with_rows("SHOW", rows))
    }

    fn warning(&mut self, control: &Control, is_last: bool) -> Option<Error> {
        let is_explicit = self.phase() != Phase::Implicit;
        match control {
            Control::Begin { .. } if is_explicit => {
                Some(Code::ActiveTransaction.error("there is already a transaction in progress"))
            }
            Control::Commit | Control::Rollback if !is_explicit => {
                Some(Code::NoActiveTransaction.error("there is no transaction in progress"))
            }
            Control::SetTransaction(_) | Control::Set { is_local: true, .. }
                if is_last && self.block().is_unused() =>
            {
                Some(Code::NoActiveTransaction.error("this SET only lasts for a transaction block"))
            }
            _ => None,
        }
    }

    fn set(&mut self, setting: &Setting, value: Option<&str>, is_local: bool) -> Result<()> {
        let value = self.settings.checked(setting, value)?;
        let mut modes = Modes::default();
        match setting.name {
            settings::LEVEL => modes.level = Level::from_name(&value),
            settings::READ_ONLY => modes.is_read_only = Some(value == "on"),
            name => self.settings.set(name, value, is_local),
        }
        self.block().apply(&modes)
    }

    fn set_session_modes(&mut self, modes: &Modes) -> Result<()> {
        let Modes { level, is_read_only, as_of } = modes;
        if as_of.is_some() {
            return Err(Error::unsupported("AS OF SYSTEM TIME for a whole session"));
        }
        if let Some(level) = level {
            self.settings.set(settings::DEFAULT_LEVEL, level.name().to_owned(), false);
        }
        if let Some(is_read_only) = is_read_only {
            let value = on_or_off(*is_read_only).to_owned();
            self.settings.set(settings::DEFAULT_READ_ONLY, value, false);
        }
        Ok(())
    }
}

pub(super) fn setting_fields(name: &str) -> Result<Arc<[Field]>> {
    Ok(Arc::new([Field::new(settings::find(name)?.name, DataType::Text)]))
}
