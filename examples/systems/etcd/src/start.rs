//! Starts the members of this process, and stops them.

mod ports;
mod restore;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use quorate::StopError;
use quorate_systems::{Failure, Interrupt, Layout, Site, Spread, System, report, say, with_causes};
use tokio::task::JoinSet;
use tracing::warn;

use self::ports::Ports;
use self::restore::Backup;
use crate::arguments::Url;
use crate::member::{self, Member, PART, Settings};
use crate::{Arguments, demo, wire};

/// Runs the program with the arguments of this process, until it is interrupted or a member fails.
pub fn run() -> ExitCode {
    let arguments = match Arguments::read() {
        Ok(arguments) => arguments,
        Err(reason) => {
            report(format_args!("error: {reason}"));
            return ExitCode::FAILURE;
        }
    };
    quorate_systems::run(&arguments.common, demo::run, async |it| serve(&arguments, it).await)
}

async fn serve(arguments: &Arguments, mut interrupt: Interrupt) -> Result<(), Failure> {
    for remark in &arguments.remarks {
        warn!("{remark}");
    }
    let mut ports = Ports::open(arguments)?;
    let system = System {
        name: "mini-etcd",
        main_part: PART,
        has_main_subdirectory: false,
        founds_at_start: true,
        port: 2379,
        authenticates_clients: arguments.authenticates_clients(),
        spread: Spread::Ports,
    };
    let backup = arguments.restore.as_deref().map(|file| Backup::check(file, system, arguments));
    let backup = backup.transpose()?;

    let mut layout = Layout::open(&arguments.common, system)?;
    for site in &mut layout.sites {
        site.main_part().cluster = arguments.cluster;
        member::tune(&mut site.config, arguments.max_client_requests.into());
        let listen = arguments.placement.listen_peer_urls.as_ref();
        site.config.listen = listen.map(|url| url.address.clone());
    }
    if arguments.recover {
        return restore::recover(&mut layout.sites[0]).await;
    }

    let mut members = Vec::new();
    let running = async {
        let mut endings = Vec::new();
        for mut site in layout.sites.drain(..) {
            if let Some(backup) = backup {
                backup.restore(&mut site)?;
            }

            let (member, tasks) = start_member(arguments, site, &mut ports).await?;
            members.push(Arc::clone(&member));
            endings.push(wait_for_end(member, tasks));
        }
        greet(&members, arguments);
        tokio::select! {
            ended = try_join_all(endings) => ended.map(drop),
            // The ports stay open meanwhile, so that open requests get their answers.
            () = async { interrupt.wait().await; stop(&members).await; } => Ok(()),
        }
    };
    let result = running.await;
    stop(&members).await;
    result
}

async fn start_member(
    arguments: &Arguments,
    site: Site,
    ports: &mut Ports,
) -> Result<(Arc<Member>, JoinSet<()>), Failure> {
    let address = site.reachable_address()?;
    // With etcd's own flags for TLS, the ports for clients alone decide, as in etcd.
    let needs_certificate = site.requires_tls() && arguments.common.peer_tls.is_none();
    let host = site.start_host().await?;
    let Site { config, data, listener, .. } = site;
    let ports = ports.take(listener);

    let own_url = Url { has_tls: ports[0].tls.is_some(), address };
    let settings = Settings {
        name: arguments.name.clone().unwrap_or_else(|| format!("n{:x}", config.node.0)),
        client_urls: arguments.client_urls.clone().unwrap_or_else(|| own_url.to_string()),
        has_peer_tls: config.tls.is_some(),
        may_clients_change_members: !needs_certificate || arguments.authenticates_all_clients(),
        quota_bytes: arguments.quota_backend_bytes,
        history_bytes: arguments.history_bytes,
        max_client_requests: arguments.max_client_requests.into(),
        progress_interval: arguments.watch_progress_notify_interval,
    };
    let mut tasks = JoinSet::new();
    let member = Member::start(host, settings, &mut tasks).await?;
    let served = Arc::clone(&member);
    tasks.spawn(async move {
        // If the peers run as another cluster, serving alone would split the brain.
        restore::add_peers(&served, &data, &config.peers).await;
        join_all(ports.into_iter().map(|port| wire::serve(Arc::clone(&served), port))).await;
    });
    Ok((member, tasks))
}

fn greet(members: &[Arc<Member>], arguments: &Arguments) {
    let mut urls = Vec::new();
    for member in members {
        let Settings { name, client_urls, .. } = &member.settings;
        say(format_args!("{name}  {client_urls}"));
        urls.push(client_urls.as_str());
    }
    let certificates = match (&arguments.cert_file, &arguments.trusted_ca_file) {
        (None, _) => "",
        (Some(_), None) => " --cacert FILE",
        (Some(_), Some(_)) => " --cacert FILE --cert FILE --key FILE",
    };
    let urls = urls.join(",");
    say(format_args!("try: etcdctl --endpoints {urls}{certificates} put greeting hello"));
}

/// Waits until the node has ended, and then ends its `tasks`.
async fn wait_for_end(member: Arc<Member>, tasks: JoinSet<()>) -> Result<(), Failure> {
    let name = &member.settings.name;
    match member.node().stopped().await {
        Ok(()) => {}
        Err(StopError::Removed) => warn!("{name}: removed from the cluster"),
        Err(error) => return Err(format!("{name}: {}", with_causes(&error)).into()),
    }
    tokio::time::sleep(LAST_ANSWERS).await;
    drop(tasks);
    Ok(())
}

async fn stop(members: &[Arc<Member>]) {
    join_all(members.iter().map(|member| member.host.stop())).await;
}

/// The time that a removed member has to answer the request for its removal.
const LAST_ANSWERS: Duration = Duration::from_millis(200);
