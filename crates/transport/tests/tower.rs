//! The client behind the layers of `quorate-resilience`, in virtual time.

use std::future::poll_fn;
use std::sync::Arc;

use quorate_core::{Certainty as _, Timer as _};
use quorate_resilience::CircuitBreaker;
use quorate_resilience::breaker::{self, is_failure};
use quorate_resilience::retry::{Class, Policy};
use quorate_resilience::tower::{BreakerLayer, CallLayer, Layer as _, RetryLayer, Service};
use quorate_transport::rpc::{Client, Request};

use crate::calls::{PATIENCE, echo, simulate};

#[test]
fn layers_understand_the_outcomes_of_a_client() {
    simulate(async |place| {
        let place = place.with(|config| config.max_body_bytes = 5);
        let timer = &place.runtime;
        let server = place.server(echo);
        let breaker = Arc::new(CircuitBreaker::new(breaker::Config::default(), ()).unwrap());
        let layers = (
            RetryLayer::new(timer.clone(), Policy::default(), Class::of, 7),
            BreakerLayer::new(Arc::clone(&breaker), timer.clone(), is_failure),
            CallLayer,
        );
        let call = async |address: &str, body: &'static str| {
            let client = Client::with_config(timer.clone(), address, place.config.clone());
            let mut service = layers.layer(client);
            let mut request = Request::new(body);
            request.context.until = Some(timer.now() + PATIENCE);
            poll_fn(|cx| service.poll_ready(cx)).await?;
            service.call(request).await
        };
        let failures = || breaker.snapshot(timer.now()).counts.failed;
        let address = server.address().to_string();

        assert_eq!(call(&address, "hello").await.unwrap().body, "hello");
        assert!(call(&address, "too long").await.unwrap_err().is_permanent());
        assert!(call("no port", "hello").await.unwrap_err().is_permanent());
        assert_eq!(failures(), 0);
        assert!(!call(&address, "").await.unwrap_err().is_definite());
        assert_eq!(failures(), 1, "an unknown outcome is not repeated");
        assert!(call("10.0.0.1:1", "hello").await.unwrap_err().is_definite());
        assert_eq!(failures(), 4, "a refused connection is tried three times");
    });
}
