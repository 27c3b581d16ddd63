//! Chooses the ports of all processes, and writes their settings.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;

use quorate_systems::{Failure, Ports, bind};

use super::Options;
use super::network::Network;
use crate::plan::{Name, Port, Tier};
use crate::process::{Callee, Gossip, Settings};
use crate::proxy::Authority;

pub(super) struct Wiring {
    settings: BTreeMap<Name, Settings>,
    /// A killed process finds its ports free when it returns.
    _reserved: Vec<Ports>,
}

impl Wiring {
    pub(super) fn new(options: &Options, data: &Path, network: &Network) -> Result<Self, Failure> {
        let authority = Authority::new()?;
        let mut wiring = Self { settings: BTreeMap::new(), _reserved: Vec::new() };
        for name in Name::all() {
            let reserved = Ports::reserve(Port::ALL.len())?;
            let mut ports: BTreeMap<_, _> =
                Port::ALL.into_iter().zip(reserved.addresses().iter().copied()).collect();
            if name == Name::BALANCER && options.listen.port() != 0 {
                // A port in use is reported here, and not in the log of the balancer.
                drop(bind(options.listen)?);
                ports.insert(Port::Service, options.listen);
            }
            let settings = Settings {
                name,
                directory: data.join(name.to_string()),
                ports,
                callees: Vec::new(),
                identity: name.tier.is_proxy().then(|| authority.issue(name.tier)).transpose()?,
                gossip: None,
                zipkin: options.zipkin.clone(),
                is_failing: false,
            };
            wiring.settings.insert(name, settings);
            wiring._reserved.push(reserved);
        }
        wiring.connect(network)?;
        wiring.connect_gossip(network)?;
        Ok(wiring)
    }

    pub(super) fn settings(&self, name: Name) -> &Settings {
        &self.settings[&name]
    }

    pub(super) fn address(&self, name: Name, port: Port) -> SocketAddr {
        self.settings[&name].ports[&port]
    }

    /// Returns the processes of a tier, with addresses that no fault of a link concerns.
    pub(super) fn direct(&self, tier: Tier) -> impl Iterator<Item = Callee> {
        let callee = |name| Callee { name, address: self.address(name, Port::Service) };
        tier.processes().into_iter().map(callee)
    }

    fn connect(&mut self, network: &Network) -> Result<(), Failure> {
        for caller in Name::all() {
            let mut callees = Vec::new();
            for name in Name::all() {
                if let Some(port) = caller.port_at(name) {
                    let address = network.relay(caller, name, self.address(name, port))?;
                    callees.push(Callee { name, address });
                }
            }
            self.settings.entry(caller).and_modify(|settings| settings.callees = callees);
        }
        Ok(())
    }

    fn connect_gossip(&mut self, network: &Network) -> Result<(), Failure> {
        let members: BTreeSet<_> = Name::all().into_iter().filter(|it| it.tier.gossips()).collect();
        let ports = network.relay_gossip(&members)?;
        let seeds: Vec<_> = Tier::Cache.processes().iter().map(|name| ports[name].relay).collect();
        let mut key = [0; 32];
        getrandom::fill(&mut key).map_err(|error| error.to_string())?;
        let keyring: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
        for (name, ports) in ports {
            let gossip = Gossip {
                listen: ports.own,
                advertised: ports.relay,
                seeds: seeds.clone(),
                keyring: keyring.clone(),
            };
            self.settings.entry(name).and_modify(|settings| settings.gossip = Some(gossip));
        }
        Ok(())
    }
}
