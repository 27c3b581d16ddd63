//! Hashes the running binary, so that peers can tell whether they run the same version.

use std::fs::File;
use std::io::{self, Read as _};
use std::sync::OnceLock;

use quorate_transport::any_runtime::AnyRuntime;

/// Returns a hash of the executable. The first call reads that file.
#[doc(hidden)]
#[must_use]
pub(crate) fn own_program(runtime: &AnyRuntime) -> u64 {
    static EXECUTABLE: OnceLock<u64> = OnceLock::new();
    if runtime.is_simulated() {
        return 0;
    }
    // If the file is unreadable, a random hash makes sure that all writes are checked.
    *EXECUTABLE.get_or_init(|| hash_executable().unwrap_or_else(|_| runtime.random()))
}

/// Combines the length and the CRC-32 of the executable. A CRC is fast even in debug builds.
fn hash_executable() -> io::Result<u64> {
    // On Linux, this path opens the running binary even after an upgrade has replaced its file.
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
