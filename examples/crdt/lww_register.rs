//! LWW-Register: if each device keeps the value that arrived last, two devices that change a
//! setting concurrently swap their values, and differ forever. With a last-writer-wins register,
//! both keep the write with the later timestamp. The other write is lost: `MvRegister` keeps both.
//!
//! ```text
//! cargo example crdt_lww_register
//! ```

use std::error::Error;

use quorate_clocks::{HybridClock, ManualSource, Wall};
use quorate_crdt::{Crdt as _, LwwRegister, ReplicaId};

fn main() -> Result<(), Box<dyn Error>> {
    set_on_the_wall_clock();

    // The wall clock of the phone is 100 ms slow. Both stand still, so each run is the same.
    let phone_clock = HybridClock::builder(ManualSource::new(Wall(NOW - 100_000_000))).build()?;
    let laptop_clock = HybridClock::builder(ManualSource::new(Wall(NOW))).build()?;
    let mut phone = LwwRegister::new(ReplicaId(1));
    let mut laptop = LwwRegister::new(ReplicaId(2));

    println!("while offline, the phone sets the theme to dark, and the laptop to light");
    phone.write("dark", phone_clock.now()?)?;
    let laptop_time = laptop_clock.now()?;
    laptop.write("light", laptop_time)?;

    // The messages cross, so the last value to arrive at the laptop is the older one.
    let for_phone = laptop.diff(&phone.digest());
    let for_laptop = phone.diff(&laptop.digest());
    assert!(phone.apply(for_phone));
    assert!(laptop.apply(for_laptop));
    expect_theme("light", &phone, &laptop);

    println!("the phone sets the theme to blue");
    let refused = phone.write("blue", phone_clock.now()?);
    assert!(refused.is_err());
    println!("  the write is refused, because its timestamp is earlier than that of light");

    // A hybrid clock that has observed a timestamp issues only later ones.
    println!("the clock of the phone observes the timestamp of the laptop, and the write succeeds");
    phone_clock.observe(laptop_time)?;
    phone.write("blue", phone_clock.now()?)?;
    laptop.merge(&phone);
    expect_theme("blue", &phone, &laptop);
    Ok(())
}

/// Changes a setting at two devices, with the time of this machine.
fn set_on_the_wall_clock() {
    // book: crdt-registers
    let mut phone = LwwRegister::default();
    let mut laptop = LwwRegister::default();

    // Both are offline.
    phone.set_now("dark");
    laptop.set_now("light");

    // Both keep the write with the later timestamp.
    phone.merge(&laptop);
    laptop.merge(&phone);
    assert_eq!(phone.value(), laptop.value());
    // book: end
}

fn expect_theme(theme: &'static str, phone: &Theme, laptop: &Theme) {
    assert_eq!(phone.value(), Some(&theme));
    assert_eq!(laptop.value(), Some(&theme));
    println!("  after the exchange, both have {theme}");
}

type Theme = LwwRegister<&'static str>;

/// The time of the example, in nanoseconds since 1970.
const NOW: u64 = 1_700_000_000_000_000_000;
