//! A listening Unix socket, and its file.

use raftkv_host::sockets::TcpListener;
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, PermissionsExt, chown};
use std::path::PathBuf;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnixSocket {
    pub path: PathBuf,
    /// 0: the umask decides.
    pub mode: u32,
    pub group: Option<u32>,
}

impl UnixSocket {
    pub(super) fn listen(&self) -> io::Result<TcpListener> {
        let address = SockAddr::unix(&self.path)?;
        let new_socket = || Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None);
        // A crash leaves the file behind. Any other file stays, and so does a running server's socket.
        if fs::symlink_metadata(&self.path).is_ok_and(|it| it.file_type().is_socket())
            && let Err(error) = new_socket()?.connect(&address)
            && matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::PermissionDenied)
        {
            fs::remove_file(&self.path)?;
        }
        let socket = new_socket()?;
        socket.bind(&address)?;
        // Nobody can connect before `listen`, so the permissions hold for the first client.
        if self.group.is_some() {
            chown(&self.path, None, self.group)?;
        }
        if self.mode != 0 {
            fs::set_permissions(&self.path, Permissions::from_mode(self.mode))?;
        }
        socket.listen(super::listener::BACKLOG)?;
        Ok(TcpListener::Unix(mio::net::UnixListener::from_std(socket.into())))
    }
}
