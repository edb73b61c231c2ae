//! The binary `synod`.

#[cfg(all(feature = "jemalloc", target_os = "linux"))]
mod allocator {
    /// Server allocations are small and short-lived, and are often freed by another thread.
    #[global_allocator]
    static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

    /// Without huge pages: the kernel zeroes 2 MiB at a time when a page is first used, which delays requests. Free memory goes
    /// back to the kernel within a second, because it counts toward the limit of a pod. Buffers of 1 MiB or more have one arena for all
    /// threads, so that each thread can reuse those that another one has freed.
    #[expect(unsafe_code, reason = "jemalloc lets a program define this symbol, as a pointer to a C string")]
    #[unsafe(export_name = "_rjem_malloc_conf")]
    #[used]
    static OPTIONS: &[u8; 82] =
        b"thp:never,dirty_decay_ms:1000,max_background_threads:1,oversize_threshold:1048576\0";
}

/// The standard library replaces a closed standard output by `/dev/null` before `main`, so writes would seem to succeed. This runs
/// earlier, and replaces it by a descriptor that is only for reading. Commands then take no message that they cannot print.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the loader calls the functions in this section, without needing a result")]
#[unsafe(link_section = ".init_array")]
#[used]
static KEEP_OUTPUT_CLOSED: extern "C" fn() = {
    extern "C" fn keep() {
        // Each gets the lowest free descriptor.
        let opened = ["/dev/null"; 2].map(std::fs::File::open);
        std::mem::forget(
            opened.into_iter().flatten().find(|file| std::os::fd::AsRawFd::as_raw_fd(file) == 1),
        );
    }
    keep
};

fn main() -> std::process::ExitCode {
    synod::run()
}
