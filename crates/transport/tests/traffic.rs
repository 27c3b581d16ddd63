//! Traffic in both directions between two nodes, or between a client and a server. The tests of
//! slow links run it in virtual time and on sockets.

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures::future::{join, try_join, try_join_all};
use quorate_core::{NodeId, Transport as _};
use quorate_transport::rpc::{Client, Request};
use quorate_transport::tcp::Tcp;

/// Each node sends frames of its sizes, and must get those of the other one over one connection.
pub(crate) async fn exchange(nodes: [&Tcp; 2], sizes: [&[usize]; 2]) -> Result<(), String> {
    let send = async |from: usize, to| {
        for (number, size) in sizes[from].iter().enumerate() {
            nodes[from].send(NodeId(to), body(number, *size)).await;
        }
    };
    join(send(0, 2), send(1, 1)).await;
    let receive = async |from: usize| {
        for (number, size) in sizes[from].iter().enumerate() {
            let (_, frame) = nodes[1 - from].recv().await.map_err(|error| error.to_string())?;
            if frame != body(number, *size) {
                return Err(format!("frame {number} of n{} was lost", from + 1));
            }
        }
        Ok(())
    };
    try_join(receive(0), receive(1)).await?;
    match nodes.map(|node| node.stats().sessions) {
        [1, 1] => Ok(()),
        sessions => Err(format!("the nodes needed {sessions:?} connections")),
    }
}

/// The sizes of the bodies of one call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) request_bytes: usize,
    pub(crate) response_bytes: usize,
}

/// Makes all calls at once. They must succeed over one connection to a server that runs [`serve`].
pub(crate) async fn call_all(client: &Client, calls: &[Call]) -> Result<(), String> {
    let call = async |call: &Call| {
        let request = body(call.response_bytes, call.request_bytes);
        match client.call(request, Duration::MAX).await {
            Ok(response) if response.body == body(0, call.response_bytes) => Ok(()),
            Ok(_) => Err(format!("{call:?} has a wrong response")),
            Err(error) => Err(format!("{call:?}: {error}")),
        }
    };
    try_join_all(calls.iter().map(call)).await?;
    match client.stats().connections {
        1 => Ok(()),
        connections => Err(format!("the client needed {connections} connections")),
    }
}

/// Answers with a body of the size that the request names.
pub(crate) async fn serve(mut request: Request) -> Bytes {
    body(0, usize::try_from(request.body.get_u64()).expect("the size was a usize"))
}

/// Returns `number`, followed by `size` bytes.
fn body(number: usize, size: usize) -> Bytes {
    let mut body = vec![7; 8 + size];
    body[..8].copy_from_slice(&(number as u64).to_be_bytes());
    body.into()
}
