//! Restores and recoveries, which change the directory of a stopped host.
//!
//! Both leave files for the next start, because only the program knows the types of its parts.
//!
//! ```text
//! NAME/RESTORE.logs    an image, from which the host makes the logs of the part
//! NAME/RESTORE.state   a backup of `quorate`, from which the part makes a cluster of one
//! NAME/REGROW          the members that this cluster of one has yet to add, such as `2,3`;
//!                      the own id stays among them until the other hosts agree to the restore
//! host.recover         lines with a part, or `*` for all, and `survivor` or `loss`
//! ```

mod resume;

use std::collections::BTreeSet;
use std::io::{self, Read, Seek};
use std::time::UNIX_EPOCH;

use quorate_core::{Disk as _, File as _, NodeId};
use quorate_wal::data_dir::{DataDir, Place};

use super::admin::Selection;
use super::backup::{Block, BlockReader, Form, Section};
use super::bootstrap::list;
use super::catalog::members_text;
use super::context::Disks;
use super::opening::has_data;
use super::part_file::PartFile;
use super::preamble::check_part_name;
use super::root::Root;
use crate::runtime::background_runtime;
use crate::{AdminError, BackupInfo, HostBuilder, HostConfig, StartError};

pub use self::resume::Recovery;
pub(super) use self::resume::{Recoveries, import_restored, read_regrowing};

impl HostBuilder {
    /// Restores the share of this host from a [backup](crate::Host::backup): the named `parts`, or
    /// all if there are none. Blocks. Call it for each stopped host, and then start them.
    ///
    /// The whole backup is verified first. A restore that was interrupted can be repeated. The disk
    /// needs room for the data twice, until the parts have started.
    ///
    /// A `Node` begins as a cluster of one at its lowest member, which adds the other hosts as
    /// voters. It serves once most of them run with the same backup. All other parts need hosts
    /// with the same ids as before, at any addresses.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the backup is not whole, or a part has data. No part has changed then.
    pub fn restore(
        self,
        mut backup: impl Read + Seek,
        parts: &[&str],
    ) -> Result<BackupInfo, AdminError> {
        let mut outline = BlockReader::open(&mut backup)?.into_outline()?;
        let selection = Selection::of(parts);
        selection
            .check(outline.info.parts.keys().map(String::as_str))
            .map_err(AdminError::failed)?;
        outline.info.parts.retain(|name, _| selection.includes(name));

        let (config, disks) = self.into_disks()?;
        let mut root = Root::open(&config, &disks)?;
        for section in outline.sections.iter().filter(|it| selection.includes(&it.file.name)) {
            check_restorable(section, &config, &disks.of_part(&section.file.name)?)?;
        }

        // First, so that after an interruption no part of the backup can bootstrap without data.
        root.catalog.merge(&outline.catalog);
        let time = outline.info.time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        for name in outline.info.parts.keys() {
            root.catalog.note_restore(name, millis);
        }
        root.catalog.save(&disks.of_host()?)?;

        backup.rewind()?;
        let mut blocks = BlockReader::open(backup)?;
        let mut block = blocks.next_block()?;
        loop {
            block = match block {
                Block::Section(it) if selection.includes(&it.file.name) && is_for(&it, &config) => {
                    let directory = DataDir::create(disks.of_part(&it.file.name)?)?;
                    copy_section(it, &config, &mut blocks, &directory)?
                }
                Block::End { .. } => return Ok(outline.info),
                _ => blocks.next_block()?,
            };
        }
    }

    /// Makes the next start continue with the data that are left: for the named `parts`, or for all
    /// if there are none. Writes that only the lost disks had are gone. Blocks.
    ///
    /// If most disks are lost, stop all hosts, and keep only the directory of the `survivor`. Call
    /// this for each host, start them, and [add](crate::Host::add) the empty ones.
    ///
    /// Without a `survivor`, this host only accepts that it has lost data of which no peer has a
    /// copy, as those of a `Participant`. The other hosts keep running.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the host runs, has no such part, or is a survivor without data.
    pub fn recover(self, survivor: Option<NodeId>, parts: &[&str]) -> Result<(), AdminError> {
        if let Some(unknown) = survivor.filter(|node| !self.config.peers.contains_key(node)) {
            return Err(AdminError::failed(format!("{unknown} is not among the `peers`")));
        }
        for name in parts {
            check_part_name(name)?;
        }
        let (config, disks) = self.into_disks()?;
        let root = Root::open(&config, &disks)?;
        let is_survivor = survivor == Some(config.node);
        if is_survivor && root.stored_parts.is_empty() {
            return Err(AdminError::failed("the survivor has no data: check its id, and `data`"));
        }
        if root.catalog.identity.is_some() {
            let known = root.catalog.names_at(config.node);
            Selection::of(parts).check(known).map_err(AdminError::failed)?;
        }

        let directory = DataDir::new(disks.of_host()?.open()?);
        let role = if is_survivor { SURVIVOR } else { "loss" };
        let mut text = directory.read(RECOVER)?.unwrap_or_default();
        for name in if parts.is_empty() { &[ALL_PARTS] } else { parts } {
            text.extend_from_slice(format!("{name} {role}\n").as_bytes());
        }
        Ok(directory.replace(RECOVER, &text)?)
    }

    fn into_disks(self) -> Result<(HostConfig, Disks), StartError> {
        self.config.check()?;
        let runtime =
            self.runtime.map_or_else(background_runtime, Ok).map_err(StartError::Thread)?;
        let disks = Disks::new(&self.config, &runtime, self.open_disk);
        Ok((self.config, disks))
    }
}

fn check_restorable(
    section: &Section,
    config: &HostConfig,
    place: &Place,
) -> Result<(), AdminError> {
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

fn is_for(section: &Section, config: &HostConfig) -> bool {
    match section.form {
        Form::Logs => section.node == config.node,
        Form::State => new_members(section, config).first() == Some(&config.node),
    }
}

/// Returns the members of a restored state: its former ones that still exist, or else all hosts.
fn new_members(section: &Section, config: &HostConfig) -> BTreeSet<NodeId> {
    let hosts: BTreeSet<NodeId> = config.peers.keys().copied().collect();
    let remaining = &section.members & &hosts;
    if remaining.is_empty() { hosts } else { remaining }
}

/// Copies the data of a section into the directory of its part. Returns the block after them.
fn copy_section(
    section: Section,
    config: &HostConfig,
    blocks: &mut BlockReader<impl Read>,
    directory: &DataDir,
) -> Result<Block, AdminError> {
    clear(directory)?;
    for name in [LOGS, STATE, UNFINISHED, REGROW] {
        directory.remove(name)?;
    }

    let disk = directory.place().open()?;
    let copy = disk.create_new(UNFINISHED)?;
    let mut offset = 0;
    let mut block = blocks.next_block()?;
    while let Block::Data(data) = block {
        copy.write_all_at(offset, &data)?;
        offset += data.len() as u64;
        block = blocks.next_block()?;
    }
    copy.sync_data()?;

    let mut file = section.file.clone();
    if section.form == Form::State {
        file.members = new_members(&section, config);
        directory.replace(REGROW, members_text(&file.members).as_bytes())?;
    }
    file.save(&directory.place())?;

    // Until this step, a start finds no data, and holds the part.
    disk.rename(UNFINISHED, if section.form == Form::State { STATE } else { LOGS })?;
    disk.sync_dir()?;
    Ok(block)
}

/// Sets aside the files of a held part, or of an interrupted import.
fn clear(directory: &DataDir) -> io::Result<()> {
    let is_data = |name: &str| ![LOGS, STATE, UNFINISHED, REGROW].contains(&name);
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
const RECOVER: &str = "host.recover";
pub(super) const ALL_PARTS: &str = "*";
const SURVIVOR: &str = "survivor";
