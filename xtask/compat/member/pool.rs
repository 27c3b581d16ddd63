//! `Cluster` and `Pool`, which store nothing. A write sets a gossiped key of this member.

use std::future;

use quorate_pool::quorate_membership::{Cluster, Config};
use quorate_pool::quorate_transport::Tokio;
use quorate_pool::quorate_transport::rpc::{Request, Server};
use quorate_pool::{Call, Pool};

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;

pub(crate) struct Gossip {
    cluster: Cluster,
    pool: Pool<Tokio>,
    _server: Server,
}

impl Adapter for Gossip {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let node = arguments.node();
        let peers = arguments.peers();
        let address = peers[&node].parse()?;
        let answer = move |_: Request| future::ready(node.to_string());
        let server = Server::start(Tokio, address, answer)?;

        // Gossip uses UDP, and calls use TCP. The metadata tells pools where the server listens.
        let mut config = Config::new(node, address);
        config.metadata = address.to_string().into();
        if arguments.entry_points[0] == "encrypted-pool" {
            config.keyring = Some("5a".repeat(32).parse()?);
        }
        let cluster = Cluster::start(config, &Vec::from_iter(peers.into_values()).join(","))?;

        let pool = Pool::new(Tokio, cluster.changes());
        Ok(Self { cluster, pool, _server: server })
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        match value {
            Some(value) => self.cluster.set(key, value.to_owned().into())?,
            None => self.cluster.remove(key),
        }
        Ok(())
    }

    /// Returns the gossiped keys of all members.
    async fn contents(&self) -> Result<Contents> {
        let mut contents = Contents::new();
        for member in self.cluster.members() {
            for (key, value) in self.cluster.keys(member.node) {
                contents.insert(key, value.escape_ascii().to_string());
            }
        }
        Ok(contents)
    }

    /// `route KEY..` calls the member of each key, and returns their names.
    async fn answer(&self, words: &[&str]) -> Result<String> {
        let ["route", keys @ ..] = words else {
            return Err(format!("unknown request {words:?}").into());
        };

        let mut names = Vec::new();
        for key in keys {
            let response = self.pool.call(Call::new("name").key(key)).await?;
            names.push(response.body.escape_ascii().to_string());
        }
        Ok(names.join(" "))
    }
}
