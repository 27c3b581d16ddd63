//! `Wal` and its `Snapshots`.

use std::io::Read as _;
use std::path::Path;

use quorate_wal::{Config, SnapshotConfig, Snapshots, Wal};

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;

pub(crate) struct Records {
    pub(crate) snapshots: Snapshots,
    pub(crate) wal: Wal,
}

impl Adapter for Records {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let data = Path::new(&arguments.data);
        let mut config = Config::default();
        config.segment_bytes = 4096;
        let (wal, _) = Wal::open(data.join("log"), config)?;
        let snapshots = Snapshots::open(data.join("snapshots"), &wal, SnapshotConfig::default())?;
        Ok(Self { snapshots, wal })
    }

    async fn contents(&self) -> Result<Contents> {
        let mut contents = Contents::new();
        contents.insert("state".to_owned(), self.wal.state().escape_ascii().to_string());
        for record in self.wal.records(..) {
            let (index, data) = record?;
            contents.insert(format!("record {}", index.0), data.escape_ascii().to_string());
        }

        for index in self.snapshots.indexes() {
            let mut reader = self.snapshots.open_at(index)?;
            let mut text = format!("{}: ", reader.meta().escape_ascii());
            reader.read_to_string(&mut text)?;
            contents.insert(format!("snapshot {}", index.0), text);
        }
        Ok(contents)
    }

    async fn resume(&self) -> Result {
        Ok(self.wal.append("today")?.wait()?)
    }
}
