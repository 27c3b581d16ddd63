//! The commands `backup`, `verify` and `restore`.

mod padding;

use std::error::Error;
use std::fs::File;
use std::io::{self, IsTerminal as _, Read, Seek as _, Write};
use std::path::Path;

use bytesize::ByteSize;
use quorate::{Backup, BackupError, BackupInfo, Client, ClientConfig, verify_backup};
use quorate_object_store::internal::TransferError;
use serde_json::json;

use crate::arguments::StoppedNode;
use crate::bucket::{self, Spooled};
use crate::hosts;
use crate::offline::{NEXT_STEPS, check_peers_stopped};
use crate::report::{Outcome, Report, bar, spinner};
use crate::status::of_one_cluster;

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

pub(crate) async fn take(config: ClientConfig, file: &Path) -> Outcome {
    if is_pipe(file) {
        let explain =
            |error| format!("cannot write the backup to the standard output: {error}").into();
        let info = copy(begin(config).await?, io::stdout(), explain).await?;
        return Ok(report("wrote", info));
    }

    // Dropping the future deletes the unfinished file.
    tokio::select! {
        saved = with_restarts(async || save(&config, file).await) => Ok(report("saved", saved?)),
        Ok(()) = interrupted() => Err("the backup was interrupted".into()),
    }
}

/// Takes a backup into a temporary file, and verifies it.
pub(crate) async fn spool(config: &ClientConfig) -> Outcome<Spooled> {
    let mut file = with_restarts(async || save_temporarily(config).await).await?;
    file.rewind()?;
    let info = verify_backup(&file)?;

    let cluster = info.identity.to_string();
    Ok(Spooled {
        file,
        time: info.time,
        cluster,
        has_omissions: false,
        report: report("saved", info),
    })
}

pub(crate) async fn verify(file: &Path) -> Outcome {
    match bucket::url_of(file) {
        Some(url) => bucket::verify(url).await,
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

    if padding::unpadded_bytes(file).is_some() {
        // Only the server knows how to keep the leases.
        return Err("this is a snapshot of mini-etcd: pass it to `mini-etcd --restore`".into());
    }

    let source = open(file, "restoring")?;
    let seekable = if !is_pipe(file) && file.is_file() { Some(File::open(file)?) } else { None };
    restore_from(node, source, seekable, is_forced).await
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

    let config = &node.config()?;
    let info = if is_forced {
        quorate::force_restore(config, source)?
    } else {
        check_peers_stopped(config).await?;
        quorate::restore(config, source)?
    };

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

/// Saves a backup, and begins a new one if its node fails meanwhile, as in a rolling restart.
async fn with_restarts<T>(save: impl AsyncFn() -> Outcome<T>) -> Outcome<T> {
    let mut attempts = 1;
    loop {
        match save().await {
            Err(error) if is_interruption(&*error) && attempts < ATTEMPTS_MAX => attempts += 1,
            saved => return saved,
        }
    }
}

async fn save(config: &ClientConfig, file: &Path) -> Outcome<BackupInfo> {
    let backup = begin(config.clone()).await?;
    let bar = bar("saving", known_size(&backup));
    Ok(backup.save_with_progress(file, |bytes| bar.set_position(bytes)).await?)
}

async fn save_temporarily(config: &ClientConfig) -> Outcome<File> {
    let file = bucket::temporary_file()?;
    let backup = begin(config.clone()).await?;
    copy(backup, file.try_clone()?, |error| TransferError::Local(error).into()).await?;
    Ok(file)
}

/// The size of the backup of a sharded cluster is known only at its end.
fn known_size(backup: &Backup) -> Option<u64> {
    Some(backup.info().bytes).filter(|bytes| *bytes > 0)
}

fn is_interruption(error: &(dyn Error + 'static)) -> bool {
    matches!(error.downcast_ref(), Some(BackupError::Interrupted(_)))
}

async fn begin(config: ClientConfig) -> Outcome<Backup> {
    let _spinner = spinner("a node encodes its state".to_owned());
    of_one_cluster(&config).await?;
    Ok(Client::<()>::new(config)?.backup().await?)
}

async fn copy(
    mut backup: Backup,
    mut out: impl Write + Send + 'static,
    explain: fn(io::Error) -> Box<dyn Error>,
) -> Outcome<BackupInfo> {
    let bar = bar("writing", known_size(&backup));
    while let Some(piece) = backup.next_piece().await? {
        bar.inc(piece.len() as u64);
        // A pipe may stall for minutes, while the connection must answer pings.
        let write = move || out.write_all(&piece).and_then(|()| out.flush()).map(|()| out);
        out = match tokio::task::spawn_blocking(write).await? {
            Ok(out) => out,
            Err(error) => {
                backup.cancel().await;
                return Err(explain(error));
            }
        };
    }
    Ok(backup.info())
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

const ATTEMPTS_MAX: u32 = 3;
