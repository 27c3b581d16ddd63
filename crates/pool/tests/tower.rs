//! A pool under layers of tower.

use std::future::poll_fn;

use quorate_pool::quorate_resilience::Error;
use quorate_pool::quorate_resilience::tower::{CallLayer, Layer as _, Service as _, TimeoutLayer};
use quorate_pool::{Call, Config};

use crate::site::{SECOND, Site};

#[test]
fn a_pool_is_a_service_under_a_layer() {
    let site = Site::calm(Config::default());
    let layers = (TimeoutLayer::new(site.time.timer(), SECOND), CallLayer);
    let mut service = layers.layer(site.pool.clone());
    let mut call = |body: &'static str| {
        site.time.run(async {
            poll_fn(|cx| service.poll_ready(cx)).await?;
            service.call(Call::new(body)).await
        })
    };

    assert!(call("hello").is_ok());
    assert!(matches!(call("hang"), Err(Error::TimedOut)));
    assert_eq!(site.runs_of("hang"), 1);
    assert_eq!(site.pool.stats().calls, 2);
}
