//! A link to a server on loopback that holds long messages, as a slow tunnel with large buffers does,
//! or that delays all of them, as distance does.

use std::io::{Read, Write, copy};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// A connection stalls when its client has sent this many bytes, until the link is released.
const PASSED_BYTES: usize = 32 * 1024;

#[derive(Default)]
struct Shared {
    connections: AtomicUsize,
    stalled: AtomicUsize,
    is_dropped: AtomicBool,
    is_released: Mutex<bool>,
    on_release: Condvar,
}

pub struct Link {
    pub address: String,
    shared: Arc<Shared>,
}

impl Link {
    pub fn to(server: String) -> Self {
        Link::carrying(server, |shared, client, server| {
            let [mut answers, mut back] =
                [&server, &client].map(|it| it.try_clone().expect("a socket"));
            thread::spawn(move || (copy(&mut answers, &mut back), back.shutdown(Shutdown::Both)));
            thread::spawn(move || shared.forward(client, server));
        })
    }

    /// Bytes take this long in each direction.
    pub fn distant(server: String, delay: Duration) -> Self {
        Link::carrying(server, move |_, client, server| {
            let [answers, back] = [&server, &client].map(|it| it.try_clone().expect("a socket"));
            delay_bytes(client, server, delay);
            delay_bytes(answers, back, delay);
        })
    }

    fn carrying(
        server: String,
        carry: impl Fn(Arc<Shared>, TcpStream, TcpStream) + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        let link = Link { address, shared: Arc::default() };
        let shared = Arc::clone(&link.shared);
        thread::spawn(move || {
            for client in
                listener.incoming().flatten().take_while(|_| !shared.is_dropped.load(SeqCst))
            {
                let Ok(server) = TcpStream::connect(&server) else { continue };
                shared.connections.fetch_add(1, SeqCst);
                carry(Arc::clone(&shared), client, server);
            }
        });
        link
    }

    pub fn connections(&self) -> usize {
        self.shared.connections.load(SeqCst)
    }

    /// How many connections have carried a long message.
    pub fn stalled(&self) -> usize {
        self.shared.stalled.load(SeqCst)
    }

    pub fn release(&self) {
        *self.shared.is_released.lock().expect("nobody panics") = true;
        self.shared.on_release.notify_all();
    }
}

fn delay_bytes(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let (sender, in_flight) = std::sync::mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = from.read(&mut buffer)
            && sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        let _ = in_flight.iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        to.shutdown(Shutdown::Both)
    });
}

impl Shared {
    fn forward(&self, mut client: TcpStream, mut server: TcpStream) {
        let (mut buffer, mut total) = ([0; 4096], 0);
        while let Ok(length @ 1..) = client.read(&mut buffer) {
            if (total..total + length).contains(&PASSED_BYTES) {
                self.stalled.fetch_add(1, SeqCst);
                let is_released = self.is_released.lock().expect("nobody panics");
                drop(self.on_release.wait_while(is_released, |is_released| !*is_released));
            }
            total += length;
            if self.is_dropped.load(SeqCst) || server.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = server.shutdown(Shutdown::Both);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.is_dropped.store(true, SeqCst);
        self.release();
        // This ends the thread that accepts.
        let _ = TcpStream::connect(&self.address);
    }
}
