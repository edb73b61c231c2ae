//! The crate that had all commands in earlier releases. Programs that embed them keep working.

/// Runs the command that the arguments of this process name.
#[deprecated(note = "use `synod::run`")]
pub fn run() -> std::process::ExitCode {
    synod::run()
}
