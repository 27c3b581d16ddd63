//! Backups in a directory of a bucket. They pass through a temporary file that has no name, so a
//! slow bucket does not hold up a node, and a killed program leaves no copy.

use std::fs::File;
use std::io::Seek as _;
use std::path::Path;

use quorate::host::BackupInfo;
use quorate::internal::BackupName;
use quorate_object_store::internal::{Backups, StoredBackup, TransferError};

use crate::arguments::{Cluster, StoppedNode};
use crate::backups::{self, interrupted};
use crate::hosts::Hosts;
use crate::report::{Outcome, Report, bar, explain};
use crate::secrets::query_of;

/// A whole and verified backup in a temporary file.
pub(crate) struct Spooled {
    pub(crate) file: File,
    pub(crate) report: Report,
    pub(crate) info: BackupInfo,
    /// Whether `--force` or `--part` has left something out.
    pub(crate) is_subset: bool,
}

/// Returns `place` if it is meant as a URL. A mistyped one counts too, and is refused later: as a
/// path, it would put its secret into a message or into the name of a file.
pub(crate) fn url_of(place: &Path) -> Option<&str> {
    let text = place.to_str()?;
    let (scheme, rest) = text.trim_start().split_once(':').unwrap_or_default();
    // A single letter is a drive of Windows.
    let has_scheme =
        scheme.eq_ignore_ascii_case("s3") || scheme.len() > 1 && rest.starts_with("//");
    (has_scheme || query_of(text).is_some() && !place.exists()).then_some(text)
}

pub(crate) async fn backup(url: &str, cluster: &Cluster, is_forced: bool) -> Outcome {
    // A wrong bucket or key shows before the cluster does any work.
    let directory = Backups::from_url(url)?;
    let earlier = names_of(&directory.list().await?);
    if let Some(object) = directory.named().await? {
        return Err(format!("{} is an object: name a directory for the backups", object.url).into());
    }

    let Spooled { mut file, report, info, is_subset } =
        Hosts::connect(cluster).await?.spool(is_forced).await?;

    #[expect(clippy::disallowed_methods, reason = "the name must differ between processes")]
    let random = quorate::quorate_core::system::random();
    let name = BackupName::after(&earlier, &info, is_subset, random).to_string();

    let bytes = file.metadata()?.len();
    file.rewind()?;
    let source = bar("uploading", Some(bytes)).wrap_read(file);
    let stored = directory.upload(&name, source, bytes, interrupted()).await?;
    with_url(Ok(report), &stored)
}

pub(crate) async fn verify(url: &str) -> Outcome {
    let directory = Backups::from_url(url)?;
    let newest = candidates_for_newest(&directory).await?.remove(0);
    let file = download(&directory, &newest).await?;
    with_url(backups::verify_from(file), &newest)
}

pub(crate) async fn restore(node: &StoppedNode, url: &str, is_forced: bool) -> Outcome {
    let (file, chosen) = download_last(url).await?;
    let restored = backups::restore_from(node, file.try_clone()?, Some(file), is_forced).await;
    with_url(restored, &chosen)
}

/// Downloads the object that `url` names, or the last backup in that directory.
pub(crate) async fn download_last(url: &str) -> Outcome<(File, StoredBackup)> {
    let directory = Backups::from_url(url)?;
    let choices = candidates_for_newest(&directory).await?;

    // After a loss, a timer may have saved a new and empty cluster.
    let [chosen] = &choices[..] else {
        let urls: String = choices.iter().map(|it| format!("\n{}", it.url)).collect();
        let problem = "the backups are of several clusters, their dates are out of order, or the \
                       last one lacks a host";
        return Err(format!("{problem}: pass the URL of one. The last ones are:{urls}").into());
    };
    Ok((download(&directory, chosen).await?, chosen.clone()))
}

pub(crate) fn temporary_file() -> Result<File, TransferError> {
    Ok(tempfile::tempfile()?)
}

/// Returns at least one backup, the last one first. If the URL names an object, that is the only
/// one.
async fn candidates_for_newest(directory: &Backups) -> Outcome<Vec<StoredBackup>> {
    if let Some(object) = directory.named().await? {
        return Ok(vec![object]);
    }

    let stored = directory.list().await?;
    let names = BackupName::candidates_for_last(&names_of(&stored));
    let find = |name: &BackupName| stored.iter().find(|it| it.name == name.to_string()).cloned();
    let candidates = Vec::from_iter(names.iter().filter_map(find));
    if candidates.is_empty() {
        return Err(
            "there is no complete backup at this URL: check the prefix, or name an object".into()
        );
    }
    Ok(candidates)
}

fn names_of(objects: &[StoredBackup]) -> Vec<BackupName> {
    objects.iter().filter_map(|object| BackupName::parse(&object.name)).collect()
}

async fn download(directory: &Backups, backup: &StoredBackup) -> Outcome<File> {
    let mut file = temporary_file()?;
    directory.download(backup, bar("downloading", Some(backup.bytes())).wrap_write(&file)).await?;
    file.rewind()?;
    Ok(file)
}

fn with_url(outcome: Outcome, stored: &StoredBackup) -> Outcome {
    let mut report = outcome.map_err(|error| format!("{}: {}", stored.url, explain(&*error)))?;
    report.text = format!("{}\n{}", stored.url, report.text);
    report.json["url"] = stored.url.as_str().into();
    Ok(report)
}
