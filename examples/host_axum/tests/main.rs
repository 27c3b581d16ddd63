//! Operates three processes of the shop, with the settings beside the example.

// The sockets of a process are read from `/proc`.
#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod http;
mod length;
mod load;
mod site;
mod sockets;

use std::fs::{self, File};
use std::process::Command;

use quorate_harness::{copy_directory, find_program, wait};

use crate::load::Load;
use crate::site::{NODES, Site};

#[test]
#[ignore = "campaign"]
fn nothing_is_lost_by_kills_and_a_restore() {
    kill_and_restore(Site::new(None));
}

#[test]
#[ignore = "campaign"]
fn nothing_is_lost_behind_nginx() {
    if let Some(nginx) = find_program("nginx", "nginx", "REQUIRE_NGINX", &["/usr/sbin".into()]) {
        kill_and_restore(Site::new(Some(&nginx)));
    }
}

/// The shop opens its parts before it serves, so no peer can dial it while it starts.
#[test]
#[ignore = "campaign"]
fn an_old_copy_is_rebuilt_on_the_port_of_the_server() {
    let mut site = Site::new(None);
    site.found();
    assert_monitored(&site);

    let poll = site.path("data/n3/poll");
    site.kill(3);
    copy_directory(&poll, &site.path("copy")).unwrap();
    site.start(3);
    assert_monitored(&site);

    site.kill(3);
    fs::remove_dir_all(&poll).unwrap();
    fs::rename(site.path("copy"), &poll).unwrap();
    site.start(3);
    let has_stopped = || match http::get(site.address(3), "/livez") {
        Err(answer) if answer.contains("start the node again") => Ok(()),
        other => Err(format!("{other:?}")),
    };
    wait::until(60, has_stopped).unwrap();

    site.kill(3);
    site.start(3);
    wait::until(60, || site.quorate("health")).unwrap();
    assert!(poll.join("set-aside-1").exists());
}

fn kill_and_restore(mut site: Site) {
    site.found();
    assert_monitored(&site);

    let load = Load::new(NODES.map(|id| site.address(id)));
    load.during(|load| {
        for id in NODES {
            load.progress();
            site.kill(id);
            site.start(id);
        }
        load.progress();
    });
    assert_monitored(&site);
    load.assert_kept(&load.tallies());

    let before_backup = load.during(|load| {
        load.progress();
        let tallies = load.tallies();
        site.quorate("backup shop.bak").unwrap();
        load.progress();
        tallies
    });
    for id in NODES {
        site.kill(id);
    }
    fs::remove_dir_all(site.path("data")).unwrap();

    for id in NODES {
        site.quorate(&format!("restore shop.bak --config n{id}.toml")).unwrap();
    }
    for id in NODES {
        site.start(id);
    }
    assert_monitored(&site);
    load.assert_kept(&before_backup);

    load.during(Load::progress);
    site.terminate_all();
}

/// Checks that each process has one port, and shows all its parts there.
fn assert_monitored(site: &Site) {
    let status = wait::until(60, || site.quorate("status")).unwrap();
    for id in NODES {
        assert_eq!(sockets::listening(site.process(id)), [("tcp", site.own_address(id).port())]);

        let metrics = http::get(site.address(id), "/metrics").unwrap();
        for part in ["poll", "carts", "bank", "members"] {
            let cells = [part, &format!("n{id}"), "ready"];
            let is_row = |row: &str| cells.iter().all(|cell| row.split(' ').any(|it| it == *cell));
            assert!(status.lines().any(is_row), "{cells:?}: {status}");
            assert!(metrics.contains(&format!("part=\"{part}\"")), "{part}: {metrics}");
        }
        assert_valid_metrics(site, &metrics);

        let all_members = || match http::get(site.address(id), "/members")? {
            members if members == "n1\nn2\nn3\n" => Ok(()),
            members => Err(members),
        };
        wait::until(60, all_members).unwrap();
    }
}

fn assert_valid_metrics(site: &Site, metrics: &str) {
    let Some(promtool) = find_program("promtool", "prometheus", "REQUIRE_PROMTOOL", &[]) else {
        return;
    };

    fs::write(site.path("metrics"), metrics).unwrap();
    let input = File::open(site.path("metrics")).unwrap();
    let output = Command::new(promtool).args(["check", "metrics"]).stdin(input).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
