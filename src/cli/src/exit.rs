//! Exit codes, which are part of the stable interface, and error messages.

use std::io::{self, Write as _};
use std::process::ExitCode;

use synod_client::ErrorCode;

use crate::{field_names, output};

/// The section on exit codes in `synod --help`.
pub const HELP: &str = "\
Exit codes:
  0  success
  1  internal error, or an error of this host
  2  invalid argument or input; nothing changed, except for the lines that `import` reports
  3  not found
  4  condition not met: different version or value, already exists, lock not acquired in time, or data would be lost
  5  unavailable; nothing changed, safe to retry
  6  outcome unknown: the change might have happened or might still happen; read the state first
  7  permission denied, or the name belongs to another type of primitive
  8  lock or leadership lost while the command was running

`lock run`, `semaphore run` and `election run` return the exit code of their command, or 128 plus the number of the \
signal that killed it.";

/// An exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit(pub(crate) u8);

impl Exit {
    /// The command succeeded.
    pub const SUCCESS: Self = Self(0);
    /// An internal error, or an error of this host.
    pub const FAULT: Self = Self(1);
    pub(crate) const USAGE: Self = Self(2);
    pub(crate) const NOT_FOUND: Self = Self(3);
    pub(crate) const CONDITION: Self = Self(4);
    pub(crate) const UNAVAILABLE: Self = Self(5);
    pub(crate) const AMBIGUOUS: Self = Self(6);
    pub(crate) const FORBIDDEN: Self = Self(7);
    pub(crate) const LOST: Self = Self(8);
    /// The program of `run` cannot be executed; same code as in shells.
    pub(crate) const NOT_EXECUTABLE: Self = Self(126);
    /// The program of `run` was not found; same code as in shells.
    pub(crate) const NO_PROGRAM: Self = Self(127);
    /// The reader of standard output closed it; same code as in shells (128 + SIGPIPE).
    pub(crate) const BROKEN_PIPE: Self = Self(128 + 13);

    /// Returns the exit code for a client error.
    fn of(error: &synod_client::Error) -> Self {
        if error.may_have_happened() {
            return Self::AMBIGUOUS;
        }
        match error.code() {
            ErrorCode::Invalid => Self::USAGE,
            ErrorCode::NotFound | ErrorCode::UnknownPrimitive => Self::NOT_FOUND,
            ErrorCode::AlreadyExists
            | ErrorCode::Conflict
            | ErrorCode::NotHeld
            | ErrorCode::Expired
            | ErrorCode::Compacted => Self::CONDITION,
            ErrorCode::Forbidden | ErrorCode::Unauthenticated => Self::FORBIDDEN,
            // A retry runs in a new process, which opens a new session.
            ErrorCode::SessionNotFound => Self::UNAVAILABLE,
            code if code.is_retryable() => Self::UNAVAILABLE,
            _ => Self::FAULT,
        }
    }

    /// Returns the exit code for a command that was killed by a signal.
    pub(crate) fn signalled(signal: i32) -> Self {
        Self(u8::try_from(signal).unwrap_or_default().saturating_add(128))
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.0)
    }
}

/// The error of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub(crate) exit: Exit,
    /// Not printed if empty.
    pub(crate) message: String,
    pub(crate) hint: Option<String>,
}

impl Failure {
    /// An error with this exit code.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), hint: None }
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::USAGE, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(Exit::NOT_FOUND, message)
    }

    /// Adds what the user can do next.
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Prints the error on standard error.
    pub(crate) fn report(&self) -> Exit {
        let mut text = String::new();
        if !self.message.is_empty() {
            text = format!("error: {}\n", self.message);
        }
        if let Some(hint) = &self.hint {
            text.push_str(&format!("hint: {hint}\n"));
        }
        // If standard error is closed, there is no way to report that.
        let _ = io::stderr().write_all(output::printable_lines(&text).as_bytes());
        self.exit
    }
}

impl From<synod_client::Error> for Failure {
    fn from(error: synod_client::Error) -> Self {
        let exit = Exit::of(&error);
        // Messages about denied permissions already say what to do.
        let hint = error.hint().filter(|_| exit != Exit::FORBIDDEN);
        // A node does not know why its group is down.
        let more =
            if exit == Exit::UNAVAILABLE { "; `synod status` shows the problems of the group" } else { "" };
        let hint = hint.map(|hint| format!("{hint}{more}"));
        Self { exit, message: field_names::replace(&error.into()), hint }
    }
}

impl From<io::Error> for Failure {
    /// Converts an error from writing to standard output.
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::new(Exit::BROKEN_PIPE, "");
        }
        Self::new(Exit::FAULT, format!("cannot write the output: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use synod_client::Error;
    use synod_types::Error as Cause;

    use super::*;

    fn failure(code: ErrorCode) -> Failure {
        Error::from(Cause::new(code, "something failed")).into()
    }

    #[test]
    fn every_error_code_has_an_exit_code() {
        let expected = |code| match code {
            ErrorCode::Invalid => 2,
            ErrorCode::NotFound | ErrorCode::UnknownPrimitive => 3,
            ErrorCode::AlreadyExists | ErrorCode::Conflict | ErrorCode::NotHeld => 4,
            ErrorCode::Expired | ErrorCode::Compacted => 4,
            ErrorCode::NotLeader | ErrorCode::Unavailable | ErrorCode::Timeout => 5,
            ErrorCode::ResourceExhausted | ErrorCode::WrongPartition | ErrorCode::SessionNotFound => 5,
            ErrorCode::Locked => 5,
            ErrorCode::Forbidden | ErrorCode::Unauthenticated => 7,
            _ => 1,
        };
        for code in ErrorCode::ALL {
            assert_eq!(failure(code).exit, Exit(expected(code)), "{code}");
        }
    }

    #[test]
    fn ambiguous_errors_exit_with_6_for_every_error_code() {
        for code in ErrorCode::ALL {
            let error = Error::from(Cause::ambiguous(code, "no answer"));
            let failure = Failure::from(error);
            assert_eq!(failure.exit, Exit::AMBIGUOUS, "{code}");
            assert!(failure.hint.unwrap().contains("read the state"));
        }
    }

    #[test]
    fn closed_output_exits_without_message() {
        let gone = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert_eq!((gone.exit, gone.message.as_str()), (Exit(141), ""));
        let full = Failure::from(io::Error::from(io::ErrorKind::StorageFull));
        assert_eq!(full.exit, Exit::FAULT);
        assert!(!full.message.is_empty());
    }

    #[test]
    fn help_lists_every_exit_code() {
        for Exit(code) in [Exit::SUCCESS, Exit::FAULT, Exit::USAGE, Exit::NOT_FOUND, Exit::CONDITION]
            .into_iter()
            .chain([Exit::UNAVAILABLE, Exit::AMBIGUOUS, Exit::FORBIDDEN, Exit::LOST])
        {
            assert!(HELP.contains(&format!("\n  {code}  ")), "{code}");
        }
    }

    #[test]
    fn signal_exit_code_is_128_plus_signal() {
        assert_eq!(Exit::signalled(15), Exit(143));
        assert_eq!(Exit::signalled(9), Exit(137));
    }
}
