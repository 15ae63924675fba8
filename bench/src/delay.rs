//! A TCP forwarder on loopback that delays all bytes, like a long link with unlimited bandwidth.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Accepts connections until it is dropped. A connection lasts until one of its ends closes it.
pub struct Forwarder {
    front: SocketAddr,
    is_stopped: Arc<AtomicBool>,
}

impl Forwarder {
    pub fn start(front: SocketAddr, back: SocketAddr, round_trip: Duration) -> io::Result<Self> {
        let listener = TcpListener::bind(front)?;
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&is_stopped);
        thread::spawn(move || {
            let accepted = listener.incoming().take_while(|_| !stop.load(Ordering::SeqCst));
            for near in accepted.flatten() {
                // A node that is not up yet refuses the connection, and its peer dials again.
                let _ = TcpStream::connect(back).and_then(|far| {
                    pipe(near.try_clone()?, far.try_clone()?, round_trip / 2)?;
                    pipe(far, near, round_trip / 2)
                });
            }
        });
        Ok(Forwarder { front, is_stopped })
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        // This wakes the thread that accepts.
        let _ = TcpStream::connect(self.front);
    }
}

/// One thread reads and another writes, so that bytes do not wait for the delay of those before them.
fn pipe(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, receiver) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 18];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, bytes) in receiver {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}
