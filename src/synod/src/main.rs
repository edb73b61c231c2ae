//! The binary `synod`.

/// Server allocations are small and short-lived, and are often freed by another thread.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    synod::run()
}
