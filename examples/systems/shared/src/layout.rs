//! Turns the arguments into the ports and directories of the nodes in this process.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;

use quorate::host::Founding;
use quorate::{Config, NodeId, TlsStage};
use tempfile::TempDir;
use tokio::net::TcpListener;

use crate::site::HOST;
use crate::{Arguments, Failure, Ports, Site, directory, listener, report};

/// The facts about a system that its layout depends on.
#[derive(Clone, Copy, Debug)]
pub struct System {
    /// The name of the program. Directories store it.
    pub name: &'static str,
    /// The name of the part with Raft, whose members are the nodes. Backups store it.
    pub main_part: &'static str,
    /// Whether that part has a subdirectory with its name, and not the directory of the node.
    pub has_main_subdirectory: bool,
    /// Whether empty nodes found a cluster on any network. Otherwise only those on loopback do.
    pub founds_at_start: bool,
    /// The usual port of the original.
    pub port: u16,
    /// Whether clients must prove who they are.
    pub authenticates_clients: bool,
    /// The way in which the addresses for clients differ among the nodes of one process.
    pub spread: Spread,
}

/// The part of `--listen` that grows from node to node.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Spread {
    /// The port.
    Ports,
    /// The IP address, for clients that assume one port at all nodes.
    Hosts,
}

/// The nodes of this process. Dropping it removes temporary data.
#[derive(Debug, Default)]
pub struct Layout {
    /// The nodes, in the order of their ids.
    pub sites: Vec<Site>,
    lock: Option<quorate_wal::disk::DirectoryLock>,
    temporary: Option<TempDir>,
    reserved: Option<Ports>,
}

impl Layout {
    /// Opens the ports for clients, and then claims the directory.
    ///
    /// # Errors
    ///
    /// If a port is in use or would be exposed, or the directory belongs to another owner.
    pub fn open(arguments: &Arguments, system: System) -> Result<Self, Failure> {
        let usual = format!("127.0.0.1:{}", system.port);
        let listen = resolve(arguments.listen.as_ref().unwrap_or(&usual))?;
        let http = arguments.http.as_deref().map(resolve).transpose()?;
        if !system.authenticates_clients {
            arguments.check_exposure(listen)?;
        }
        let count = if arguments.id.is_some() { 1 } else { arguments.nodes };
        let mut listeners: Vec<TcpListener> = Vec::new();
        for offset in 0..count {
            listeners.push(match (system.spread, listeners.last()) {
                (Spread::Hosts, Some(last)) => bind_next_host(last.local_addr()?)?,
                _ => listener::bind(shifted(listen, offset)?)?,
            });
        }

        let mut layout = Self::default();
        let data = match &arguments.data {
            Some(data) => data.clone(),
            None => layout.temporary.insert(TempDir::with_prefix(system.name)?).path().to_owned(),
        };
        let configs = match arguments.id {
            Some(id) => vec![layout.one_node(arguments, id, &data, system)?],
            None => layout.all_nodes(count.into(), &data, system)?,
        };
        for ((mut config, listener), offset) in configs.into_iter().zip(listeners).zip(0..) {
            let data = config.data.clone();
            config.data.push(HOST);
            config.cluster = system.name.to_owned();
            config.tls = arguments.tls_of(config.node);
            config.trusts_network = arguments.trust_network;
            if let Some(first) = http {
                config.http_address = Some(shifted(first, offset)?.to_string());
            }

            let subdirectory = system.has_main_subdirectory.then(|| data.join(system.main_part));
            let mut site = Site { config, data: data.clone(), listener, system };
            site.main_part().data = subdirectory.or(Some(data));
            layout.sites.push(site);
        }

        if layout.temporary.is_some() {
            report("the data is temporary: pass --data DIR to keep it");
        }
        Ok(layout)
    }

    fn all_nodes(
        &mut self,
        count: usize,
        data: &Path,
        system: System,
    ) -> Result<Vec<Config>, Failure> {
        let noun = if count == 1 { "node" } else { "nodes" };
        self.lock = Some(directory::claim(data, &format!("{count} {noun} of {}", system.name))?);
        let addresses = if self.temporary.is_some() {
            let ports = self.reserved.insert(Ports::reserve(count)?);
            ports.addresses().iter().map(ToString::to_string).collect()
        } else {
            directory::lasting_peers(data, count)?
        };
        let peers: BTreeMap<_, _> = (1..).map(NodeId).zip(addresses).collect();
        let config = |id: &NodeId| Config::new(*id, data.join(id.to_string()), peers.clone());
        Ok(peers.keys().map(config).collect())
    }

    fn one_node(
        &mut self,
        arguments: &Arguments,
        id: NodeId,
        data: &Path,
        system: System,
    ) -> Result<Config, Failure> {
        let mut config = Config::new(id, data, arguments.peers.clone());
        if config.peers.len() < arguments.peers.len() {
            return Err("--peers names an id twice".into());
        }
        let own = config.peers.get(&id);
        let own =
            own.ok_or_else(|| format!("--peers has no address for {:x}, which is --id", id.0))?;
        if arguments.tls_of(id).is_none_or(|tls| tls.stage != TlsStage::Require) {
            arguments.check_exposure(resolve(own)?)?;
        }
        self.lock = Some(directory::claim(data, &format!("node {:x} of {}", id.0, system.name))?);
        if arguments.join {
            config.founding = Founding::Never;
        }
        Ok(config)
    }
}

/// Returns the first address of `HOST:PORT`.
///
/// # Errors
///
/// If it has another form, or the host is unknown.
pub fn resolve(address: &str) -> Result<SocketAddr, Failure> {
    let found = address.to_socket_addrs().ok().and_then(|mut all| all.next());
    Ok(found.ok_or_else(|| format!("cannot resolve `{address}`: pass HOST:PORT"))?)
}

/// Returns the address of the node that comes `offset` places after the one at `first`.
fn shifted(first: SocketAddr, offset: u16) -> Result<SocketAddr, Failure> {
    if first.port() == 0 {
        return Ok(first);
    }
    let port = first.port().checked_add(offset);
    let port = port.ok_or_else(|| format!("too few ports follow {first}: pass a lower one"))?;
    Ok(SocketAddr::new(first.ip(), port))
}

/// Linux has all of 127.0.0.0/8, but macOS has only 127.0.0.1, so the error names the remedies.
fn bind_next_host(last: SocketAddr) -> Result<TcpListener, Failure> {
    let address = next_host(last)?;
    listener::bind(address).map_err(|why| {
        let alias = format!("sudo ifconfig lo0 alias {}", address.ip());
        let remedy = format!("pass --nodes 1, or on macOS add the address with `{alias}`");
        format!("{why}; each node needs its own IP address: {remedy}").into()
    })
}

fn next_host(address: SocketAddr) -> Result<SocketAddr, Failure> {
    if let IpAddr::V4(host) = address.ip() {
        let next = Ipv4Addr::from_bits(host.to_bits().wrapping_add(1));
        if next.is_loopback() {
            return Ok((next, address.port()).into());
        }
    }
    Err("each node needs its own IP address: listen at 127.0.0.1, or pass --nodes 1".into())
}
