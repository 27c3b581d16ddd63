//! Hybrid Clock across restarts: a process issues stamps and is killed, again and again. At each
//! start its wall clock is set back by another minute. No stamp is issued twice, because the disk
//! has a ceiling above all issued stamps.
//!
//! ```text
//! cargo example clocks_restart
//! ```

use std::error::Error;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs};

use quorate_clocks::{
    HybridClock, ManualSource, Restart, SystemSource, TickError, TimeSource as _, Timestamp, Wall,
};
use quorate_wal::{Config, Wal};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if let [folder, minutes_back] = &arguments[..] {
        return issue(Path::new(folder), minutes_back.parse()?);
    }
    let folder = tempfile::tempdir()?;
    let mut last = Timestamp::MIN;
    for minutes_back in 0..5 {
        let mut child = Command::new(env::current_exe()?)
            .args([folder.path().as_os_str(), minutes_back.to_string().as_ref()])
            .stdout(Stdio::piped())
            .spawn()?;
        let mut lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
        let mut count = 0;
        for line in lines.by_ref().take(1_000) {
            let stamp: Timestamp = line?.parse()?;
            assert!(last < stamp, "{stamp} after {last}");
            last = stamp;
            count += 1;
        }
        child.kill()?;
        child.wait()?;
        println!("{minutes_back} minutes back: {count} stamps up to {last}, then killed");
        assert_eq!(count, 1_000);
    }
    fs::remove_dir_all(folder.path())?;
    println!("ok");
    Ok(())
}

/// Prints stamps until the process is killed.
fn issue(folder: &Path, minutes_back: u64) -> Result<(), Box<dyn Error>> {
    let (ceilings, _) = Wal::open(folder, Config::default())?;
    let mut ceiling = Timestamp::MIN;
    for record in ceilings.records(..) {
        ceiling = Timestamp::from_be_bytes(record?.1[..].try_into()?);
    }

    let source = ManualSource::new(wall(minutes_back));
    let builder = HybridClock::builder(&source).ceiling(Restart::Jump);
    // By default, the clock stops if it is a minute ahead of the wall clock.
    let builder = builder.max_lead(Duration::from_secs(600));
    let clock = builder.recover(ceiling, Timestamp::MIN).build()?;
    let persist = |ceiling: Timestamp| -> Result<(), Box<dyn Error>> {
        ceilings.append(ceiling.to_be_bytes().to_vec())?.wait()?;
        clock.ceiling_persisted(ceiling);
        Ok(())
    };
    loop {
        source.set(wall(minutes_back));
        match clock.now() {
            Ok(stamp) => println!("{stamp}"),
            Err(TickError::CeilingReached { needed }) => persist(needed)?,
            Err(error) => return Err(error.into()),
        }
        // A new ceiling is written before the old one is reached, so that no stamp waits for it.
        if let Some(due) = clock.ceiling_due() {
            persist(due)?;
        }
    }
}

fn wall(minutes_back: u64) -> Wall {
    Wall(SystemSource::default().wall().0 - minutes_back * 60_000_000_000)
}
