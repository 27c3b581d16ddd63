//! `Register`, whose value is the whole table.

use quorate::consensus::Register;

use crate::adapter::{Adapter, Contents, Result, report};
use crate::arguments::Arguments;
use crate::table::{Change, Table};

pub(crate) struct OneValue(pub(crate) Register<Table>);

impl Adapter for OneValue {
    async fn start(arguments: &Arguments) -> Result<Self> {
        Ok(Self(match arguments.part() {
            Some((host, name)) => Register::on(host, name).await?,
            None => Register::start(arguments.config()).await?,
        }))
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        let found = self.0.read().await?;
        let mut table = found.value.unwrap_or_default();
        table.change(Change::new(key, value));
        self.0.compare_and_set(found.version, table).await?;
        Ok(())
    }

    async fn contents(&self) -> Result<Contents> {
        let found = self.0.read().await?;
        let mut contents = found.value.unwrap_or_default().contents();
        for description in contents.values_mut() {
            description.push_str(&format!(" in version {}", found.version.0));
        }
        Ok(contents)
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        report(words, self.0.stopped(), async { Ok(self.0.status()) }).await
    }
}
