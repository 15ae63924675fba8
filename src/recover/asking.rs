//! Before a recovery, `srvraft recover` asks the other members whether their cluster still lives.
//!
//! The question is the hello that this node would send after the recovery. A node that has data refuses
//! the hello of another cluster before it looks at a secret, a password or a certificate. So asking
//! needs none of them, and older releases answer too. A forged answer can only prevent a recovery.

use super::RecoverError;
use raftkv_config::parse_host_port;
use raftkv_net::{ResolverConfig, resolve_blocking};
use raftkv_node::Standing;
use raftkv_protocol::binary::frame::{self, FrameStep, MAGIC};
use raftkv_protocol::binary::hello::{
    HELLO_BYTES_MAX, Hello, HelloReply, RefusedCode, Speaker, VERSION_MAX, VERSION_MIN,
};
use raftkv_raft::{Membership, node_id, quorum};
use raftkv_wal::Identity;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// The limit for the look-up of a name, for a connection, and for the answer, each.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// Sends a hello to the node at an address. The error says why there is no reply.
pub type Ask<'a> = &'a dyn Fn(&str, &Hello) -> Result<HelloReply, String>;

/// Returns a note for each member that gives no reply. `after` has this node as its only member.
///
/// This node counts towards the majority if it `is_whole`. One that may have lost writes in a crash
/// elects nobody with a bare majority (`raft/stretch.rs`).
pub(super) fn check_that_cluster_is_lost(
    identity: &Identity,
    is_whole: bool,
    before: &Membership,
    after: &Membership,
    ask: Ask<'_>,
) -> Result<Vec<String>, RecoverError> {
    let own = node_id(identity.node, identity.incarnation);
    let hello = Hello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        cluster_id: identity.cluster_id,
        speaker: Speaker::Peer {
            node: identity.node,
            incarnation: identity.incarnation,
            name: identity.name.clone(),
            standing: Standing::Member { cluster_id: after.cluster_id },
            address: after.members[&own].address.clone(),
            // This also tells the question from the hello of a node.
            limits: None,
            nonce: None,
        },
    };
    let (mut with_data, mut notes) = (Vec::new(), Vec::new());
    for (_, member) in before.members.iter().filter(|(id, _)| **id != own) {
        let name = member.name.clone();
        match ask(&member.address, &hello) {
            Ok(HelloReply::Refused(refused)) => match refused.code {
                RefusedCode::HasLeader => return Err(RecoverError::HasLeader { name }),
                RefusedCode::Recovered => return Err(RecoverError::Superseded { name }),
                // Only a log can demand a newer version.
                RefusedCode::Cluster | RefusedCode::Version if member.is_voter => {
                    with_data.push(name);
                }
                _ => {}
            },
            Ok(HelloReply::Welcome(_)) => {}
            Err(why) => notes.push(format!("{name} does not answer at {}: {why}", member.address)),
        }
    }
    let answering = with_data.len() + usize::from(is_whole && before.is_voter(own));
    if !with_data.is_empty() && answering >= quorum::majority(before.voter_count()) {
        return Err(RecoverError::MajorityAnswers { names: with_data });
    }
    Ok(notes)
}

/// The [`Ask`] of the real program. It blocks.
///
/// # Errors
///
/// Why there is no reply.
pub fn over_tcp(
    resolver: &ResolverConfig,
    address: &str,
    hello: &Hello,
) -> Result<HelloReply, String> {
    let (host, port) = parse_host_port(address)?;
    let mut failure = String::new();
    for address in resolve_blocking(&host, port, resolver, Instant::now() + STEP_TIMEOUT)? {
        match exchange_hellos(address, hello) {
            Ok(reply) => return Ok(reply),
            Err(error) if error.kind() == ErrorKind::WouldBlock => failure = "timed out".to_owned(),
            Err(error) => failure = error.to_string(),
        }
    }
    Err(failure)
}

fn exchange_hellos(address: SocketAddr, hello: &Hello) -> io::Result<HelloReply> {
    let mut stream = TcpStream::connect_timeout(&address, STEP_TIMEOUT)?;
    let mut bytes = MAGIC.to_vec();
    frame::put_frame(&mut bytes, |out| hello.encode(out));
    stream.write_all(&bytes)?;
    let deadline = Instant::now() + STEP_TIMEOUT;
    let foreign = || io::Error::other("its reply is not that of a node");
    let (mut received, mut piece) = (Vec::new(), [0; HELLO_BYTES_MAX]);
    loop {
        if received.len() >= MAGIC.len() {
            let rest = received.strip_prefix(&MAGIC[..]).ok_or_else(foreign)?;
            match frame::next_frame(rest, HELLO_BYTES_MAX) {
                Ok(FrameStep::Frame { payload, .. }) => {
                    return HelloReply::decode(payload).map_err(|_| foreign());
                }
                Ok(FrameStep::NeedMore { .. }) => {}
                Ok(FrameStep::Oversized { .. }) | Err(_) => return Err(foreign()),
            }
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(ErrorKind::TimedOut.into());
        }
        stream.set_read_timeout(Some(left))?;
        match stream.read(&mut piece) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => received.extend_from_slice(&piece[..count]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
