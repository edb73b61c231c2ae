//! Calls that end early.

use super::*;

/// Cancels when it sends the request with this number.
struct CancellingTransport(Local, Canceller, i32);

impl Transport for CancellingTransport {
    fn acceptors(&self) -> usize {
        self.0.acceptors()
    }

    fn send(&mut self, acceptor: usize, request: &[u8]) {
        self.0.send(acceptor, request);
        self.2 -= 1;
        if self.2 == 0 {
            self.1.cancel();
        }
    }

    fn receive(&mut self, timeout: Duration) -> Option<(usize, Vec<u8>)> {
        self.0.receive(timeout)
    }
}

/// Cancels after one second, and fails if a call waits for more than another 20 ms.
struct CancellingTimer(Duration, Canceller);

impl Timer for CancellingTimer {
    fn now(&self) -> Duration {
        self.0
    }

    fn wait_until(&mut self, time: Duration) {
        assert!(time <= Duration::from_millis(1_020), "waits until {time:?}");
        self.0 = self.0.max(time);
        if self.0 >= Duration::from_secs(1) {
            self.1.cancel();
        }
    }
}

#[test]
fn proposal_is_appended_once_after_a_cancellation_in_either_phase() {
    for (request, expected) in [(1, [b"b", b"a"]), (4, [b"a", b"b"])] {
        let (setup, canceller) = (Setup::new(3, 0, 0), Canceller::default());
        let transport = CancellingTransport(setup.network.connect(), canceller.clone(), request);
        let cluster = Cluster::new(transport).with_timer(SimulatedTimer::default());
        let mut proposer = proposer_of(cluster.with_canceller(canceller.clone()), 1);
        let mut proposal = proposer.proposal("a").unwrap();
        assert!(matches!(proposer.append(&mut proposal, LONG), Err(Error::Cancelled)));
        append(&mut setup.proposer(2), "b").unwrap();
        canceller.reset();
        proposer.append(&mut proposal, LONG).unwrap();
        let mut observer = Observer::new(setup.cluster(0));
        for data in expected {
            assert_eq!(observer.receive(LONG).unwrap().1, data.to_vec());
        }
        assert!(matches!(observer.receive(SHORT), Err(Error::Timeout)));
    }
}

#[test]
fn waiting_calls_end_at_their_deadline_or_soon_after_a_cancellation() {
    let setup = Setup::new(3, 0, 0);
    setup.run_only(&[0]);
    let cluster = || {
        let canceller = Canceller::default();
        let timer = CancellingTimer(Duration::ZERO, canceller.clone());
        setup.cluster(0).with_timer(timer).with_canceller(canceller)
    };
    let mut proposer = proposer_of(cluster(), 1);
    let mut proposal = proposer.proposal("a").unwrap();
    assert!(matches!(proposer.append(&mut proposal, Duration::from_millis(990)), Err(Error::Timeout)));
    assert!(matches!(append(&mut proposer_of(cluster(), 2), "b"), Err(Error::Cancelled)));
    assert!(matches!(Observer::new(cluster()).receive(LONG), Err(Error::Cancelled)));
    assert!(matches!(cluster().pause(LONG, LONG), Err(Error::Cancelled)));
}
