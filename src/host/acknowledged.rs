//! Asks the kernel how many bytes of a TCP connection the other side has not acknowledged.
//!
//! The ioctl `SIOCOUTQ` would need unsafe code, so this is the query of `ss`: see sock_diag(7).

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};
use std::net::{IpAddr, SocketAddr};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
/// `nlmsghdr` and `inet_diag_req_v2`
const REQUEST_BYTES: u32 = 72;
/// The places of `nlmsg_type`, `idiag_dport` and `idiag_wqueue` in the answer.
const TYPE_AT: usize = 4;
const REMOTE_PORT_AT: usize = 22;
const UNACKNOWLEDGED_AT: usize = 76;

/// `None`: the connection is gone, or the kernel or a sandbox does not allow the question.
pub(super) fn unacknowledged_bytes(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let (flags, protocol) = (SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, netlink::SOCK_DIAG);
    let kernel =
        socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, Some(protocol)).ok()?;
    // The kernel answers within this call.
    send(&kernel, &request(local, remote), SendFlags::empty()).ok()?;
    let mut answer = [0; 256];
    let (length, _) = recv(&kernel, &mut answer, RecvFlags::empty()).ok()?;
    let bytes = u32::from_ne_bytes(*answer.get(UNACKNOWLEDGED_AT..length)?.first_chunk()?);
    // Without such a connection, the answer is an error, or is about the listener.
    let is_about_it = answer[TYPE_AT..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes())
        && answer[REMOTE_PORT_AT..].starts_with(&remote.port().to_be_bytes());
    is_about_it.then_some(bytes)
}

fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let family = if local.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let octets = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let (sequence_and_sender, all_states, any_interface, no_cookie) =
        ([0; 8], [0xff; 4], [0; 4], [0xff; 8]);
    [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_sender,
        &[family.as_raw() as u8, IPPROTO_TCP, 0, 0],
        &all_states,
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &octets(local),
        &octets(remote),
        &any_interface,
        &no_cookie,
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn bytes_count_while_the_other_side_has_not_taken_them() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let _client = TcpStream::connect(local).unwrap();
        let (mut server, remote) = listener.accept().unwrap();
        assert_eq!(unacknowledged_bytes(local, remote), Some(0));
        server.set_nonblocking(true).unwrap();
        while server.write(&[0; 65536]).is_ok() {}
        assert!(unacknowledged_bytes(local, remote) > Some(0));
        assert_eq!(unacknowledged_bytes(local, SocketAddr::new(remote.ip(), 1)), None);
    }
}
