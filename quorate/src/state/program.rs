//! The hash that distinguishes the program of a node from other builds.

use std::any::type_name;
use std::fs::File;
use std::io::{self, Read as _};
use std::sync::OnceLock;

use quorate_host::internal::ambient_runtime;

use crate::config::Config;

/// Returns [`Config::program`], or a hash of the executable and of the name of the state. The first
/// call reads the executable.
#[doc(hidden)]
#[must_use]
pub fn program<S>(config: &Config) -> u64 {
    static EXECUTABLE: OnceLock<u64> = OnceLock::new();
    config.program.unwrap_or_else(|| {
        // An unknown program must differ from all others, so that its commands get trials.
        let executable = EXECUTABLE
            .get_or_init(|| hash_executable().unwrap_or_else(|_| ambient_runtime().random()));
        executable ^ u64::from(crc32fast::hash(type_name::<S>().as_bytes()))
    })
}

/// Returns the length and the checksum of the executable. A checksum is fast in debug builds too.
fn hash_executable() -> io::Result<u64> {
    // On Linux, this is the running program even after an upgrade has replaced its file.
    let mut file =
        File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
    let mut checksum = crc32fast::Hasher::new();
    let mut length = 0;
    let mut buffer = vec![0; 256 << 10];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(length << 32 | u64::from(checksum.finalize())),
            count => {
                checksum.update(&buffer[..count]);
                length += count as u64;
            }
        }
    }
}
