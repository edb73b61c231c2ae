//! The simulated network between hosts, with separate settings for each direction between two hosts.
//!
//! Every host has one network device, and this process is its other end. Packet loss and delays therefore affect the
//! kernels on both sides, and connections behave as on a bad network, regardless of the features of the kernel.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_testkit::sim::SeededRandom;
use synod_tests::running::Host;
use tokio::runtime::Runtime;
use tokio_tun::Tun;

const PACKET_BYTES_MAX: usize = 2_048;

/// The condition of the link from one host to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Link {
    /// Whether all packets are lost.
    pub(crate) is_cut: bool,
    /// Rate of lost packets, in parts per million.
    pub(crate) loss_ppm: u32,
    /// Minimum and maximum delay. With varying delays, packets overtake each other.
    pub(crate) delay_ms: (u64, u64),
}

impl Link {
    /// A link that loses everything.
    pub(crate) const CUT: Self = Self { is_cut: true, loss_ppm: 0, delay_ms: (0, 0) };
}

/// The network between hosts.
#[derive(Debug)]
pub(crate) struct Network {
    links: Arc<Mutex<Vec<Vec<Link>>>>,
    runtime: Option<Runtime>,
}

impl Network {
    /// Connects hosts. Each gets the [`address`] for its index.
    ///
    /// # Panics
    /// If network devices are not available; the message names the missing requirement.
    pub(crate) fn between(hosts: &[Host]) -> Self {
        let links = Arc::new(Mutex::new(vec![vec![Link::default(); hosts.len()]; hosts.len()]));
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.unwrap();
        let device = |(number, host): (usize, &Host)| {
            // A thread cannot leave a network namespace that it has joined.
            let create_device = || {
                let _entered = runtime.enter();
                host.join_network();
                create_device(number)
            };
            std::thread::scope(|scope| scope.spawn(create_device).join().unwrap())
        };
        let devices: Arc<[Tun]> = hosts.iter().enumerate().map(device).collect();
        for from in 0..hosts.len() {
            runtime.spawn(forward(from, devices.clone(), links.clone()));
        }
        Self { links, runtime: Some(runtime) }
    }

    /// Sets the condition of the link from one host to another.
    pub(crate) fn set(&self, from: usize, to: usize, link: Link) {
        self.links.lock().unwrap()[from][to] = link;
    }

    /// Sets the condition of both links between two hosts.
    pub(crate) fn set_both(&self, one: usize, other: usize, link: Link) {
        self.set(one, other, link);
        self.set(other, one, link);
    }

    /// Sets the condition of all links.
    pub(crate) fn set_all(&self, link: Link) {
        self.links.lock().unwrap().iter_mut().for_each(|links| links.fill(link));
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// The address of a host.
pub(crate) fn address(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 73, 0, u8::try_from(host + 1).unwrap())
}

/// The index of the host that a packet is addressed to.
fn destination_host(packet: &[u8]) -> Option<usize> {
    match packet {
        [first, ..] if first >> 4 == 4 => match packet.get(16..20)? {
            [10, 73, 0, last] => usize::from(*last).checked_sub(1),
            _ => None,
        },
        _ => None,
    }
}

fn create_device(number: usize) -> Tun {
    let device =
        Tun::builder().name("link").address(address(number)).netmask(Ipv4Addr::new(255, 255, 255, 0));
    let device = device.up().build().unwrap_or_else(|error| {
        panic!("cannot create a network device ({error}): the kernel must support TUN, and /dev/net/tun must exist")
    });
    device.into_iter().next().unwrap()
}

/// Forwards the packets that a host sends.
async fn forward(from: usize, devices: Arc<[Tun]>, links: Arc<Mutex<Vec<Vec<Link>>>>) {
    let mut random = SeededRandom::new(from as u64);
    let mut buffer = [0; PACKET_BYTES_MAX];
    while let Ok(bytes) = devices[from].recv(&mut buffer).await {
        let packet = &buffer[..bytes];
        let Some(to) = destination_host(packet).filter(|to| *to < devices.len()) else { continue };
        let Link { is_cut, loss_ppm, delay_ms } = links.lock().unwrap()[from][to];
        if is_cut || random.chance(loss_ppm) {
            continue;
        }
        let delay = random.ms(delay_ms.0, delay_ms.1);
        if delay == Duration::ZERO {
            // Like any network, this one drops packets that the receiver does not accept.
            let _ = devices[to].send(packet).await;
            continue;
        }
        let (devices, packet) = (devices.clone(), packet.to_vec());
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            let _ = devices[to].send(&packet).await;
        });
    }
}
