//! The directories of the releases.

use mini_zookeeper::client::{Client, Response, SYNC, children, create, delete, exists, get, set};
use mini_zookeeper::wire::Request;
use quorate_systems::Failure;
use quorate_systems::releases::{self, Release, Subject, Target};

use crate::kit::SEQUENTIAL;

#[test]
fn zookeeper_opens_stored_directories() {
    releases::open_stored::<Ensemble>().unwrap();
}

#[test]
#[ignore = "`cargo xtask compat record` builds the release"]
fn zookeeper_records_missing_directories() {
    releases::record::<Ensemble>(&Release::from_environment().unwrap()).unwrap();
}

pub(crate) struct Ensemble;

impl Subject for Ensemble {
    const PROGRAM: &str = crate::kit::PROGRAM;
    const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");
    const FIRST_PORT: u16 = 32_040;
    const HAS_SNAPSHOTS: bool = true;

    async fn create(target: Target<'_>) -> Result<(), Failure> {
        let mut client = connect(target).await?;
        for path in ["/items", "/replaced"] {
            call(&mut client, create(path, "old", 0)).await?;
        }
        Ok(())
    }

    async fn write(target: Target<'_>, item: u32) -> Result<(), Failure> {
        let mut client = connect(target).await?;
        call(&mut client, create("/items/item-", &Self::value(item), SEQUENTIAL)).await?;
        Ok(())
    }

    async fn fill(target: Target<'_>) -> Result<(), Failure> {
        let mut client = connect(target).await?;
        call(&mut client, create("/filler", &"x".repeat(512 << 10), 0)).await?;
        call(&mut client, delete("/filler")).await?;
        Ok(())
    }

    async fn vary(target: Target<'_>) -> Result<(), Failure> {
        let mut client = connect(target).await?;
        call(&mut client, set("/replaced", "new")).await?;
        call(&mut client, create("/replaced/deleted", "", 0)).await?;
        call(&mut client, delete("/replaced/deleted")).await?;
        Ok(())
    }

    /// Returns the whole tree, with the counters of each node.
    async fn contents(target: Target<'_>) -> Result<Vec<String>, Failure> {
        let mut client = connect(target).await?;
        call(&mut client, SYNC).await?;

        let mut lines = Vec::new();
        let mut paths = vec!["/".to_owned()];
        while let Some(path) = paths.pop() {
            let data = call(&mut client, get(&path, false)).await?.text()?;
            let stat = call(&mut client, exists(&path, false)).await?.stat()?;
            lines.push(format!("{path} {data:?} {stat:?}"));

            for name in call(&mut client, children(&path, false)).await?.names()? {
                paths.push(format!("{}/{name}", path.trim_end_matches('/')));
            }
        }
        lines.sort();
        Ok(lines)
    }
}

async fn connect(target: Target<'_>) -> Result<Client, Failure> {
    Ok(Client::open(target.address, 10_000).await?)
}

/// Returns the response to a request that must succeed. A repeated creation counts as a success.
async fn call<'a>(
    client: &mut Client,
    request: impl Into<Request<'a>>,
) -> Result<Response, Failure> {
    let response = client.call(request).await?;
    match response.error {
        0 | NODE_EXISTS => Ok(response),
        error => Err(format!("the request has failed with the error {error}").into()),
    }
}

const NODE_EXISTS: i32 = -110;
