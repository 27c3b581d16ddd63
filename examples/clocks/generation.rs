//! Generation Clock: a leader pauses, is replaced, resumes, and overwrites the work of its
//! successor. A storage that checks the generation of each write, a fencing token, refuses the
//! former leader, even after a restart of the storage.
//!
//! ```text
//! cargo example clocks_generation
//! ```

use std::error::Error;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use quorate_clocks::{Generation, GenerationClock, Seen};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result {
    let folder = tempfile::tempdir()?;
    let mut elections = DurableClock::open(&folder.path().join("elections"))?;
    let storage_path = folder.path().join("storage");
    let mut storage = Storage { fence: DurableClock::open(&storage_path)?, price: 0 };

    let old = elections.advance()?;
    println!("n1 leads in generation {old}");
    assert!(storage.write(old, 10)?);

    let new = elections.advance()?;
    println!("n1 pauses, and n2 leads in generation {new}");
    assert!(storage.write(new, 12)?);

    println!("n1 resumes, and sends a write that it had prepared before the pause");
    assert!(!storage.write(old, 11)?);

    println!("the storage reads its clock from the disk, as after a restart, and n1 tries again");
    storage.fence = DurableClock::open(&storage_path)?;
    assert!(!storage.write(old, 11)?);

    println!("the price is {}, as n2 has written it", storage.price);
    assert_eq!(storage.price, 12);
    Ok(())
}

/// A storage for one number. It takes no part in elections.
struct Storage {
    /// The greatest generation of all accepted writes.
    fence: DurableClock,
    price: u64,
}

impl Storage {
    // book: generation-clock
    /// Returns whether the write is accepted.
    fn write(&mut self, generation: Generation, price: u64) -> Result<bool> {
        match self.fence.clock.observe(generation) {
            // The write is from a former leader, or has a generation that no leader can have.
            Seen::Stale | Seen::Absurd => {
                println!("  price {price} of generation {generation} is refused");
                return Ok(false);
            }
            // The first write of a new leader. Its generation must be durable before the write.
            Seen::Newer => self.fence.persist(generation)?,
            Seen::Current => {}
        }
        self.price = price;
        println!("  price {price} of generation {generation} is accepted");
        Ok(true)
    }
    // book: end
}

/// A generation clock with a file, which has one line for each generation. The file does not
/// handle a power failure during a write: use `quorate-wal` for that.
struct DurableClock {
    clock: GenerationClock,
    path: PathBuf,
}

impl DurableClock {
    fn open(path: &Path) -> Result<Self> {
        let mut clock = GenerationClock::default();
        if path.exists() {
            for line in fs::read_to_string(path)?.lines() {
                clock.persisted(Generation(line.parse()?));
            }
        }
        Ok(Self { clock, path: path.to_owned() })
    }

    /// Returns the generation for a new leader. It is durable, so no restart issues it again.
    fn advance(&mut self) -> Result<Generation> {
        let generation = self.clock.advance()?;
        self.persist(generation)?;
        Ok(generation)
    }

    fn persist(&mut self, generation: Generation) -> Result {
        let mut file = File::options().create(true).append(true).open(&self.path)?;
        writeln!(file, "{generation}")?;
        file.sync_all()?;
        self.clock.persisted(generation);
        Ok(())
    }
}
