//! The faults. None of them excuses a lost write, except in the account on a lost disk.

use std::time::Duration;

use quorate::NodeId;
use quorate_sim::Disk;

use super::deployment::{DISKS, Deployment};
use super::{HOSTS, PARTS};

impl Deployment {
    /// Gives one machine after the other a program with these `parts`.
    pub(super) fn roll_out(&mut self, parts: &[&'static str]) {
        let mut order = HOSTS;
        order.rotate_left(self.pick(&[0, 1, 2]));
        for id in order {
            self.crash(id);
            self.programs.insert(id, parts.to_vec());
            self.start(id);
            if self.pick(&[false, true]) {
                self.fail_power(id);
            }
            self.inject_faults(1);
        }
        self.inject_faults(2);
    }

    pub(super) fn inject_faults(&mut self, count: u32) {
        for _ in 0..count {
            self.pause();
            let id = self.pick(&HOSTS);
            match self.random.below(16) {
                0 => self.crash(id),
                1 | 2 => self.fail_power(id),
                3 => self.restart_all(|_| {}),
                4 | 5 => self.disturb_links(id),
                6 => self.fill_disks(id),
                7..=10 => self.begin_backup(id),
                _ => self.heal(),
            }
        }
    }

    /// All hosts run for a while without the volumes of one part.
    pub(super) fn unmount_part(&mut self) {
        let part = self.pick(&PARTS);
        let volumes = HOSTS.map(|id| (id, self.world.disk(id, part)));
        self.restart_all(|deployment| {
            deployment.note(format!("`{part}` is unmounted"));
            for id in HOSTS {
                deployment.world.mount(id, part, Disk::new());
            }
        });
        self.heal();
        self.world.pass(2);
        self.inject_faults(1);

        self.restart_all(|deployment| {
            deployment.note(format!("`{part}` is mounted"));
            for (id, volume) in volumes {
                deployment.world.mount(id, part, volume);
            }
        });
    }

    /// One machine loses one of its directories, or all.
    pub(super) fn lose_disk(&mut self) {
        let id = self.pick(&HOSTS);
        let one = [self.pick(&DISKS)];
        let names = self.pick(&[&one[..], &one, &DISKS]);

        self.crash(id);
        self.note(format!("n{id} loses {names:?}"));
        self.world.lose(id, names);
        if names.contains(&"bank") {
            self.ledger.lock().lost_account = Some(id);
        }
        self.start(id);
    }

    /// Cuts the power between two operations of a disk, which no crash between two tasks does.
    fn fail_power(&mut self, id: u64) {
        let name = self.pick(&DISKS);
        let limit = self.pick(&[8, 60]);
        let changes = self.random.below(limit);
        self.note(format!("`{name}` of n{id} loses its power after {changes} changes"));
        self.world.disk(id, name).cut_power_after(changes);

        self.start(id);
        self.pause();
        self.crash(id);
        self.start(id);
    }

    fn restart_all(&mut self, while_down: impl FnOnce(&mut Self)) {
        for id in HOSTS {
            self.crash(id);
        }
        while_down(self);
        for id in HOSTS {
            self.start(id);
        }
    }

    fn disturb_links(&mut self, id: u64) {
        let [one, next, last] = [id, id % 3 + 1, (id + 1) % 3 + 1].map(NodeId);
        let network = self.world.network.clone();
        match self.random.below(3) {
            0 => {
                self.note(format!("the connections of {one} and {next} are reset"));
                network.reset(one, next);
            }
            1 => {
                self.note(format!("the link from {one} to {next} is cut"));
                network.cut(one, next);
            }
            _ => {
                self.note(format!("{one} is isolated"));
                for peer in [next, last] {
                    network.cut(one, peer);
                    network.cut(peer, one);
                }
            }
        }
    }

    fn fill_disks(&mut self, id: u64) {
        self.note(format!("the disks of n{id} are full"));
        for disk in self.disks(id) {
            disk.set_capacity(self.pick(&[0, disk.used_bytes(), disk.used_bytes() + 100]));
        }
    }

    /// Short pauses end within a handshake or a bootstrap, and long ones after an election.
    fn pause(&mut self) {
        let max_micros = self.pick(&[20_000, 200_000, 1_000_000, 4_000_000]);
        self.world.time.advance(Duration::from_micros(self.random.below(max_micros)));
    }
}
