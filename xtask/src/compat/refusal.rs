//! Upgrades a cluster of release 0.1.2 one node at a time, against the advice of the changelog.

use super::build::Builder;
use super::cases::{Case, Report};
use super::cluster::Cluster;
use super::contents::{self, Match};
use super::entry_point::EntryPoint;
use super::program::{Hosting, Program};
use super::release::Release;

pub(super) fn check(builder: &Builder<'_>, report: &Report<'_>) -> Result<(), String> {
    let today = builder.today()?;
    let released = builder.released(Release::V0_1_2)?;
    for (hosting, place) in [(Hosting::Alone, ""), (Hosting::Hosted, " on a host")] {
        let mut cases = Vec::new();
        for entry_point in ENTRY_POINTS.map(EntryPoint::named) {
            cases.push(Case {
                name: format!("refusal at {}{place}", entry_point.name),
                entry_point,
            });
        }
        cases.retain(|case| report.wants(&case.name));

        report.run_clusters(builder, &cases, |case, cluster| {
            let program = |build| Program { hosting, ..Program::new(case.entry_point, build) };
            upgrade(cluster, [program(&released), program(&today)])
        });
    }
    Ok(())
}

fn upgrade<'a>(cluster: &mut Cluster<'a>, [old, new]: [Program<'a>; 2]) -> Result<String, String> {
    cluster.start_all(3, old.bootstrapping())?;
    let mut written = contents::write_early_keys(cluster)?;
    contents::expect(cluster, &written, Match::Values)?;

    // A single new node is refused, and can return to the release.
    restart(cluster, 3, new)?;
    expect_advice(cluster, 3)?;
    contents::put(cluster, &mut written, "beside-one-new", "value")?;
    restart(cluster, 3, old)?;
    contents::expect(cluster, &written, Match::Values)?;

    // Two new nodes serve without the old one.
    for node in [1, 2] {
        restart(cluster, node, new)?;
    }
    expect_advice(cluster, 1)?;
    contents::write_late_keys(cluster, &mut written)?;

    restart(cluster, 3, new)?;
    contents::expect(cluster, &written, Match::Values)?;
    Ok(format!("new nodes name the upgrade step, and all end with the {} keys", written.len()))
}

fn restart<'a>(cluster: &mut Cluster<'a>, node: u64, program: Program<'a>) -> Result<(), String> {
    cluster.kill(node);
    cluster.start(node, program)
}

fn expect_advice(cluster: &Cluster<'_>, node: u64) -> Result<(), String> {
    cluster.retry(|| {
        let report = cluster.request(node, &["report"])?;
        if report.contains("release 0.1") && report.contains("stop all") {
            return Ok(());
        }
        Err(format!("n{node} does not name the upgrade step: {report}"))
    })
}

/// The entry points that serve with two of three nodes. Those built on `Node` are left out.
const ENTRY_POINTS: [&str; 6] = ["node", "shards", "replicated", "register", "replica", "store"];
