//! Waits for the threads of the nodes, such as those of the logs. This code must not allocate, because their allocations count.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{CWD, Mode, OFlags, RawDir, openat};

/// Returns when all threads except the calling one wait for work.
pub(crate) fn wait_until_idle() {
    // Twice, because a thread can wake one that the first pass has already seen.
    while (0..2).any(|_| busy_threads() > 1) {
        std::thread::yield_now();
    }
}

fn busy_threads() -> usize {
    let (threads, mut buffer) = (open(CWD, c"/proc/self/task").unwrap(), [MaybeUninit::uninit(); 4_096]);
    let (mut entries, mut busy) = (RawDir::new(&threads, &mut buffer), 0);
    while let Some(entry) = entries.next().transpose().unwrap() {
        let id = entry.file_name();
        // Channels and condition variables wait in this call. A thread that waits for Valgrind reads a pipe.
        busy += usize::from(
            !id.to_bytes().starts_with(b".") && system_call(&threads, id) != Some(libc::SYS_futex),
        );
    }
    busy
}

/// The system call in which a thread sleeps. `None` if it can run, or has just ended.
fn system_call(threads: &OwnedFd, id: &CStr) -> Option<libc::c_long> {
    let mut text = [0_u8; 8];
    rustix::io::read(open(open(threads, id)?, c"syscall")?, &mut text).ok()?;
    str::from_utf8(&text).ok()?.split(' ').next()?.parse().ok()
}

fn open(dir: impl AsFd, name: &CStr) -> Option<OwnedFd> {
    openat(dir, name, OFlags::RDONLY, Mode::empty()).ok()
}
