//! State Watch: three processes follow the settings below a prefix. One is killed, and the settings
//! change without it. After its restart it receives each missed change once, in order.
//!
//! ```text
//! cargo example coordination_settings
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`, and also copy
//! `members.rs`.

mod members;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use members::{Input, Members, Result, this_member};
use quorate::coordination::{ConsistentCore, Keys, Revision};

#[tokio::main]
async fn main() -> Result {
    let Some((config, input)) = this_member()? else { return demonstrate() };
    let journal = config.data.with_extension("journal");
    let core = ConsistentCore::start(config).await?;
    tokio::try_join!(follow(&core, &journal), change(&core, input)).map(drop)
}

/// Appends each change to a file, and prints it. Each line begins with its revision.
async fn follow(core: &ConsistentCore, path: &Path) -> Result {
    let mut journal = File::options().create(true).append(true).open(path)?;
    // book: state-watch
    let settings = Keys::prefix("settings/");
    // Each line of the journal at `path` begins with the revision of its change.
    let earlier = fs::read_to_string(path)?;
    let mut watch = match earlier.lines().last().and_then(|it| it.split_once(' ')) {
        Some((last, _)) => core.watch_from(settings, Revision(last.parse::<u64>()? + 1)),
        None => core.watch(settings),
    };
    loop {
        let changes = watch.next().await?;
        if !changes.changes.is_empty() {
            // One write, so that a kill does not leave half a transaction in the file.
            journal.write_all(format!("{changes}\n").as_bytes())?;
        }
        println!("{changes}");
    }
    // book: end
}

/// Carries out the lines `put key=value` and `delete key`.
async fn change(core: &ConsistentCore, mut input: Input) -> Result {
    while let Some(line) = input.recv().await {
        match line.split([' ', '=']).collect::<Vec<_>>()[..] {
            ["put", key, value] => _ = core.put(key, value).await?,
            ["delete", key] => _ = core.delete(key).await?,
            _ => return Err(format!("`{line}` is no change").into()),
        }
    }
    Ok(())
}

fn demonstrate() -> Result {
    let members = Members::new()?;
    let [mut n1, mut n2, mut n3] = members.start_all()?;
    for process in [&mut n1, &mut n2, &mut n3] {
        process.wait_for("nothing")?;
    }
    let mut written = Vec::new();
    let mut write = |change: &str| -> Result<String> {
        n1.send(change)?;
        let line = n1.wait_for("")?;
        assert!(line.ends_with(change), "{line}");
        assert_eq!(n2.wait_for("")?, line);
        println!("n1 and n2 see  {line}");
        written.push(line.clone());
        Ok(line)
    };
    for change in ["put settings/color=blue", "put settings/limit=100"] {
        assert_eq!(write(change)?, n3.wait_for("")?);
    }
    n3.kill()?;
    println!("n3 has seen the same, and is killed");
    // A list of the present settings would show only the last of these changes.
    let missed = ["put settings/limit=5", "delete settings/color", "put settings/limit=200"];
    let missed = missed.into_iter().map(write).collect::<Result<Vec<_>>>()?;
    println!("n3 starts again");
    let n3 = members.start(3)?;
    for line in missed {
        assert_eq!(n3.wait_for("")?, line);
        println!("n3 sees        {line}");
    }
    let journal = fs::read_to_string(members.folder.path().join("n3.journal"))?;
    let seen = |line: &String| journal.lines().filter(|it| it == line).count();
    let missed = written.iter().filter(|line| seen(line) == 0).count();
    let repeated = written.iter().filter(|line| seen(line) > 1).count();
    println!("changes {}, missed {missed}, repeated {repeated}", written.len());
    assert_eq!(Vec::from_iter(journal.lines()), written);
    Ok(())
}
