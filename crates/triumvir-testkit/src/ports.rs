//! Leases ports on 127.0.0.1. A port stays reserved while the process that uses it is restarted.
//!
//! The ports lie below the system's ephemeral range. So the system never uses one of them for an
//! outgoing connection. Otherwise a client that reconnects to a stopped server could by chance
//! connect to itself. A lease also binds the UDP port of the same number, which no server here
//! uses. So no other test cluster, even in another process, can reserve the same port.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::error::ClusterError;

const TRIES_MAX: u32 = 4_000;
const LOWEST: u16 = 10_240;
/// The first port of Linux's default ephemeral range.
const HANDED_OUT_FROM: u16 = 32_768;
/// If there are fewer ports than this below the ephemeral range, ports of that range are used as
/// well.
const ENOUGH: u16 = 2_000;
/// The local clusters of the client packages take ports here, some without a lease. It begins early, for the distances.
const OF_PACKAGES: Range<u16> = 20_500..24_000;

/// How many ports this process has tried.
static TRIED: AtomicU32 = AtomicU32::new(0);

/// A reserved port. Dropping the lease releases it.
#[derive(Debug)]
pub struct PortLease {
    address: SocketAddrV4,
    _mark: UdpSocket,
}

impl PortLease {
    /// Reserves a port that has no lease and no listener.
    ///
    /// # Errors
    ///
    /// No port was found after [`TRIES_MAX`] attempts.
    pub fn take() -> Result<Self, ClusterError> {
        let mut leases = Self::take_together(&[0])?;
        leases.pop().ok_or(ClusterError::NoPort { tried: 0 })
    }

    /// Reserves one port for each distance from a port that the function chooses.
    ///
    /// # Errors
    ///
    /// The same.
    pub fn take_together(distances: &[u16]) -> Result<Vec<Self>, ClusterError> {
        let range = candidates();
        let span = u32::from(range.end - range.start);
        // Processes that start at the same time search from different ports.
        let offset = std::process::id().wrapping_mul(977);
        for _ in 0..TRIES_MAX {
            let step = offset.wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed));
            let mut port = range.start + u16::try_from(step % span).expect("less than the span");
            if OF_PACKAGES.contains(&port) {
                port += OF_PACKAGES.end - OF_PACKAGES.start;
            }
            let leases = distances
                .iter()
                .map(|distance| SocketAddrV4::new(Ipv4Addr::LOCALHOST, port + distance))
                .map(Self::at);
            if let Some(leases) = leases.collect() {
                return Ok(leases);
            }
        }
        Err(ClusterError::NoPort { tried: TRIES_MAX })
    }

    /// Reserves this address. `None` if it has a lease or a listener.
    pub fn at(address: SocketAddrV4) -> Option<Self> {
        let mark = UdpSocket::bind(address).ok()?;
        TcpListener::bind(address).ok()?;
        Some(Self {
            address,
            _mark: mark,
        })
    }

    /// The address with the port: on 127.0.0.1, unless another one was asked for.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::V4(self.address)
    }
}

fn candidates() -> Range<u16> {
    let handed_out_from = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")
        .ok()
        .and_then(|text| text.split_whitespace().next()?.parse::<u16>().ok())
        .unwrap_or(HANDED_OUT_FROM);
    if handed_out_from >= LOWEST + ENOUGH {
        LOWEST..handed_out_from
    } else {
        LOWEST..u16::MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leased_port_is_free_for_a_server_and_taken_for_other_leases() {
        let leases: Vec<_> = (0..20).map(|_| PortLease::take().unwrap()).collect();
        for lease in &leases {
            // A child that another test has just forked has the lease's probing listener until it starts its program.
            let is_free = (0..1000u64).any(|attempt| {
                std::thread::sleep(std::time::Duration::from_millis(attempt.min(10)));
                TcpListener::bind(lease.address()).is_ok()
            });
            assert!(is_free, "{}", lease.address());
            assert!(PortLease::at(lease.address).is_none());
        }
    }

    #[test]
    fn a_port_in_use_is_not_leased() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let SocketAddr::V4(address) = listener.local_addr().unwrap() else {
            unreachable!("it was asked for an IPv4 address");
        };
        assert!(PortLease::at(address).is_none());
    }
}
