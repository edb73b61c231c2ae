//! What a client knows about the outcome of its operation, and how to record the operation.

use synod_types::{Error, ErrorCode};

/// The outcome of an operation as known to its client. Jepsen calls these `ok`, `fail` and `info`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion<O> {
    /// The object returned a result or an error. Record the operation as answered.
    Returned(Result<O, ErrorCode>),
    /// The operation might have been executed, or might still be. Record it as open.
    Unknown,
    /// The operation was not executed and never will be. Leave it out of the history.
    NotExecuted,
}

impl<O> Completion<O> {
    /// Classifies the last result that a client received. `retried` means that the operation was sent more than once:
    /// an error from the last attempt then says nothing about the earlier ones.
    ///
    /// Errors returned by the object itself are results. They went through the log, and are stored and replayed like
    /// any other result.
    pub fn of(result: Result<O, &Error>, retried: bool) -> Self {
        let error = match result {
            Ok(output) => return Self::Returned(Ok(output)),
            Err(error) => error,
        };
        match error.code() {
            code if is_result(code) && !error.may_have_happened() => Self::Returned(Err(code)),
            // The session has ended or has moved on. An earlier attempt might have been executed.
            ErrorCode::SessionNotFound | ErrorCode::StaleSequence => Self::Unknown,
            _ if retried || error.may_have_happened() => Self::Unknown,
            _ => Self::NotExecuted,
        }
    }
}

/// Whether the models can produce this error.
const fn is_result(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::Invalid
            | ErrorCode::NotFound
            | ErrorCode::AlreadyExists
            | ErrorCode::Conflict
            | ErrorCode::Forbidden
            | ErrorCode::NotHeld
            | ErrorCode::Expired
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_certain_failures_count_as_not_executed() {
        let completion = |error: Error, retried| Completion::<()>::of(Err(&error), retried);
        let conflict = || Error::new(ErrorCode::Conflict, "");
        assert_eq!(completion(conflict(), false), Completion::Returned(Err(ErrorCode::Conflict)));
        assert_eq!(completion(conflict(), true), Completion::Returned(Err(ErrorCode::Conflict)));
        assert_eq!(completion(Error::ambiguous(ErrorCode::Conflict, ""), false), Completion::Unknown);
        let not_leader = || Error::new(ErrorCode::NotLeader, "");
        assert_eq!(completion(not_leader(), false), Completion::NotExecuted);
        assert_eq!(completion(not_leader(), true), Completion::Unknown);
        assert_eq!(completion(Error::ambiguous(ErrorCode::Timeout, ""), false), Completion::Unknown);
        assert_eq!(completion(Error::new(ErrorCode::SessionNotFound, ""), false), Completion::Unknown);
        assert_eq!(Completion::of(Ok(7), true), Completion::Returned(Ok(7)));
    }
}
