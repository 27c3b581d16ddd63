//! `xa::Coordinator`, with a transaction that is decided, but not committed at its second branch.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_transactions::xa::{Config, Coordinator, Resource, Xid};

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;

pub(crate) struct Transfers {
    pub(crate) coordinator: Coordinator,
    pub(crate) files: Files,
}

impl Adapter for Transfers {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let files = Files(Path::new(&arguments.data).join("resource"));
        fs::create_dir_all(files.0.join("prepared"))?;
        let mut config = Config::new(Path::new(&arguments.data).join("log")).resource(&files);
        config.scan_interval = Duration::from_millis(200);
        Ok(Self { coordinator: Coordinator::start(config).await?, files })
    }

    async fn contents(&self) -> Result<Contents> {
        let status = self.coordinator.status().await?;
        let mut contents = Contents::new();
        contents.insert(format!("log {}", status.log), format!("{} unfinished", status.unfinished));
        for xid in self.files.prepared().await? {
            contents.insert(xid.to_string(), "prepared".to_owned());
        }
        Ok(contents)
    }

    async fn resume(&self) -> Result {
        IS_RESUMED.store(true, Ordering::Relaxed);
        while self.coordinator.status().await?.unfinished > 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        if !self.files.0.join(LATE).exists() {
            return Err("the decided transaction has not committed".into());
        }
        Ok(())
    }
}

/// A resource in a directory. The work of a branch is the name of the file that it creates.
#[derive(Clone)]
pub(crate) struct Files(PathBuf);

impl Files {
    fn path_of(&self, xid: Xid) -> PathBuf {
        self.0.join(format!("prepared/{xid}"))
    }
}

impl Resource for Files {
    type Work = &'static str;

    fn name(&self) -> &str {
        "files"
    }

    async fn prepare(&self, xid: Xid, work: &'static str) -> Result {
        Ok(fs::write(self.path_of(xid), work)?)
    }

    async fn commit(&self, xid: Xid) -> Result<bool> {
        let Ok(work) = fs::read_to_string(self.path_of(xid)) else { return Ok(false) };
        if work == LATE && !IS_RESUMED.load(Ordering::Relaxed) {
            return Err("the resource is down".into());
        }
        fs::rename(self.path_of(xid), self.0.join(work))?;
        Ok(true)
    }

    async fn abort(&self, xid: Xid) -> Result<bool> {
        Ok(fs::remove_file(self.path_of(xid)).is_ok())
    }

    async fn prepared(&self) -> Result<Vec<Xid>> {
        let mut xids = Vec::new();
        for file in fs::read_dir(self.0.join("prepared"))? {
            xids.push(Xid::parse(&file?.file_name().to_string_lossy()).ok_or("no xid")?);
        }
        Ok(xids)
    }
}

/// The branch that commits only after `resume`.
pub(crate) const LATE: &str = "late";

static IS_RESUMED: AtomicBool = AtomicBool::new(false);
