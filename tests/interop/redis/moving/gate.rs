//! A proxy on loopback that stops a client at a chosen request, whatever the speed of the machine.

use crate::support::processes::await_condition;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::thread;

#[derive(Default)]
struct GateState {
    is_reached: AtomicBool,
    is_dropped: AtomicBool,
    opened: OnceLock<()>,
}

/// The server executes a request that contains the marker, but its reply waits until the gate opens.
pub struct Gate {
    pub address: String,
    state: Arc<GateState>,
}

impl Gate {
    pub fn to(server: String, marker: Option<&'static str>) -> Self {
        Gate::serving_every(1, server, marker)
    }

    /// Like a balancer that has lost one of its two nodes.
    pub fn closing_every_other(server: String) -> Self {
        Gate::serving_every(2, server, None)
    }

    fn serving_every(nth: usize, server: String, marker: Option<&'static str>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("its address").to_string();
        let gate = Gate { address, state: Arc::default() };
        let state = Arc::clone(&gate.state);
        thread::spawn(move || {
            let clients =
                listener.incoming().flatten().take_while(|_| !state.is_dropped.load(SeqCst));
            for client in clients.step_by(nth) {
                let Ok(server) = TcpStream::connect(&server) else { continue };
                let state = Arc::clone(&state);
                thread::spawn(move || state.serve(&client, &server, marker));
            }
        });
        gate
    }

    pub fn await_client(&self) {
        await_condition("the marked request", || self.state.is_reached.load(SeqCst));
    }

    pub fn open(&self) {
        self.state.opened.get_or_init(|| ());
    }
}

impl GateState {
    fn serve(&self, client: &TcpStream, server: &TcpStream, marker: Option<&str>) {
        let is_marked = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                forward(client, server, |bytes| {
                    let has_marker =
                        marker.is_some_and(|it| String::from_utf8_lossy(bytes).contains(it));
                    is_marked.fetch_or(has_marker, SeqCst);
                });
            });
            forward(server, client, |_| {
                if is_marked.load(SeqCst) {
                    self.is_reached.store(true, SeqCst);
                    self.opened.wait();
                }
            });
        });
    }
}

fn forward(mut from: &TcpStream, mut to: &TcpStream, inspect: impl Fn(&[u8])) {
    let mut buffer = [0; 16 * 1024];
    // Either end may have gone already.
    let _ = to.set_nodelay(true);
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        inspect(&buffer[..length]);
        if to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.state.is_dropped.store(true, SeqCst);
        self.open();
        // This ends the thread that accepts.
        let _ = TcpStream::connect(&self.address);
    }
}
