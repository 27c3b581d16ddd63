//! The commands `backup`, `verify` and `restore` for hosts.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek as _, Write};
use std::path::Path;
use std::thread;

use bytesize::ByteSize;
use futures::io::AllowStdIo;
use quorate::host::{BackupInfo, verify_backup};
use quorate::internal::Place;
use quorate::quorate_core::Disk as _;
use quorate::{ClusterId, Host};
use serde_json::json;

use super::{Hosts, check_others_stopped, names};
use crate::arguments::StoppedNode;
use crate::backups::{date_of, interrupted, is_pipe};
use crate::bucket::{Spooled, temporary_file};
use crate::report::{Outcome, Report, bar};

/// Writes each byte to both of its writers.
struct Tee<A, B>(A, B);

impl Hosts {
    pub(crate) async fn backup(mut self, file: &Path, is_forced: bool) -> Outcome {
        self.selection.is_forced = is_forced;
        self.selection.skips_silent_hosts = true;
        if is_pipe(file) {
            return Ok(report("wrote", self.write_verified(io::stdout()).await?));
        }

        // The rename would replace a link, a pipe or a device instead of writing to it.
        if fs::symlink_metadata(file).is_ok_and(|found| !found.is_file()) {
            return Err(format!("{} exists, and is no regular file", file.display()).into());
        }
        let file = std::path::absolute(file)?;
        let directory = file.parent().unwrap_or(&file);
        let partial = tempfile::Builder::new().suffix(".partial").tempfile_in(directory);
        let mut partial = partial
            .map_err(|error| format!("cannot write {}: {}", file.display(), error.kind()))?;

        // Returning early deletes the unfinished file.
        let info = tokio::select! {
            written = self.write_verified(&mut partial) => written?,
            Ok(()) = interrupted() => return Err("the backup was interrupted".into()),
        };
        partial.as_file().sync_all()?;
        partial.persist(&file)?;
        Place::from(directory).open()?.sync_dir()?;
        Ok(report("saved", info))
    }

    /// Takes a backup into a temporary file.
    pub(crate) async fn spool(mut self, is_forced: bool) -> Outcome<Spooled> {
        self.selection.is_forced = is_forced;
        self.selection.skips_silent_hosts = true;
        let file = temporary_file()?;
        let info = self.write_verified(&file).await?;

        let is_subset =
            !self.selection.parts.is_empty() || (is_forced && !info.omissions.is_empty());
        Ok(Spooled { file, is_subset, report: report("saved", info.clone()), info })
    }

    /// Checks the backup while it is written, because a pipe cannot be read again.
    async fn write_verified(&self, out: impl Write) -> Outcome<BackupInfo> {
        let (reader, writer) = io::pipe()?;
        let verifier = thread::Builder::new().spawn(|| verify_backup(reader))?;

        let out = AllowStdIo::new(bar("saving", None).wrap_write(Tee(out, writer)));
        self.client.backup(self.selection.clone(), out).await?;
        Ok(verifier.join().map_err(|_| "the check of the backup has panicked")??)
    }
}

pub(crate) fn verify(source: impl Read) -> Outcome {
    Ok(report("verified", verify_backup(source)?))
}

pub(crate) async fn restore(
    node: &StoppedNode,
    mut source: impl Read,
    seekable: Option<File>,
    is_forced: bool,
) -> Outcome {
    let config = node.config()?;
    let id = config.node;
    if !is_forced {
        // Running peers would replace the restored data with their own.
        check_others_stopped(&config).await?;
    }

    // A restore reads the backup twice.
    let mut backup = if let Some(file) = seekable {
        file
    } else {
        let mut copy = tempfile::tempfile()?;
        io::copy(&mut source, &mut copy)?;
        copy
    };
    backup.rewind()?;

    let info = Host::builder(config).restore(BufReader::new(backup), &names(node))?;
    let mut report = report("restored", info);
    report.text += &format!(
        "\n{id} is restored. Restore replicated parts at the other hosts too, before any starts"
    );
    Ok(report)
}

fn report(verb: &str, BackupInfo { time, identity, parts, omissions, .. }: BackupInfo) -> Report {
    let date = date_of(time);
    let mut text = format!("{verb} a backup that was taken at {date}");
    for (name, bytes) in &parts {
        text += &format!("\n{name}: {}", ByteSize(*bytes));
    }
    for omission in &omissions {
        text += &format!("\nit lacks {omission}");
    }

    let json = json!({
        "cluster": identity.map(|identity| ClusterId(identity).to_string()),
        "time": date,
        "bytes": parts.values().sum::<u64>(),
        "parts": parts,
        "omissions": omissions,
    });
    Report::good(text, json)
}

impl<A: Write, B: Write> Write for Tee<A, B> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(bytes)?;
        self.1.write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
