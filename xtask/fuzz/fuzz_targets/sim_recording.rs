//! Reads a recording from any bytes. It must not panic. A recording can be written, read again and
//! drawn.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_sim::Recording;

fuzz_target!(|input: &[u8]| {
    let Ok(recording) = Recording::read(input) else { return };
    let mut written = Vec::new();
    recording.write(&mut written).expect("writing to a vector succeeds");
    // The plan is not compared: its fractions may differ in their last digit.
    let again = Recording::read(written.as_slice()).expect("a written recording is valid");
    assert_eq!((again.nodes, again.events), (recording.nodes.clone(), recording.events.clone()));
    let html = recording.to_html();
    let svg = recording.to_svg();
    assert!(html.matches("</script").count() == 1 && !svg.contains("<script"));
    assert!(!recording.to_shiviz().is_empty());
});
