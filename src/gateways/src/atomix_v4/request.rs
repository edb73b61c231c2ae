//! Fields that many requests have.

use std::time::Duration;

use tonic::{Request, Status};

/// A time to live. Clients send 0 if the program has set none.
pub(super) fn ttl(ttl: Option<prost_types::Duration>) -> Result<Option<Duration>, Status> {
    Ok(duration("ttl", ttl)?.filter(|ttl| !ttl.is_zero()))
}

/// The time that a caller waits for a lock. Ends before the deadline of the call: otherwise, the client might give up just when
/// the lock is granted.
pub(super) fn wait<T>(
    request: &Request<T>,
    timeout: Option<prost_types::Duration>,
) -> Result<Option<Duration>, Status> {
    let deadline =
        request.metadata().get("grpc-timeout").and_then(|timeout| call_timeout(timeout.to_str().ok()?));
    let until_deadline = deadline.map(|deadline| deadline - (deadline / 10).min(Duration::from_millis(500)));
    let timeout = duration("timeout", timeout)?;
    Ok(timeout.into_iter().chain(until_deadline).min())
}

fn duration(field: &str, duration: Option<prost_types::Duration>) -> Result<Option<Duration>, Status> {
    let duration = duration.map(Duration::try_from).transpose();
    duration.map_err(|_| {
        Status::invalid_argument(format!("{field} is negative: use a positive duration, or none"))
    })
}

/// Parses the timeout of a call: up to 8 digits and a unit.
fn call_timeout(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u32 = number.parse().ok()?;
    let unit = match unit {
        "H" => Duration::from_secs(3_600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_ends_before_the_deadline_of_the_call() {
        let seconds = |seconds| Some(prost_types::Duration { seconds, nanos: 0 });
        let mut request = Request::new(());
        assert_eq!(wait(&request, None).unwrap(), None);
        assert_eq!(wait(&request, seconds(5)).unwrap(), Some(Duration::from_secs(5)));
        request.metadata_mut().insert("grpc-timeout", "5000m".parse().unwrap());
        assert_eq!(wait(&request, seconds(5)).unwrap(), Some(Duration::from_millis(4_500)));
        assert_eq!(wait(&request, seconds(1)).unwrap(), Some(Duration::from_secs(1)));
        assert_eq!(wait(&request, None).unwrap(), Some(Duration::from_millis(4_500)));
        assert!(wait(&request, seconds(-1)).is_err());
    }
}
