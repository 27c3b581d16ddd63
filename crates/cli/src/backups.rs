//! The commands `backup`, `verify` and `restore`.

mod padding;

use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use bytesize::ByteSize;
use quorate::internal::BackupName;
use quorate::{BackupError, BackupInfo, verify_backup};
use serde_json::json;

use crate::arguments::{Cluster, StoppedNode};
use crate::bucket;
use crate::hosts::{self, Hosts};
use crate::report::{Outcome, Report, bar};

/// Returns whether `file` stands for the standard input or output.
pub(crate) fn is_pipe(file: &Path) -> bool {
    file == Path::new("-")
}

pub(crate) fn check_destination(file: &Path) -> Outcome<()> {
    if !is_pipe(file) {
        return check_replaceable(file);
    }
    if io::stdout().is_terminal() {
        return Err("the standard output is a terminal: name a file, or use a pipe".into());
    }
    Ok(())
}

pub(crate) async fn verify(file: &Path) -> Outcome {
    match bucket::url_of(file) {
        Some(url) => bucket::verify(url).await,
        None if file.is_dir() => {
            let last = BackupName::candidates_for_last(&names_in(file)?).into_iter().next();
            let last = last.ok_or("this directory has no complete backup: name a file")?;
            verify_from(open(&file.join(last.to_string()), "verifying")?)
        }
        None => {
            let bytes = padding::unpadded_bytes(file).unwrap_or(u64::MAX);
            verify_from(open(file, "verifying")?.take(bytes))
        }
    }
}

pub(crate) fn verify_from(source: impl Read + 'static) -> Outcome {
    match recognize(source)? {
        Source::OfNode(source) => Ok(report("verified", verify_backup(source)?)),
        Source::OfHosts(source) => hosts::verify(source),
    }
}

pub(crate) async fn restore(node: &StoppedNode, file: &Path, is_forced: bool) -> Outcome {
    if let Some(url) = bucket::url_of(file) {
        return bucket::restore(node, url, is_forced).await;
    }

    let file = &last_in(file)?;
    if padding::unpadded_bytes(file).is_some() {
        // Only the server knows how to keep the leases.
        return Err("this is a snapshot of mini-etcd: pass it to `mini-etcd --restore`".into());
    }

    let source = open(file, "restoring")?;
    let seekable = if !is_pipe(file) && file.is_file() { Some(File::open(file)?) } else { None };
    restore_from(node, source, seekable, is_forced).await
}

/// Without a `file`, the hosts read their last backup themselves.
pub(crate) async fn restore_online(cluster: &Cluster, file: Option<&Path>) -> Outcome {
    if !cluster.parts.is_empty() {
        return Err("running hosts restore all parts: pass the settings of a stopped host".into());
    }
    let hosts = Hosts::connect(cluster).await?;
    let Some(file) = file else { return hosts.restore(None::<File>).await };

    let source = match bucket::url_of(file) {
        Some(url) => Box::new(bucket::download_last(url).await?.0),
        None => open(&last_in(file)?, "uploading")?,
    };
    match recognize(source)? {
        Source::OfHosts(source) => hosts.restore(Some(source)).await,
        Source::OfNode(_) => {
            Err("this is no backup of hosts: for that of one handle, stop a host, \
                                  and pass its settings with --config"
                .into())
        }
    }
}

/// Returns the last backup in a directory, and any other path as it is.
fn last_in(path: &Path) -> Outcome<PathBuf> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    Ok(path.join(BackupName::last(&names_in(path)?)?.to_string()))
}

fn names_in(directory: &Path) -> io::Result<Vec<BackupName>> {
    let entries = directory.read_dir()?.collect::<io::Result<Vec<_>>>()?;
    Ok(entries.iter().filter_map(|entry| BackupName::parse(entry.file_name().to_str()?)).collect())
}

/// `seekable` has the same bytes as `source`, unless these come from a pipe.
pub(crate) async fn restore_from(
    node: &StoppedNode,
    source: impl Read + 'static,
    seekable: Option<File>,
    is_forced: bool,
) -> Outcome {
    let source = match recognize(source)? {
        Source::OfNode(source) => source,
        Source::OfHosts(source) => return hosts::restore(node, source, seekable, is_forced).await,
    };

    if node.parts.iter().any(|name| name != "main") {
        return Err("this is the backup of one handle, for the part `main`: omit --part".into());
    }
    let config = &node.config()?;
    if !is_forced {
        hosts::check_others_stopped(config).await?;
    }
    let info = quorate::restore(config, source)?;

    let mut report = report("restored", info);
    let directory = config.data.display();
    report.text += &format!("\n{} in {directory} is a cluster of one. {NEXT_STEPS}", config.node);
    Ok(report)
}

/// The bytes of a backup, from its beginning.
enum Source {
    OfNode(Box<dyn Read>),
    OfHosts(Box<dyn Read>),
}

fn recognize(mut source: impl Read + 'static) -> Outcome<Source> {
    let mut head = Vec::new();
    let read = source.by_ref().take(HEAD_BYTES).read_to_end(&mut head);
    read.map_err(|error| format!("cannot read the backup: {error}"))?;

    let is_of_hosts = quorate::internal::is_backup(&head);
    let whole = Box::new(io::Cursor::new(head).chain(source));
    Ok(if is_of_hosts { Source::OfHosts(whole) } else { Source::OfNode(whole) })
}

/// Refuses to replace a file that has other content than a backup.
fn check_replaceable(file: &Path) -> Outcome<()> {
    let has_content = file.metadata().is_ok_and(|found| found.is_file() && found.len() > 0);
    if has_content
        && let Ok(existing) = File::open(file)
        && let Source::OfNode(existing) = recognize(existing)?
        && let Err(BackupError::NoBackup) = verify_backup(existing.take(HEAD_BYTES))
    {
        return Err(
            format!("{} exists and is not a backup: use another name", file.display()).into()
        );
    }
    Ok(())
}

#[cfg(unix)]
pub(crate) async fn interrupted() -> io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        result = tokio::signal::ctrl_c() => result,
        _ = terminate.recv() => Ok(()),
    }
}

#[cfg(not(unix))]
pub(crate) async fn interrupted() -> io::Result<()> {
    tokio::signal::ctrl_c().await
}

/// Opens a backup, whose reading shows its progress.
fn open(file: &Path, doing: &'static str) -> Outcome<Box<dyn Read>> {
    if is_pipe(file) {
        if io::stdin().is_terminal() {
            return Err("the standard input is a terminal: name a file, or use a pipe".into());
        }
        return Ok(Box::new(bar(doing, None).wrap_read(io::stdin())));
    }
    let opened =
        File::open(file).map_err(|error| format!("cannot open {}: {error}", file.display()))?;
    let bytes = opened.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
    Ok(Box::new(bar(doing, bytes).wrap_read(opened)))
}

fn report(verb: &str, BackupInfo { identity, last, time, bytes, .. }: BackupInfo) -> Report {
    let cluster = identity.to_string();
    let date = date_of(time);
    let extent = if last.index.0 == 0 { "sharded".into() } else { format!("up to entry {last}") };
    let text = format!(
        "{verb} a backup of {}: cluster {cluster}, {extent}, taken at {date}",
        ByteSize(bytes)
    );
    let json = json!({
        "cluster": cluster,
        "index": last.index.0,
        "term": last.term.0,
        "time": date,
        "bytes": bytes,
    });
    Report::good(text, json)
}

pub(crate) fn date_of(time: std::time::SystemTime) -> String {
    let mut date = String::new();
    // This fails for a time after the year 9999, which leaves the text empty.
    _ = std::fmt::write(&mut date, format_args!("{}", humantime::format_rfc3339_seconds(time)));
    date
}

/// So many bytes show whether a file is a backup.
const HEAD_BYTES: u64 = 1024;

const NEXT_STEPS: &str = "Start it, and start the others with empty directories";
