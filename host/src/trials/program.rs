//! The hash that tells one build of a program from another.

use std::fs::File;
use std::io::{self, Read as _};
use std::sync::OnceLock;

use quorate_transport::any_runtime::AnyRuntime;

/// Returns a hash of the executable. The first call reads that file.
#[doc(hidden)]
#[must_use]
pub fn own_program(runtime: &AnyRuntime) -> u64 {
    static EXECUTABLE: OnceLock<u64> = OnceLock::new();
    if runtime.is_simulated() {
        return 0;
    }
    // An unknown program must differ from all others, so that its writes get trials.
    *EXECUTABLE.get_or_init(|| hash_executable().unwrap_or_else(|_| runtime.random()))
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
