//! Backups in a directory of a bucket. They pass through a temporary file that has no name, so a
//! slow bucket does not hold up a node, and a killed program leaves no copy.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Seek as _;
use std::path::Path;
use std::time::SystemTime;

use quorate_object_store::internal::{Backups, StoredBackup, TransferError};

use crate::arguments::{Cluster, StoppedNode};
use crate::backups::{self, date_of, interrupted};
use crate::hosts::Hosts;
use crate::report::{Outcome, Report, bar, explain};
use crate::secrets::query_of;

/// A whole and verified backup in a temporary file.
pub(crate) struct Spooled {
    pub(crate) file: File,
    pub(crate) report: Report,
    pub(crate) time: SystemTime,
    /// The identity of the cluster.
    pub(crate) cluster: String,
    /// Whether `--force` or `--part` has left something out.
    pub(crate) has_omissions: bool,
}

/// An object whose name is `NUMBER_DATE_CLUSTER_RANDOM.backup`, or ends in `.subset` if it has
/// omissions. The number rises with each backup, so that a wrong clock cannot hide a newer one. The
/// random digits keep concurrent backups apart.
struct Numbered {
    number: u64,
    date: String,
    cluster: String,
    has_omissions: bool,
    stored: StoredBackup,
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
    let number = list(&directory).await?.last().map_or(1, |last| last.number.saturating_add(1));
    if let Some(object) = directory.named().await? {
        return Err(format!("{} is an object: name a directory for the backups", object.url).into());
    }

    let Spooled { mut file, report, time, cluster, has_omissions } =
        Hosts::connect(cluster).await?.spool(is_forced).await?;

    let date = date_of(time).replace(['-', ':'], "");
    let extension = if has_omissions { "subset" } else { "backup" };
    #[expect(clippy::disallowed_methods, reason = "the name must differ between processes")]
    let random = quorate::quorate_core::system::random() >> 32;
    let name = format!("{number:08}_{date}_{cluster}_{random:08x}.{extension}");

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
    let directory = Backups::from_url(url)?;
    let choices = candidates_for_newest(&directory).await?;

    // After a loss, a timer may have saved a new and empty cluster.
    let [chosen] = &choices[..] else {
        let urls: String = choices.iter().map(|it| format!("\n{}", it.url)).collect();
        let problem = "the backups are of several clusters, or their dates are out of order";
        return Err(format!("{problem}: pass the URL of one. The last ones are:{urls}").into());
    };

    let file = download(&directory, chosen).await?;
    let restored = backups::restore_from(node, file.try_clone()?, Some(file), is_forced).await;
    with_url(restored, chosen)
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

    let mut backups = list(directory).await?;
    backups.retain(|backup| !backup.has_omissions);
    let Some(latest) = backups.iter().max_by_key(|backup| &backup.date) else {
        return Err(
            "there is no complete backup at this URL: check the prefix, or name an object".into()
        );
    };

    let mut clusters = BTreeSet::new();
    let mut candidates = Vec::new();
    for backup in backups.iter().rev() {
        let is_last_of_cluster = clusters.insert(&backup.cluster);
        // Dates and numbers disagree after a wrong clock, or a copy from another directory.
        if is_last_of_cluster || backup.stored.name == latest.stored.name {
            candidates.push(backup.stored.clone());
        }
    }
    Ok(candidates)
}

/// Returns the backups of a directory, oldest first.
async fn list(directory: &Backups) -> Outcome<Vec<Numbered>> {
    let mut backups = Vec::from_iter(directory.list().await?.into_iter().filter_map(parse_name));
    backups.sort_by_key(|backup| (backup.number, backup.date.clone()));
    Ok(backups)
}

fn parse_name(stored: StoredBackup) -> Option<Numbered> {
    let (stem, extension) = stored.name.rsplit_once('.')?;
    let [number, date, cluster, _random] = Vec::from_iter(stem.split('_'))[..] else { return None };
    let has_omissions = match extension {
        "backup" => false,
        "subset" => true,
        _ => return None,
    };
    Some(Numbered {
        number: number.parse().ok()?,
        date: date.to_owned(),
        cluster: cluster.to_owned(),
        has_omissions,
        stored,
    })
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
