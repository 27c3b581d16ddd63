//! Lets a fuzz target reach the decoders of datagrams.

use crate::cluster::datagram;
use crate::cluster::refusals::Refusals;
use crate::{Config, Instant, NodeId, Stats};

/// Reads `input` as a datagram, as a refusal, and as the content of an authentic datagram.
///
/// # Panics
///
/// If a message changes on its way, or if a refusal could amplify traffic.
pub fn datagrams(input: &[u8]) {
    let mut config = Config::new(NodeId(1), ([127, 0, 0, 1], 1).into());
    config.keyring = format!("{},plain", "07".repeat(32)).parse().ok();
    let stats = &mut Stats::default();
    _ = datagram::open(&config, &mut input.to_vec(), stats);
    if let Some((_, message)) = datagram::decode(input) {
        let mut sealed = datagram::seal(&config, &message).expect("there are random numbers");
        let content = datagram::open(&config, &mut sealed, stats);
        assert_eq!(content.and_then(datagram::decode), Some((config.node, message)));
    }
    let mut refusals = Refusals::default();
    refusals.remember(input, config.address);
    if refusals.recognize(input, config.address).is_none()
        && let Some(answer) = refusals.answer(Instant::default(), input)
    {
        assert!(answer.len() * 20 < input.len());
        assert_eq!(refusals.recognize(&answer, config.address), Some(config.address));
    }
}
