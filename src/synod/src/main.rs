//! The binary `synod`.

#[cfg(all(feature = "jemalloc", target_os = "linux"))]
mod allocator {
    /// Server allocations are small and short-lived, and are often freed by another thread.
    #[global_allocator]
    static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

    /// Without huge pages: the kernel zeroes 2 MiB at a time when a page is first used, which delays requests. Free memory goes
    /// back to the kernel within a second, because it counts toward the limit of a pod.
    #[expect(unsafe_code, reason = "jemalloc lets a program define this symbol, as a pointer to a C string")]
    #[unsafe(export_name = "_rjem_malloc_conf")]
    #[used]
    static OPTIONS: &[u8; 55] = b"thp:never,dirty_decay_ms:1000,max_background_threads:1\0";
}

fn main() -> std::process::ExitCode {
    synod::run()
}
