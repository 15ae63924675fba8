//! A Rust program that uses what the manual shows of `raftkv::client`. It has to keep compiling and
//! working.

use crate::support::processes::Cluster;
use raftkv::client::{
    Client, ClientConfig, ClientError, ErrorCause, Expiry, KeyChange, LeaderChange, Lifetime, Lock,
    LockRequest, Outcome, Place, Refusal, ResolverConfig, Stay, StreamEvent,
};
use std::ops::ControlFlow;
use std::time::Duration;

#[test]
fn a_program_that_follows_the_manual_works() {
    let cluster = Cluster::start(1, &[]);
    let server: &str = &cluster.address(cluster.await_leader());
    let minute = Duration::from_secs(60);
    let config = ClientConfig {
        servers: vec![server.to_owned()],
        connect_timeout: minute,
        request_timeout: minute,
        tell_after: minute,
        total_timeout: Some(minute),
        resolver: ResolverConfig::default(),
        tls: None,
        name: "program".to_owned(),
        user: None,
        seed: 1,
    };
    let mut client = Client::new(config.clone()).on_change(|_: &LeaderChange| {});

    let lease = client.grant_lease(minute).unwrap();
    let written = client.put_until(b"a", b"x", Expiry::Lease(lease)).unwrap();
    assert_eq!(written.outcome, Outcome::Changed { done: true, old: None });
    let Lifetime { stay, now: _ } = client.expiry(b"a").unwrap();
    assert_eq!(stay, Some(Stay::with_lease(lease)));
    assert_eq!(client.versions(&[b"a".to_vec()]).unwrap(), [written.index]);
    let error = client.increment(b"a", 1).unwrap_err();
    assert!(matches!(error, ClientError::NotDone { .. }));
    assert_eq!(*error.why(), ErrorCause::Refused(Refusal::NotAnInteger));
    assert!(client.keep_lease(lease).unwrap());
    assert_eq!(client.leases().unwrap(), [lease]);
    assert_eq!(*client.lease(lease, true).unwrap().unwrap().keys[0], *b"a");
    assert!(client.end_lease(lease).unwrap());
    client
        .wait_for(b"a", written.index, |change| matches!(change, KeyChange::Deleted { .. }))
        .unwrap();

    let mut began = None;
    let on_event = |event| {
        if let StreamEvent::Begun { server: _, from, cluster } = event {
            began = Some(Place { index: from, cluster: Some(cluster) });
        }
        ControlFlow::Break(())
    };
    client.changes(b"", Some(written.index.into()), on_event).unwrap();
    assert_eq!(began.unwrap().index, written.index);

    let request = LockRequest { name: b"job", value: b"me", ttl: minute, wait: None };
    let pause = |duration| {
        std::thread::sleep(duration);
        ControlFlow::Continue(())
    };
    let lock = Lock::acquire(&config, &request, pause).unwrap();
    assert_eq!(client.candidates(b"job").unwrap().0[0].token, lock.token());
    lock.release().unwrap();
    assert_eq!(client.place(server).unwrap().name, "raft-0");
    client.put(b"colour", b"blue").unwrap();
    assert_eq!(client.get(b"colour").unwrap().value.as_deref(), Some(&b"blue"[..]));
    let removed = std::thread::spawn(move || client.owned().remove_all()).join().unwrap();
    assert!(removed.unwrap().index > written.index);
}
