//! The binary `synod`. Its commands are in `synod-cli`.
//!
//! Link-time optimization uses the optimization level of this crate for the whole program. So the commands are in another
//! crate, which is optimized for size.

/// Server allocations are small and short-lived, and are often freed by another thread.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    synod_cli::run()
}
