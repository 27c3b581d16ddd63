//! The connections of a `Runtime`, as trait objects.

use std::io;
use std::net::SocketAddr;

use futures::future::BoxFuture;
use quorate_core::Runtime;

use super::AnyStream;

/// Makes connections, by the rules of [`Runtime`].
pub trait AnyNetwork: Send + Sync + 'static {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<AnyStream>>;

    fn listen(&self, address: SocketAddr) -> io::Result<(Box<dyn AnyListener>, SocketAddr)>;
}

/// Accepts connections, by the rules of [`Runtime::accept`].
pub trait AnyListener: Send + Sync + 'static {
    fn accept(&self) -> BoxFuture<'_, io::Result<(AnyStream, SocketAddr)>>;
}

pub(super) struct OfRuntime<R>(pub(super) R);

struct Listening<R: Runtime> {
    runtime: R,
    listener: R::Listener,
}

impl<R: Runtime> AnyNetwork for OfRuntime<R> {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<AnyStream>> {
        Box::pin(async move { self.0.connect(address).await.map(AnyStream::new) })
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Box<dyn AnyListener>, SocketAddr)> {
        let (listener, address) = self.0.listen(address)?;
        Ok((Box::new(Listening { runtime: self.0.clone(), listener }), address))
    }
}

impl<R: Runtime> AnyListener for Listening<R> {
    fn accept(&self) -> BoxFuture<'_, io::Result<(AnyStream, SocketAddr)>> {
        Box::pin(async {
            let (stream, from) = self.runtime.accept(&self.listener).await?;
            Ok((AnyStream::new(stream), from))
        })
    }
}
