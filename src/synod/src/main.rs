//! The binary `synod`.

/// Server allocations are small and short-lived, and are often freed by another thread.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    synod::run()
}
