//! Restore and recovery, which prepare the directory of a stopped host.
//!
//! A restore brings back the data of a backup, and a recovery continues with the data that is left.
//! Only the application knows the types of its parts, so both just leave files for the next start,
//! where `restore/resume.rs` finishes the job.
//!
//! ```text
//! NAME/RESTORE.logs    a log image, from which the host recreates the part's logs
//! NAME/RESTORE.state   a `Node` backup, from which the part starts as a single-node cluster
//! NAME/REGROW          members such as `1,2,3`; with this node, it says that the other hosts have
//!                      yet to confirm the restore
//! NAME/RECOVERING      empty; a part without peers has yet to store that its data may be old
//! host.recover         lines with a part name (`*` for all), then `survivor`, `loss` or `anew`;
//!                      `_host` stands for the record; a line stays until its part has recovered
//! ```

mod online;
mod resume;

use std::collections::BTreeSet;
use std::io::{self, Read, Seek};

use quorate_core::{Disk as _, File as _, NodeId};
use quorate_transport::any_runtime::background_runtime;
use quorate_transport::directory::StartError;
use quorate_wal::data_dir::{DataDir, HOST_DIRECTORY, Place};

use super::admin::Selection;
use super::backup::{Block, BlockReader, Form, Outline, Section};
use super::bootstrap::list;
use super::catalog::members_text;
use super::disks::Disks;
use super::opening::has_data;
use super::part_file::PartFile;
use super::preamble::check_part_name;
use super::record::Version;
use super::root::HostDirectory;
use crate::server::{AdminError, BackupInfo, Config, HostBuilder};

pub(super) use self::online::{RestoreStep, Resumed, Staged, resume_restore};
pub use self::resume::Recovery;
pub(super) use self::resume::{Recoveries, import_restored, is_restore_unconfirmed, mark_recovery};

impl HostBuilder {
    /// Restores this host's data from a [backup](crate::Host::backup). An empty `parts` selects all
    /// parts. This call blocks. Run it on every host while they are stopped, and then start them.
    /// [`Host::restore`](crate::Host::restore) does the same for all hosts at once.
    ///
    /// The whole backup is verified first, and an interrupted restore can be retried. Until the
    /// parts have started, the disk needs room for two copies of the data.
    ///
    /// The hosts serve once a majority of them, with the lowest id, runs with the same backup.
    /// After a restore of all parts, they are a new cluster, which refuses the former directories.
    /// A `Node` restarts on its member with the lowest id, and then adds the others as voters.
    /// Parts without Raft need hosts with the same ids as before, but the addresses may differ.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the backup is corrupt, or a part already has data. In both cases, no part
    /// has been changed.
    pub fn restore(
        self,
        backup: impl Read + Seek,
        parts: &[&str],
    ) -> Result<BackupInfo, AdminError> {
        let verified = Verified::read(backup, parts)?;
        let (config, disks) = self.into_disks()?;
        let mut root = HostDirectory::open(&config, &disks)?;
        verified.restore_into(&config, &disks, &mut root)
    }

    /// Makes the next start continue with the data that is left. Writes that were only on the lost
    /// disks are gone. An empty `parts` selects all parts. This call blocks.
    ///
    /// If most disks are lost, stop all hosts, and keep only the directory of the `survivor`. Call
    /// this for each host, and start them in any order. The empty ones then join again. If a
    /// majority still runs a part when the survivor starts, that part is not recovered. The request
    /// stays stored until each part has carried it out.
    ///
    /// With the name `_host` as the only part, the survivor recovers nothing but the list of hosts.
    /// Use that if the parts work, but too few hosts are left to change the members.
    ///
    /// Without a `survivor`, this host only accepts that the parts have lost data: their logs may
    /// be corrupt, old copies, or empty. The other hosts can keep running. A part that is empty at
    /// all hosts begins anew.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the host runs, has no such part, or is a survivor without data.
    pub fn recover(self, survivor: Option<NodeId>, parts: &[&str]) -> Result<(), AdminError> {
        if let Some(unknown) = survivor.filter(|node| !self.config.peers.contains_key(node)) {
            return Err(AdminError::failed(format!("{unknown} is not among the `peers`")));
        }
        let named = Vec::from_iter(parts.iter().copied().filter(|name| *name != HOST_DIRECTORY));
        for name in &named {
            check_part_name(name)?;
        }

        let (config, disks) = self.into_disks()?;
        let root = HostDirectory::open(&config, &disks)?;
        let is_survivor = survivor == Some(config.node);
        if is_survivor && root.stored_parts.is_empty() {
            return Err(AdminError::failed("the survivor has no data: check its id, and `data`"));
        }

        // A wiped host has no catalog against which to check the names.
        if root.catalog.identity.is_some() {
            let known = root.catalog.names_at(config.node);
            Selection::of(&named).check(known).map_err(AdminError::failed)?;
        }

        // Append, so that earlier commands for other parts still apply.
        let directory = DataDir::new(disks.of_host()?.open()?);
        let role = match survivor {
            _ if is_survivor => SURVIVOR,
            Some(_) => LOSS,
            None => ANEW,
        };
        let mut text = directory.read(RECOVER)?.unwrap_or_default();
        for name in if parts.is_empty() { &[ALL_PARTS] } else { &named[..] } {
            text.extend_from_slice(format!("{name} {role}\n").as_bytes());
        }
        if is_survivor {
            text.extend_from_slice(format!("{HOST_DIRECTORY} {SURVIVOR}\n").as_bytes());
        }
        Ok(directory.replace(RECOVER, &text)?)
    }

    pub(super) fn into_disks(self) -> Result<(Config, Disks), StartError> {
        self.config.check()?;
        let runtime =
            self.runtime.map_or_else(background_runtime, Ok).map_err(StartError::Thread)?;
        let disks = Disks::locate(&self.config, &runtime, self.open_disk)?;
        Ok((self.config, disks))
    }
}

/// A backup that has been read once, and is intact.
struct Verified<R> {
    backup: R,
    /// Its `info` has only the selected parts.
    outline: Outline,
    selection: Selection,
}

impl<R: Read + Seek> Verified<R> {
    fn read(mut backup: R, parts: &[&str]) -> Result<Self, AdminError> {
        let mut outline = BlockReader::open(&mut backup)?.into_outline()?;
        let selection = Selection::of(parts);
        selection
            .check(outline.info.parts.keys().map(String::as_str))
            .map_err(AdminError::failed)?;
        outline.info.parts.retain(|name, _| selection.includes(name));
        Ok(Self { backup, outline, selection })
    }

    fn restore_into(
        self,
        config: &Config,
        disks: &Disks,
        root: &mut HostDirectory,
    ) -> Result<BackupInfo, AdminError> {
        let Self { mut backup, outline, selection } = self;
        for section in
            outline.sections.iter().filter(|section| selection.includes(&section.file.name))
        {
            check_restorable(section, config, &disks.of_part(&section.file.name)?)?;
        }

        // A restore of everything founds a new cluster, so that no directory of the former one, or
        // of another restore, can join it.
        let is_in_backup = |name| outline.info.parts.contains_key(name);
        let is_whole = selection.parts.is_empty() && root.stored_parts.keys().all(is_in_backup);
        // Only a restored part marks the catalog as waiting for its new identity.
        let has_parts = !outline.info.parts.is_empty();
        let founds_cluster = root.catalog.awaits_new_identity() || (is_whole && has_parts);

        // Save the catalog first. If the restore is interrupted, it keeps the parts from
        // bootstrapping as new, empty ones.
        root.catalog.identity = root.catalog.identity.or_else(|| root.old_data.as_ref()?.identity);
        root.catalog.merge(&outline.catalog);
        if founds_cluster {
            root.catalog.forget_cluster();
        } else if root.catalog.record().version == Version::default() {
            // Without a decided record, this host may have lost its votes on one.
            root.catalog.agreement.abstains = true;
            root.catalog.agreement.record.insert_founders(&config.peers, false);
        }
        let millis = online::millis_of(&outline.info);
        for name in outline.info.parts.keys() {
            root.catalog.note_restore(name, millis);
        }
        root.catalog.save(&disks.of_host()?)?;

        // Copy the sections that belong to this host.
        backup.rewind()?;
        let mut blocks = BlockReader::open(backup)?;
        let mut block = blocks.next_block()?;
        loop {
            block = match block {
                Block::Section(section)
                    if selection.includes(&section.file.name)
                        && is_for_this_host(&section, config) =>
                {
                    let directory = DataDir::create(disks.of_part(&section.file.name)?)?;
                    copy_section(section, config, &mut blocks, &directory)?
                }
                Block::End { .. } => return Ok(outline.info),
                _ => blocks.next_block()?,
            };
        }
    }
}

/// Fails if the section belongs to an unknown host, or if restoring it would overwrite data.
fn check_restorable(section: &Section, config: &Config, place: &Place) -> Result<(), AdminError> {
    let name = &section.file.name;
    if section.form == Form::Logs && !config.peers.contains_key(&section.node) {
        return Err(AdminError::failed(format!(
            "`{name}` has data of {}, and needs hosts with these ids: correct `peers`, or name \
             other parts",
            list(&section.members)
        )));
    }

    let Some(directory) = DataDir::find(place)? else { return Ok(()) };
    let is_held = PartFile::read(&directory)?.is_some_and(|file| file.is_held);
    if has_data(&directory)? && !is_held && !is_restoring(place)? {
        let path = place.path().display();
        let reason = format!("{path} has data of `{name}`: move it away, or name other parts");
        return Err(AdminError::failed(reason));
    }
    Ok(())
}

/// Returns whether the directory has a backup that its part has yet to import.
pub(super) fn is_restoring(place: &Place) -> io::Result<bool> {
    Ok(place.has(LOGS)? || place.has(STATE)?)
}

/// Returns whether this host restores `section`. A replicated state goes only to the member with
/// the lowest id, which then transfers it to the others.
fn is_for_this_host(section: &Section, config: &Config) -> bool {
    match section.form {
        Form::Logs => section.node == config.node,
        Form::State => new_members(section, config).first() == Some(&config.node),
    }
}

/// Returns the members of a restored state: the previous members that are still hosts, or all hosts
/// if there are none.
fn new_members(section: &Section, config: &Config) -> BTreeSet<NodeId> {
    let hosts: BTreeSet<NodeId> = config.peers.keys().copied().collect();
    let remaining = &section.members & &hosts;
    if remaining.is_empty() { hosts } else { remaining }
}

/// Copies the data of a section into the directory of its part. Returns the first block after it.
fn copy_section(
    section: Section,
    config: &Config,
    blocks: &mut BlockReader<impl Read>,
    directory: &DataDir,
) -> Result<Block, AdminError> {
    clear(directory)?;
    for name in [LOGS, STATE, UNFINISHED, REGROW] {
        directory.remove(name)?;
    }

    // The copy may have filled the disk, which the other parts need too.
    let block = copy_data(blocks, directory).inspect_err(|_| _ = directory.remove(UNFINISHED))?;

    let mut file = section.file.clone();
    if section.form == Form::State {
        file.members = new_members(&section, config);
        directory.replace(REGROW, members_text(&file.members).as_bytes())?;
    }
    file.save(&directory.place())?;

    // The rename commits the restore. Before it, a start finds no data, and holds the part.
    let disk = directory.place().open()?;
    disk.rename(UNFINISHED, if section.form == Form::State { STATE } else { LOGS })?;
    disk.sync_dir()?;
    Ok(block)
}

/// Writes the next blocks of data into the file `UNFINISHED`. Returns the first block after them.
fn copy_data(
    blocks: &mut BlockReader<impl Read>,
    directory: &DataDir,
) -> Result<Block, AdminError> {
    let copy = directory.place().open()?.create_new(UNFINISHED)?;

    let mut offset = 0;
    let mut block = blocks.next_block()?;
    while let Block::Data(data) = block {
        copy.write_all_at(offset, &data)?;
        offset += data.len() as u64;
        block = blocks.next_block()?;
    }
    copy.sync_data()?;
    Ok(block)
}

/// Moves the files left by a held part or an interrupted import into a subdirectory.
fn clear(directory: &DataDir) -> io::Result<()> {
    let is_data = |name: &str| ![LOGS, STATE, UNFINISHED, REGROW, RECOVERING].contains(&name);
    directory.resume_set_aside(is_data)?;
    if has_data(directory)? {
        directory.set_aside(is_data)?;
    }
    Ok(())
}

const LOGS: &str = "RESTORE.logs";
const STATE: &str = "RESTORE.state";
const UNFINISHED: &str = "RESTORE.new";
const REGROW: &str = "REGROW";
const RECOVERING: &str = "RECOVERING";
const RECOVER: &str = "host.recover";
pub(super) const ALL_PARTS: &str = "*";
const SURVIVOR: &str = "survivor";
const LOSS: &str = "loss";
const ANEW: &str = "anew";
